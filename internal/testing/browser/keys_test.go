//go:build system

package browser

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"image"
	"image/color"
	"image/png"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/estorajed/estorajed/internal/model/key"
)

const entryNames = `[...document.querySelectorAll(".entries bdi")].map((e) => e.textContent)`

func (p *tab) openKey(k string) {
	p.t.Helper()
	p.goTo("keys?key=" + url.PathEscape(k))
	p.until(`document.getElementById("key").dataset.id === %s`, pathOf(k))
}

// pathOf encodes a key as lists do.
func pathOf(k string) string {
	return strings.NewReplacer("+", "%20", "%2F", "/").Replace(url.QueryEscape(k))
}

func picture(t *testing.T) string {
	img := image.NewRGBA(image.Rect(0, 0, 320, 200))
	for i := range 320 * 200 {
		img.Set(i%320, i/320, color.RGBA{uint8(20 + i%320/2), uint8(170 - i/320/2), uint8(150 + i%320/4), 255})
	}
	var b bytes.Buffer
	check(t, png.Encode(&b, img))
	return b.String()
}

func TestFoldersAreBrowsedPageByPageAndFollowChanges(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	p := openPage(t, n.URL(""))
	p.sees(".verdict", "1 of 1 nodes serve")
	p.look("one-node")
	p.click("nav a", "Keys")
	p.sees(".placeholder", "No keys here yet")
	p.look("keys-empty")
	shell(t, t.TempDir(), p.text(".placeholder code", "curl"))
	p.sees(".entries a", "greeting")

	var want []string
	for i := range 230 {
		want = append(want, fmt.Sprintf("%04d", i))
		n.put("orders/2026/"+want[i], "x")
	}
	p.click(".entries a", "orders/")
	p.click(".entries a", "2026/")
	var got []string
	for _, first := range []string{"0000", "0100", "0200"} {
		if got != nil {
			p.click("button", "Next")
		}
		p.sees(".entries a", first)
		got = append(got, awaitValue[[]string](p, entryNames)...)
	}
	if !slices.Equal(got, want) {
		t.Errorf("the pages show %q", got)
	}
	p.lacks("button", "Next")
	p.click("button", "Previous")
	p.sees(".entries a", "0100")

	p.fill("#filter", "022")
	p.until(entryNames+`.join() === %s`, strings.Join(want[220:], ","))
	n.request(http.MethodDelete, "orders/2026/0225", "")
	p.lacks(".entries a", "0225")
	p.sees(".pager", "9 entries")
	p.look("keys-filtered")
	if listed := shell(t, t.TempDir(), p.text(".list > .command code", "curl")); strings.Count(listed, "orders/2026/022") != 9 {
		t.Errorf("the page's command lists:\n%s", listed)
	}
	p.click(".breadcrumbs a", "All keys")
	p.sees(".entries a", "greeting")
	p.until(`document.getElementById("filter").value === ""`)
}

func TestValuesAreShownByTheirKind(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	var zipped bytes.Buffer
	w := gzip.NewWriter(&zipped)
	fmt.Fprint(w, "unpacked text")
	check(t, w.Close())
	n.put("config.json", `{"id":12345678901234567890,"name":"shop","tags":["a","b"],"limits":{},"debug":false}`)
	n.put("sunset.png", picture(t))
	n.put("broken.png", "\x89PNG\x00")
	n.put("archive.bin", strings.Repeat("\x00\xffAB", 500))
	n.put("long.txt", strings.Repeat("€", 100_000))
	n.put("empty", "")
	n.put("zipped", zipped.String(), "Content-Encoding", "gzip")
	n.put("not zipped", "plain", "Content-Encoding", "gzip")
	n.put("photos/cat.png", "")
	shell(t, t.TempDir(), "curl -f -d alice "+n.URL("session?ttl=3h"))
	p := openPage(t, n.URL("_ui/"))
	for _, tc := range []struct {
		key, selector, text string
		editable            bool
	}{
		{"config.json", ".preview", "{\n  \"id\": 12345678901234567890,\n", true},
		{"sunset.png", ".key:has(.picture img) dl", "image/png", false},
		{"broken.png", ".preview", "89 50 4e 47 00", false},
		{"archive.bin", ".preview", "00 ff 41 42 00 ff 41 42  ..AB..AB", false},
		{"long.txt", ".key", "€€The first 256 KiB", false},
		{"empty", ".key", "The value is empty", true},
		{"zipped", ".preview", "unpacked text", false},
		{"not zipped", ".key", "stored with the encoding gzip", false},
		{"session", ".key dl", "Expiresin 3 h", true},
	} {
		p.openKey(tc.key)
		p.sees(tc.selector, tc.text)
		p.sees(".key dl", n.request(http.MethodHead, tc.key, "").ETag())
		p.sees(".copies", "this version")
		p.until(`Boolean(`+find+`) === %s`, ".key button", "Edit", tc.editable)
		p.look("value-" + tc.key)
	}
	n.put("session", "bob")
	p.sees(".preview", "bob")
	n.request(http.MethodDelete, "session", "")
	p.sees(".key", "This key has no value")
}

func TestKeysAndValuesStayText(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	const markup = `<img src=x onerror="document.title='hacked'"><script>document.title='hacked'</script>`
	names := map[string]string{
		`<img src=x onerror=alert(1)>`: "", `"><svg onload=alert(1)>`: "", `'; touch hacked; '$(touch hacked)`: "", "javascript:alert(1)": "",
		"a&key=b#c?d %41+": "", "-o{1,2}[1-3]#1": "", "ünï😀": "", strings.Repeat("long", 50): "",
		"line\nbreak": `line\x0Abreak`, "gpj.\u202eexe": `gpj.\xE2\x80\xAEexe`, "bad\xff\xc3": `bad\xFF\xC3`,
	}
	for k := range names {
		n.put(k, markup+k, "Content-Type", `text/html; x="<b>"`)
	}
	p := openPage(t, n.URL("_ui/#keys"))
	for k, shown := range names {
		if shown == "" {
			shown = k
		}
		p.click(".entries a", shown)
		p.sees(".key h2", shown)
		p.sees(".preview", "<img src")
		dir := t.TempDir()
		shell(t, dir, p.text(".key .command code", " -o "))
		awaitOnlyFile(t, dir, markup+k)
	}
	p.look("keys-like-markup")

	// A browser and curl would take these for other keys, unless the page encodes them.
	n.put("b", "another key")
	for _, k := range []string{"a/../b", "./b", "/b", "b/", "a//b", "a/.."} {
		n.put(k, "value of "+k)
		p.openKey(k)
		p.sees(".preview", "value of "+k)
		dir := t.TempDir()
		shell(t, dir, p.text(".key .command code", " -o "))
		awaitOnlyFile(t, dir, "value of "+k)
	}
	n.put("..", "dots")
	p.openKey("..")
	if got := shell(t, t.TempDir(), p.text(".key .command code", "curl")); got != "dots" {
		t.Errorf("the command for the key '..' prints %q", got)
	}

	n.put("script.svg", `<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9" onload="top.document.title='hacked'"/>`)
	p.openKey("script.svg")
	p.until(`document.querySelector(".picture img").src.startsWith("data:image/svg+xml")`)
	p.until(`!document.title.includes("hacked") && !document.querySelector("main :is(script, b, [onerror], [onload])")`)
}

// Whatever stands in the address, the page must name the key that the node would decode from it.
func TestPathsOfRandomKeys(t *testing.T) {
	t.Parallel()
	p := openPage(t, startNode(t).URL("_ui/"))
	rng := rand.New(rand.NewPCG(1, 2))
	pieces := []string{"/", ".", "..", "a", "%", "%2F", " ", "'", "é", "😀", "\xff", "\xe2\x80", "\u202e", "\n", "ſ", "K"}
	var keys, escaped []string
	for range 2000 {
		var b strings.Builder
		for range 2 + rng.IntN(5) {
			b.WriteString(pieces[rng.IntN(len(pieces))])
		}
		if k := b.String(); k != ".." {
			keys, escaped = append(keys, k), append(escaped, strings.ReplaceAll(url.PathEscape(k), "%C5%BF", "ſ"))
		}
	}
	results := awaitValue[[][3]string](p, `import("/_ui/path.js").then(({canonical, urlOf, nameOf}) =>
		%s.map(canonical).map((path) => [path, new URL(location.origin + urlOf(path)).pathname, nameOf(path)]))`, escaped)
	for i, k := range keys {
		path, requested, name := results[i][0], results[i][1], results[i][2]
		if decoded, err := key.FromPath(requested); path != pathOf(k) || string(decoded) != k || strings.ContainsAny(name, "\n\u202e\ufffd") {
			t.Fatalf("%q has the path %q and the name %q, and is requested as %q: %v", k, path, name, requested, err)
		}
	}
}

// tabTo presses Tab until an element with the text has the focus.
func (p *tab) tabTo(text string) {
	p.t.Helper()
	for range 40 {
		p.do(chromedp.KeyEvent(kb.Tab))
		if awaitValue[bool](p, `document.activeElement.matches(":is(a, button):focus-visible") && document.activeElement.textContent.includes(%s)`, text) {
			return
		}
	}
	p.t.Fatalf("the Tab key does not reach %q", text)
}

func TestKeyboardAlone(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.put("docs/note", "old")
	p := openPage(t, n.URL("_ui/"))
	press := func(selector, text string) {
		t.Helper()
		p.sees(selector, text)
		p.tabTo(text)
		p.do(chromedp.KeyEvent(kb.Enter))
	}
	press("nav a", "Keys")
	press(".entries a", "docs/")
	p.sees(".entries a", "note")
	p.tabTo("note")
	n.put("docs/a newcomer", "")
	p.sees(".entries a", "a newcomer") // a refresh must leave the focus where it is
	p.do(chromedp.KeyEvent(kb.Enter))
	press(".key button", "Edit")
	p.until(`document.activeElement.id === "editor"`)
	p.do(chromedp.KeyEvent(kb.End + "er"))
	press(".key button", "Save")
	p.sees(".preview", "older")
	n.wantValue("docs/note", "older")
	p.do(chromedp.KeyEvent(kb.Escape))
	p.until(`!document.getElementById("key") && document.activeElement.textContent === "note"`)
}
