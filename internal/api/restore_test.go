package api

import (
	"crypto/sha256"
	"encoding/base64"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/feature/versions"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/rules"
)

// keepingServer serves a Keeper over keys.
func keepingServer(t *testing.T, keys *memKeys) *Server {
	c := testConfig(keys, nil)
	c.Rules = fixedRules(rules.Table{Keep: rules.List[time.Duration]{{Value: time.Hour}}})
	keeper := versions.Keeper{Keys: keys, KeepFor: c.Rules().KeepFor, Now: c.Now}
	c.Keys, c.Destroy = keeper, keeper.Destroy
	return newTestServer(t, c)
}

func asAdmin(s *Server, target string) int {
	r, w := httptest.NewRequest("DELETE", target, nil), httptest.NewRecorder()
	r.RemoteAddr = "127.0.0.1:1"
	s.ServeHTTP(w, r)
	return w.Code
}

func putForETag(s *Server, value string) string {
	return strings.Trim(callHandler(s, "PUT", "/k", nil, strings.NewReader(value)).Header().Get("ETag"), `"`)
}

func (m *memKeys) count(value string) (n int) {
	for _, e := range m.values {
		if string(e.bytes) == value {
			n++
		}
	}
	return n
}

func TestRestoreThatADestroyOvertakesIsTakenBack(t *testing.T) {
	keys := &memKeys{}
	s := keepingServer(t, keys)
	version := "/_versions/k?etag=" + putForETag(s, "secret")
	putForETag(s, "clean")
	keys.afterBody = func() error {
		keys.afterBody = nil
		if status := asAdmin(s, version); status != http.StatusNoContent {
			t.Errorf("the destroy gets %d", status)
		}
		return nil
	}
	r := callHandler(s, "POST", version, nil, nil)
	if got, _ := keys.get("k"); r.Code != http.StatusNotFound || got != "clean" || keys.count("secret") > 0 {
		t.Errorf("the restore gets %d %s; the key is %q, and %d keys have the secret", r.Code, r.Body, got, keys.count("secret"))
	}
}

func TestDestroyOfASpareCopyLosesNoValue(t *testing.T) {
	keys := &memKeys{}
	s := keepingServer(t, keys)
	version := "/_versions/k?etag=" + putForETag(s, "present")
	keys.afterBody = func() error {
		if keys.count("present") < 2 {
			return nil // the copy is still to be made
		}
		keys.afterBody = nil
		if refused, done := asAdmin(s, version), asAdmin(s, version+"&current=keep"); refused != http.StatusConflict || done != http.StatusNoContent || keys.count("present") != 1 {
			t.Errorf("the destroys get %d and %d, and %d keys have the value", refused, done, keys.count("present"))
		}
		return nil
	}
	putForETag(s, "next")
	if got, _ := keys.get("k"); got != "next" || keys.count("present") != 1 || keys.afterBody != nil {
		t.Errorf("the key is %q, and %d keys have its earlier value", got, keys.count("present"))
	}
}

func TestImportTellsOnlyAReaderThatNothingHasChanged(t *testing.T) {
	c, bearer := configWithTokens(t, nil,
		token.Token{Name: "team", Read: token.Prefixes{""}, Write: token.Prefixes{""}}, token.Token{Name: "blind", Write: token.Prefixes{""}})
	s, sum := newTestServer(t, c), sha256.Sum256([]byte("value"))
	for name, header := range bearer {
		before := callHandler(s, "PUT", "/k", header, strings.NewReader("value")).Header().Get("ETag")
		header.Set(apitypes.ImportHeader, "true")
		header.Set("Content-Digest", "sha-256=:"+base64.StdEncoding.EncodeToString(sum[:])+":")
		if after := callHandler(s, "PUT", "/k", header, strings.NewReader("value")).Header().Get("ETag"); after == "" || (after == before) != (name == "team") {
			t.Errorf("the import of %s makes %s of %s", name, after, before)
		}
	}
}
