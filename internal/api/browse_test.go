package api

import (
	"context"
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

// serverWithFolders has the keys, of which those in pub/ and empty/ are public. Its lists do not fold keys.
func serverWithFolders(t *testing.T, keys ...key.Key) (open func(who, path, accept string) *httptest.ResponseRecorder) {
	c, bearer := configWithTokens(t, new(eventRecorder), token.Token{Name: "owner", Read: token.Prefixes{""}, Write: token.Prefixes{""}})
	c.Rules = fixedRules(rules.Table{Public: rules.List[struct{}]{{Prefix: "empty/"}, {Prefix: "pub/"}}})
	c.List = func(_ context.Context, q listing.Query, yield func(listing.Page) error) error {
		found := slices.DeleteFunc(slices.Sorted(slices.Values(keys)), func(k key.Key) bool { return !strings.HasPrefix(string(k), q.Prefix) || string(k) <= q.After })
		return yield(pageOf(found[:min(len(found), q.Limit)]...))
	}
	s := newTestServer(t, c)
	for _, k := range keys {
		callHandler(s, "PUT", "/"+EscapeKey(k), bearer["owner"], strings.NewReader("value of "+string(k)))
	}
	return func(who, path, accept string) *httptest.ResponseRecorder {
		return callHandler(s, "GET", path, headers("Accept", accept, "Authorization", bearer[who].Get("Authorization")), nil)
	}
}

func TestOnlyABrowserAtAPublicFolderGetsMoreThanTheKey(t *testing.T) {
	open := serverWithFolders(t, "pub", "pub/a", "pub/own/", "pub/own/index.html", "pub/site/index.html", "pub/sub/b", "private/index.html")
	for _, tc := range []struct {
		who, path     string
		plain, status int // without HTML in Accept, and with it
		text          string
	}{
		{"", "/pub/", 404, 200, `href="./a"`},
		{"", "/pub/sub/", 404, 200, `href="../"`},
		{"", "/pub/site/", 404, 200, "value of pub/site/index.html"},
		{"", "/pub/own/", 200, 200, "value of pub/own/\n"},
		{"", "/empty/", 404, 200, "no files"},
		{"", "/pub/none/", 404, 404, "no files"},
		{"", "/pub/none", 404, 404, ""},
		{"", "/pub/sub%2F", 404, 404, ""},
		{"", "/pub/sub", 404, 302, "\n./sub/"},
		{"", "/pub/sub?q=a%20b", 404, 302, "\n./sub/?q=a%20b"},
		{"", "/pub", 401, 302, "\n./pub/"}, // whether the private key exists or not
		{"", "/empty", 401, 302, "\n./empty/"},
		{"owner", "/pub", 200, 200, "value of pub\n"},
		{"owner", "/empty", 404, 302, "\n./empty/"},
		{"", "/pub?wait=1", 401, 401, ""},
		{"", "/pu", 401, 401, ""},
		{"", "/private/", 401, 401, ""},
		{"owner", "/private/", 404, 404, ""},
		{"", "/pub/?after=" + strings.Repeat("n", key.Max), 404, 400, ""},
		{"", "/pub/" + strings.Repeat("n", key.Max-4), 404, 404, ""},
	} {
		plain, r := open(tc.who, tc.path, "*/*"), open(tc.who, tc.path, "text/html,*/*;q=0.8")
		if got := r.Body.String() + "\n" + r.Header().Get("Location"); plain.Code != tc.plain || r.Code != tc.status || !strings.Contains(got, tc.text) {
			t.Errorf("%+.40v: %d, and a browser gets %d %s", tc, plain.Code, r.Code, got)
		}
	}
	for path, want := range map[string]int{"/pub": 401, "/pub/": 404, "/pub/sub": 404} {
		if got := open("", path, "text/html, image/gif, image/jpeg, */*; q=0.2").Code; got != want {
			t.Errorf("a Java program gets %d for %s, want %d", got, path, want)
		}
	}
	for accept, want := range map[string]int{"*/*": 404, "text/html;q=0, */*": 404, "text/html; q=0.0": 404, "text/html;q=0.1": 200} {
		if r := open("", "/pub/", accept); r.Code != want || r.Header().Get("Vary") != "Accept" {
			t.Errorf("Accept: %s gets %d %v, want %d and Vary", accept, r.Code, r.Header(), want)
		}
	}
	index, direct := open("", "/pub/site/", "text/html").Header(), open("", "/pub/site/index.html", "text/html").Header()
	for _, name := range []string{"Content-Type", "Content-Security-Policy", "Cross-Origin-Resource-Policy", "X-Content-Type-Options"} {
		if index.Get(name) == "" || index.Get(name) != direct.Get(name) {
			t.Errorf("%s is %q for the folder, and %q for its index.html", name, index.Get(name), direct.Get(name))
		}
	}
}

func TestFolderListHasPagesAndKeepsNamesAsText(t *testing.T) {
	keys := []key.Key{"pub/\"><script>", "pub/..", "pub/javascript:x", "pub/z\xff\u202e"}
	for i := range folderPageSize - 2 {
		keys = append(keys, key.Key(fmt.Sprintf("pub/a &+%03d", i)))
	}
	open := serverWithFolders(t, keys...)
	next := fmt.Sprintf("?after=a%%20%%26%%2B%03d", folderPageSize-3)
	first, second := open("", "/pub/", "text/html").Body.String(), open("", "/pub/"+next, "text/html").Body.String()
	if !strings.Contains(first, `href="`+next+`"`) || strings.Contains(first, "<script") || strings.Contains(first, `../"`) || strings.Contains(first, `/.."`) {
		t.Errorf("the first page is %s", first)
	}
	if strings.Count(second, "<tr><td>") != 2 || strings.Contains(second, "Next") || !strings.Contains(second, `href="./javascript%3Ax"`) || !strings.Contains(second, `z\xff\u202e`) {
		t.Errorf("the second page is %s", second)
	}
}
