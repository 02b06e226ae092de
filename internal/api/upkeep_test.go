package api

import (
	"context"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/model/apitypes"
)

func TestTokenRecordsOnlyWhatItCouldHaveSeen(t *testing.T) {
	c, bearer := configWithTokens(t, new(eventRecorder),
		token.Token{Name: "team", Read: token.Prefixes{"a/"}, Write: token.Prefixes{""}}, token.Token{Name: "reader", Read: token.Prefixes{""}},
		token.Token{Name: "follow", Metrics: true}, token.Token{Name: "admin", Admin: true},
	)
	recorded := 0
	c.Record = func(context.Context, apitypes.Record) error { recorded++; return nil }
	s := newTestServer(t, c)
	for body, allowed := range map[string]string{
		`{"backup":{}}`: "reader admin", `{"balancers":{"h9":"2027-01-04T00:00:00Z"}}`: "follow admin", `{"no_backups":true}`: "admin",
		`{"restored_from":"c1"}`: "admin", `{"restored_from":"c1\n"}`: "", `[`: "",
	} {
		for name, header := range bearer {
			want, before := name != "" && strings.Contains(allowed, name), recorded
			if r := callHandler(s, "POST", "/_upkeep", header, strings.NewReader(body)); (r.Code == 200) != want || (recorded > before) != want {
				t.Errorf("%s with the token %q: %d", body, name, r.Code)
			}
		}
	}
}
