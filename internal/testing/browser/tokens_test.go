//go:build system

package browser

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/estorajed/estorajed/internal/access/token"
)

func (p *tab) signIn(token string) {
	p.t.Helper()
	p.sees("button", "Sign in")
	p.fill("#token", token)
	p.click("button", "Sign in")
}

func TestPageShowsOnlyWhatTheTokenMaySee(t *testing.T) {
	t.Parallel()
	n, secrets, file := startGuardedNode(t, []token.Token{{Name: "shop", Read: []string{"orders/"}}})
	n.put("orders/1", "a book")
	n.put("salaries/boss", "secret")
	p := openPage(t, n.URL("_ui/#keys"))
	p.sees("h1", "This node needs a token")
	p.signIn("esto_wrong")
	p.sees(".notice", "This token is not known here")
	p.look("login")

	p.signIn(secrets["shop"] + " ")
	p.sees(".entries a", "orders/")
	p.sees(".notice", "only the keys that begin with orders/")
	p.lacks("main", "salaries")
	p.lacks("button", "Upload")
	p.openKey("orders/1")
	p.sees(".preview", "a book")
	p.lacks(".key button", "Delete")
	p.look("narrow-token")
	dir := t.TempDir()
	shell(t, dir, p.text(".key .command code", " -o "), "ESTORAJED_TOKEN="+secrets["shop"])
	awaitOnlyFile(t, dir, "a book")
	p.until(`!(document.documentElement.outerHTML + location.href + document.cookie + JSON.stringify(localStorage)).includes(%s)`, secrets["shop"])
	p.openKey("salaries/boss")
	p.sees(".key", "This token may not read this key")
	p.goTo("keys?prefix=salaries/")
	p.sees("#folder .notice", "may only read keys that begin with")
	p.click("nav a", "Requests")
	p.sees(".placeholder", "This token may not see requests")

	tokens, err := os.ReadFile(file)
	check(t, err)
	others, _, _ := strings.Cut(string(tokens), "shop:")
	check(t, os.Rename(writeFile(t, file+".new", others), file))
	p.sees(".login .notice", "it may have been revoked")

	p.signIn(secrets["all"])
	p.sees(".requests tr", "403")
	p.lacks("main", "salaries")
	p.look("requests-refused")
	p.click("button", "Sign out")
	p.sees("h1", "This node needs a token")
}

// writer is a page whose script tries to write a key, and then sets the title to the outcome.
func writer(url, options string) string {
	return fmt.Sprintf(`<!doctype html><title>idle</title><h1>shown</h1><script>
		fetch(%q, {body: "forged", ...%s}).then((r) => document.title = "done " + r.headers.get("ETag"), () => document.title = "done, refused")</script>`, url, options)
}

func TestStoredPageCannotActWithTheViewersLogin(t *testing.T) {
	t.Parallel()
	n, secrets, _ := startGuardedNode(t, nil)
	n.put("page.html", writer("/target", `{method: "PUT"}`))
	p := newTab(t)
	p.do(chromedp.Navigate("http://anybody:" + secrets["all"] + "@" + n.Address() + "/page.html"))
	p.sees("h1", "shown")
	p.until(`document.readyState === "complete" && document.title === "idle" && origin === "null"`)
	n.wantAbsent("target")

	// The built-in page works with that login too.
	p.do(chromedp.Navigate(n.URL("_ui/#keys")))
	p.sees(".entries a", "page.html")
}

func TestOnlyAllowedOriginsWrite(t *testing.T) {
	t.Parallel()
	pages := http.NewServeMux()
	allowed, foreign := httptest.NewServer(pages), httptest.NewServer(pages)
	t.Cleanup(allowed.Close)
	t.Cleanup(foreign.Close)
	n := startNode(t, "-allow-origin="+allowed.URL)
	for path, options := range map[string]string{"/post": `{method: "POST", mode: "no-cors"}`, "/put": `{method: "PUT", headers: {"If-None-Match": "*"}}`} {
		pages.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, writer(n.URL("target"), options)) })
	}
	p := newTab(t)
	for _, path := range []string{"/post", "/put"} {
		p.do(chromedp.Navigate(foreign.URL + path))
		p.until(`document.title.startsWith("done")`)
		n.wantAbsent("target")
	}
	p.do(chromedp.Navigate(allowed.URL + "/put"))
	p.until(`document.title.startsWith("done")`)
	n.wantValue("target", "forged")
	p.until(`document.title === %s`, "done "+n.request(http.MethodHead, "target", "").ETag())
}
