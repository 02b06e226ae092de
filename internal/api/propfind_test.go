package api

import (
	"context"
	"encoding/xml"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

// list implements Config.List. Its first page is empty, as after a round that met only deleted keys.
func (m *memKeys) list(_ context.Context, q listing.Query, yield func(listing.Page) error) error {
	var page listing.Page
	m.mu.Lock()
	for _, k := range slices.Sorted(maps.Keys(m.values)) {
		record := m.values[k].record
		item := listing.Item{Summary: inventory.SummaryOf(k, &record)}
		if folder := inventory.Folder(string(k), q.Prefix, q.Delimiter); folder != "" {
			item = listing.Item{Summary: inventory.Summary{Key: key.Key(folder)}, Folder: true}
		}
		isNew := len(page.Items) == 0 || page.Items[len(page.Items)-1].Key != item.Key
		if isNew && record.Present() && token.Prefixes(q.Ranges()).Match(string(k)) && (q.Limit == 0 || len(page.Items) < q.Limit) {
			page.Items = append(page.Items, item)
		}
	}
	m.mu.Unlock()
	return listPages(listing.Page{}, page)(context.Background(), q, yield)
}

// serverWithKeys returns a server at which each of the paths has the value "value".
func serverWithKeys(t *testing.T, c Config, paths ...string) (*Server, *memKeys) {
	keys := &memKeys{}
	for _, path := range paths {
		if r := callHandler(newTestServer(t, testConfig(keys, nil)), "PUT", path, nil, strings.NewReader("value")); r.Code != 201 {
			t.Fatalf("PUT %s = %d", path, r.Code)
		}
	}
	c.Keys, c.List = keys, keys.list
	return newTestServer(t, c), keys
}

type davResource struct {
	Href     string `xml:"DAV: href"`
	Propstat []struct {
		Status string `xml:"DAV: status"`
		Prop   struct {
			Collection *struct{} `xml:"DAV: resourcetype>collection"`
			Length     string    `xml:"DAV: getcontentlength"`
			Modified   string    `xml:"DAV: getlastmodified"`
		} `xml:"DAV: prop"`
	} `xml:"DAV: propstat"`
}

func parseMultistatus(body string) ([]davResource, error) {
	var m struct {
		XMLName   xml.Name      `xml:"DAV: multistatus"`
		Resources []davResource `xml:"DAV: response"`
	}
	err := xml.Unmarshal([]byte(body), &m)
	return m.Resources, err
}

// describeMultistatus writes a folder as its href, a file as HREF=LENGTH, and what has another status as HREF!.
func describeMultistatus(t *testing.T, body string) string {
	t.Helper()
	resources, err := parseMultistatus(body)
	if err != nil {
		t.Fatalf("%v in %s", err, body)
	}
	var words []string
	for _, r := range resources {
		switch first := r.Propstat[0]; {
		case first.Status != "HTTP/1.1 200 OK":
			words = append(words, r.Href+"!")
		case first.Prop.Collection == nil:
			words = append(words, r.Href+"="+first.Prop.Length)
		default:
			if _, err := http.ParseTime(first.Prop.Modified); err != nil {
				t.Errorf("the folder %s: %v", r.Href, err)
			}
			words = append(words, r.Href)
		}
	}
	return strings.Join(words, " ")
}

func TestPropfindShowsKeysAsFilesAndFolders(t *testing.T) {
	c, bearer := configWithTokens(t, nil, rootToken, token.Token{Name: "team", Read: token.Prefixes{"d/sub/", "new/"}})
	s, _ := serverWithKeys(t, c, "/both", "/both/in", "/d/a%20%26%01%FF", "/d/sub/b", "/dd", "/odd/", "/odd/../x", "/odd/.", "/odd//x")
	callHandler(s, "PUT", "/marked/", bearer["root"], nil)
	for _, tc := range []struct {
		token, path, depth string
		status             int
		want               string
	}{
		{"root", "/", "0", 207, "/"},
		{"root", "/", "1", 207, "/ /both=5 /both/ /d/ /dd=5 /marked/ /odd/"},
		{"root", "/d", "1", 207, "/d/ /d/a%20%26%01%FF=5 /d/sub/"},
		{"root", "/d/", "1", 207, "/d/ /d/a%20%26%01%FF=5 /d/sub/"},
		{"root", "/d", "0", 207, "/d/"},
		{"root", "/dd", "0", 207, "/dd=5"},
		{"root", "/both", "1", 207, "/both=5"},
		{"root", "/both/", "1", 207, "/both/ /both/in=5"},
		{"root", "/marked/", "1", 207, "/marked/"},
		{"root", "/odd/", "1", 207, "/odd/ /odd%2F! /odd%2F%2E! /odd%2F%2E%2E%2F! /odd%2F%2F!"},
		{"root", "/dd/", "1", 404, ""},
		{"root", "/none", "0", 404, ""},
		{"root", "/none/", "1", 404, ""},
		{"root", "/dd", "", 207, "/dd=5"},
		{"root", "/dd", "infinity", 207, "/dd=5"},
		{"root", "/d", "", 403, ""},
		{"root", "/d/", "", 403, ""},
		{"root", "/d/", "Infinity", 403, ""},
		{"root", "/d/", "2", 400, ""},
		{"root", "/d/?limit=1", "1", 400, ""},
		{"team", "/", "1", 207, "/ /d/"},
		{"team", "/d", "1", 207, "/d/ /d/sub/"},
		{"team", "/d/sub", "1", 207, "/d/sub/ /d/sub/b=5"},
		{"team", "/new", "1", 404, ""},
		{"team", "/new/a/b/", "0", 404, ""},
		{"team", "/dd", "0", 403, ""},
		{"team", "/d/none", "0", 403, ""},
	} {
		r := callHandler(s, "PROPFIND", tc.path, asPassword(bearer[tc.token], "Depth", tc.depth), nil)
		if r.Code != tc.status || r.Code == 207 && describeMultistatus(t, r.Body.String()) != tc.want {
			t.Errorf("%+v: got %d %s", tc, r.Code, r.Body)
		}
	}
}

func TestPropfindNamesPathsAsTheProxysClientSeesThem(t *testing.T) {
	s, _ := serverWithKeys(t, testConfig(nil, nil), "/d/a")
	for prefix, want := range map[string]string{
		"/store": "/store", "store/": "/store", "/": "", "/a, /b": "/a/b", "/a%20b": "/a%20b", "//host/<%": "/host/%3C%25", "/../..": "",
	} {
		r := callHandler(s, "PROPFIND", "/d/", headers("Depth", "1", "X-Forwarded-Prefix", prefix), nil)
		if got := describeMultistatus(t, r.Body.String()); got != want+"/d/ "+want+"/d/a=5" {
			t.Errorf("below %q: got %s", prefix, got)
		}
	}
}

func FuzzForwardedPrefix(f *testing.F) {
	rng, pieces := rand.New(rand.NewPCG(1, 2)), []string{"/", "/", "..", ",", " ", "%", "%2F", "a", "<", "?", "\xff"}
	for range 50 {
		var header strings.Builder
		for range rng.IntN(12) {
			header.WriteString(pieces[rng.IntN(len(pieces))])
		}
		f.Add(header.String())
	}
	f.Fuzz(func(t *testing.T, header string) {
		href := forwardedPrefix(headers("X-Forwarded-Prefix", header)) + "/k"
		if u, err := url.Parse(href); err != nil || href[0] != '/' || u.EscapedPath() != href || escapeXML(href) != href {
			t.Errorf("%q gives %q, which is no plain path: %v", header, href, err)
		}
	})
}

func TestPropfindTakesABodyThatDeclaresAnotherCharset(t *testing.T) {
	s, _ := serverWithKeys(t, testConfig(nil, nil), "/k")
	body := `<?xml version="1.0" encoding="ISO-8859-1"?><propfind xmlns="DAV:"><allprop/></propfind>`
	if r := callHandler(s, "PROPFIND", "/k", nil, strings.NewReader(body)); r.Code != 207 {
		t.Errorf("got %d %s", r.Code, r.Body)
	}
}

func TestPropfindHidesAFileThatIsNamedLikeTheTokensFolder(t *testing.T) {
	c, bearer := configWithTokens(t, nil, token.Token{Name: "team", Read: token.Prefixes{"d/"}})
	s, _ := serverWithKeys(t, c, "/d", "/d/a")
	r := callHandler(s, "PROPFIND", "/d", asPassword(bearer["team"], "Depth", "1"), nil)
	if got := describeMultistatus(t, r.Body.String()); got != "/d/ /d/a=5" {
		t.Errorf("got %s", got)
	}
}

func TestPropfindAnswersForTheNamedProperties(t *testing.T) {
	s, _ := serverWithKeys(t, testConfig(nil, nil))
	callHandler(s, "PUT", "/k", headers("Content-Type", "a/<b>&\xff"), strings.NewReader("value"))
	const ok, missing = "</D:prop><D:status>HTTP/1.1 200 OK", "</D:prop><D:status>HTTP/1.1 404 Not Found"
	for _, tc := range []struct {
		inner  string
		status int
		want   string
	}{
		{"<allprop/>", 207, "<D:getcontenttype>a/&lt;b&gt;&amp;\ufffd</D:getcontenttype>"},
		{"<propname/>", 207, "<D:getcontentlength/>"},
		{"<prop><displayname/><getcontentlength/></prop>", 207, "<D:prop><D:getcontentlength>5</D:getcontentlength>" + ok},
		{`<prop><displayname/><o:getetag xmlns:o="a&quot;"/></prop>`, 207, `<D:displayname/><getetag xmlns="a&#34;"/>` + missing},
		{"", 400, "neither allprop"},
		{"<prop>", 400, "syntax error"},
		{"<prop><a:1/></prop>", 400, "not the name"},
		{"<prop>" + strings.Repeat("<a/>", 1000) + "</prop>", 400, "too many"},
		{strings.Repeat(" ", maxPropfindBytes), 413, "at most"},
	} {
		r := callHandler(s, "PROPFIND", "/k", headers("Depth", "0"), strings.NewReader(`<propfind xmlns="DAV:">`+tc.inner+"</propfind>"))
		if r.Code != tc.status || !strings.Contains(r.Body.String(), tc.want) {
			t.Errorf("%.60s: got %d %s, want %d with %s", tc.inner, r.Code, r.Body, tc.status, tc.want)
		}
	}
}

func TestPropfindIsNeverSilentlyPartial(t *testing.T) {
	lost := listing.Page{MayLackKeys: true}
	for _, tc := range []struct {
		name   string
		list   listFunc
		status int
	}{
		{"no quorum before the first key", listPages(pageOf(), errNoListQuorum), 503},
		{"lost keys before the first key", listPages(lost), 503},
		{"no quorum later", listPages(pageOf("d/a"), errNoListQuorum), 207},
		{"lost keys later", listPages(pageOf("d/a"), lost), 207},
	} {
		r := doRequest(t, startServer(t, listConfig(nil, tc.list)), "PROPFIND", "/d/", headers("Depth", "1"), "")
		if _, err := parseMultistatus(r.body); r.StatusCode != tc.status || err == nil {
			t.Errorf("%s: got %d %s, want %d and no complete list", tc.name, r.StatusCode, r.body, tc.status)
		}
	}
	damaged := pageOf("d/a")
	damaged.Items[0].Damaged = true
	r := callHandler(newTestServer(t, listConfig(nil, listPages(damaged))), "PROPFIND", "/d/", headers("Depth", "1"), nil)
	if got := describeMultistatus(t, r.Body.String()); got != "/d/ /d/a=" {
		t.Errorf("a folder with a damaged key: %s", got)
	}
}

// checkMultistatus checks that any request and any key give valid XML, whose href leads back to the key.
func checkMultistatus(t *testing.T, request, k, mediaType string) {
	m, err := newMultistatus([]byte(request))
	if err != nil || k == "" {
		return
	}
	item := listing.Item{Summary: inventory.Summary{Key: key.Key(k), Type: mediaType}}
	body := m.appendEnd(m.appendResource(m.appendStart(nil), &item))
	resources, err := parseMultistatus(string(body))
	if err != nil || len(resources) != 1 {
		t.Fatalf("%v in %s", err, body)
	}
	if u, err := (&url.URL{Scheme: "http", Host: "node", Path: "/"}).Parse(resources[0].Href); err != nil || u.Host != "node" || u.Path != "/"+k {
		t.Fatalf("the href %s of %q leads to %v, %v", resources[0].Href, k, u, err)
	}
}

func TestMultistatusIsValidForAnyKey(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	text := func(parts ...string) string {
		var b strings.Builder
		for range random.IntN(6) {
			b.WriteString(parts[random.IntN(len(parts))])
		}
		return b.String()
	}
	for range 3000 {
		properties := text("<getcontenttype/>", "<resourcetype/>", "<x:y/>", `<z xmlns=""/>`, `<z xmlns="&lt;"/>`, "<ü><a/></ü>", "<xml:a/>", "text")
		odd := []string{"/", ".", "a", "%", "?", "#", "<", "&", "]]>", "\x00", "\xff", "\ufffe", " "}
		checkMultistatus(t, `<propfind xmlns="DAV:"><prop>`+properties+"</prop></propfind>", text(odd...), text(odd...))
	}
}

func FuzzPropfind(f *testing.F) {
	f.Add("", "a/../b", "a/b")
	f.Add(`<d:propfind xmlns:d="DAV:"><d:prop><d:getcontenttype/><o:a xmlns:o="b"/></d:prop></d:propfind>`, "/a", "<")
	f.Fuzz(checkMultistatus)
}

// Other nodes refuse a prefix that is longer than any key.
func TestLongestKeyIsNoFolder(t *testing.T) {
	s := newTestServer(t, listConfig(nil, listPages(&listing.UnavailableError{})))
	for method, want := range map[string]int{"PROPFIND": 404, "DELETE": 204} {
		if r := callHandler(s, method, "/"+strings.Repeat("k", key.Max), headers("Depth", "0"), nil); r.Code != want {
			t.Errorf("%s = %d %s, want %d", method, r.Code, r.Body, want)
		}
	}
}
