package cluster

import (
	"fmt"
	"strings"
	"testing"
)

func TestGuardsOfJoiningNode(t *testing.T) {
	open, tokens := Guards{Known: true}, Guards{Known: true, Tokens: true}
	tls, mutual := Guards{Known: true, TLS: true}, Guards{Known: true, TLS: true, ClientCertificates: true}
	for _, tc := range []struct {
		name    string
		members []Guards
		joining Guards
		refusal string
		gaps    int // once the node is a member
	}{
		{"equal guards", []Guards{tokens, tokens}, tokens, "", 0},
		{"no token file", []Guards{tokens}, open, "-token-file", 1},
		{"no token file while the cluster switches", []Guards{open, tokens}, open, "a token at n1", 1},
		{"no client certificates", []Guards{mutual}, tls, "-tls=mutual", 1},
		{"plain text", []Guards{tls}, open, "-tls=required", 1},
		{"more guards than the members", []Guards{open}, mutual, "", 2},
		{"older releases demand nothing", []Guards{{}}, open, "", 0},
		{"older releases are not reported", []Guards{{}}, tokens, "", 0},
	} {
		var members []Member
		for i, g := range tc.members {
			members = append(members, Member{Name: fmt.Sprint("n", i), Guards: g})
		}
		self := Member{Name: "new", Guards: tc.joining}
		if err := checkGuards(self, members); (err == nil) != (tc.refusal == "") || err != nil && !strings.Contains(err.Error(), tc.refusal) {
			t.Errorf("%s: got %v, want a refusal with %q", tc.name, err, tc.refusal)
		}
		if gaps := describeGaps(append(members, self)); len(gaps) != tc.gaps {
			t.Errorf("%s: got %q, want %d gaps", tc.name, gaps, tc.gaps)
		}
	}
}
