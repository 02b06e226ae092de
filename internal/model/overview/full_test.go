package overview

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// fill lets a node say that its disk refuses long values. The other nodes do not know that.
func (s *Sources) fill(node ring.NodeID, largest ...apitypes.Folder) {
	r := s.Reports[node]
	r.Status.Largest, r.Status.Members[0].Full, r.Status.Members[0].Storage.RefusedBytes = largest, true, 4<<20
	s.Reports[node] = r
}

func TestFullDiskNamesTheLargestPrefixesThatTheTokenMayRead(t *testing.T) {
	s := healthy(3)
	s.fill(2, apitypes.Folder{Bytes: 2}, apitypes.Folder{Path: "team/", Bytes: 7}, apitypes.Folder{Path: "cache/", Bytes: 5}, apitypes.Folder{Path: "tiny/", Bytes: 1},
		apitypes.Folder{Path: "team/a/", Bytes: 3}, apitypes.Folder{Path: "team/b/", Bytes: 4})
	s.fill(3, apitypes.Folder{Path: "cache/", Bytes: 9})
	for _, tc := range []struct{ grant, want, hidden string }{
		{"", `are "cache/" 9 B, "team/" 7 B, keys in no folder 2 B.`, "team/a/"},
		{"team/a/", `are "team/a/" 3 B.`, `cache/ team/b/ tiny/ "team/"`},
		{"other/", "n2 and n3 are out of disk space (no space for a value of 4 MiB)", "cache/ team/ largest"},
	} {
		page := ForPage(s.Within(func(prefix string) bool { return strings.HasPrefix(prefix, tc.grant) }))
		if summary := strings.Join(page.Summary, "\n"); !strings.Contains(summary, tc.want) || page.Severity != apitypes.SeverityWarning {
			t.Errorf("token for %q: %s: %s; want a warning with %s", tc.grant, page.Severity, summary, tc.want)
		}
		body, _ := json.Marshal(page)
		for word := range strings.FieldsSeq(tc.hidden) {
			if strings.Contains(string(body), word) {
				t.Errorf("token for %q sees %s: %s", tc.grant, word, body)
			}
		}
	}
}
