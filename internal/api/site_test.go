package api

import (
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/model/rules"
)

func TestSiteHostServesOnlyPublicKeysWhateverTheLogin(t *testing.T) {
	c, bearer := configWithTokens(t, nil, rootToken)
	c.SiteHost, c.ClientCertificates = "Docs.test", true
	c.Rules = fixedRules(rules.Table{Public: rules.List[struct{}]{{Prefix: "pub/"}}})
	for _, c.Tokens = range []*token.Tokens{c.Tokens, nil} {
		s := newTestServer(t, c)
		for _, path := range []string{"/pub", "/pub/index.html", "/private"} {
			callHandler(s, "PUT", path, bearer["root"], strings.NewReader("v"))
		}
		for base, forwarded := range map[string]string{"http://docs.test.:81": "other.test", "http://node.test": "other.test, docs.test:8443"} {
			want := map[string]int{"GET /pub/": 200, "HEAD /pub/index.html": 200, "GET /pub": 302, "GET /pub?wait=1": 403, "GET /private": 403, "PUT /pub/a": 403}
			for _, row := range routes() {
				for _, method := range row.methods {
					want[method+" "+examplePath(row.pattern)] = 403
				}
			}
			for request, status := range want {
				method, path, _ := strings.Cut(request, " ")
				r := callHandler(s, method, base+path, asPassword(bearer["root"], "X-Forwarded-Host", forwarded), nil)
				if r.Code != status || r.Header()["Content-Security-Policy"] != nil {
					t.Errorf("%s at %s: got %d %v, want %d", request, base, r.Code, r.Header(), status)
				}
			}
		}
	}
}
