//go:build system

package browser

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

// reader is a page that tries to read and write at the node with the URL %[1]s. Its title lists what has worked.
const reader = `<!doctype html><body><script>
	const ask = (path, options) => fetch("%[1]s" + path, options).then((r) => r.ok), credentials = "include";
	const tries = {
		fetch: ask("docs/a.js"), private: ask("private.txt", {credentials}), ui: ask("_ui/"),
		write: ask("target", {method: "POST", mode: "no-cors", body: "v", credentials}),
		script: new Promise((onload, onerror) => document.body.append(Object.assign(document.createElement("script"), {src: "%[1]sdocs/a.js", onload, onerror}))),
		// The file is no real font, so only the status shows that it was read.
		font: new Promise((done) => {
			new PerformanceObserver((list) => list.getEntries().forEach((e) => e.name.endsWith("woff2") && done(e.responseStatus))).observe({type: "resource"});
			new FontFace("a", "url(%[1]sdocs/a.woff2)").load();
		}),
		worker: new Promise((onmessage, onerror) => Object.assign(new Worker("%[1]sdocs/a.js"), {onmessage, onerror})),
		service: (async () => navigator.serviceWorker.register("%[1]sdocs/empty.js"))(),
		token: (async () => sessionStorage.token)(),
	};
	Promise.allSettled(Object.values(tries)).then((all) => document.title = "can: " + Object.keys(tries).filter((_, i) => all[i].value));
</script>`

func TestPublicPagesWorkAndStayConfined(t *testing.T) {
	t.Parallel()
	n, secrets, _ := startGuardedNode(t, nil, "-public=docs/", "-site-host=docs.localhost")
	_, port, _ := net.SplitHostPort(n.Address())
	own, site := n.URL(""), "http://docs.localhost:"+port+"/"
	opened := make(chan bool, 1)
	foreign := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/tab":
			fmt.Fprint(w, `<script>fetch("/opened")</script>`)
		case "/opened":
			opened <- true
		case "/null":
			w.Header().Set("Content-Security-Policy", "sandbox allow-scripts")
			fallthrough
		default:
			fmt.Fprintf(w, reader, r.URL.RawQuery)
		}
	}))
	t.Cleanup(foreign.Close)
	n.put("private.txt", "secret")
	n.put("docs/a.js", `postMessage(1)`)
	n.put("docs/empty.js", "")
	n.put("docs/a.woff2", "font")
	n.put("docs/site.html", fmt.Sprintf(reader, site))
	n.put("docs/own.html", fmt.Sprintf(reader, own))
	n.put("docs/index.html", "<meta charset=koi8-r><h1>\xc4\xc1</h1>"+`<script>document.title = "ran"</script>
		<a target=_blank ping="/target" href="`+foreign.URL+`/tab">out</a>`)

	p := newTab(t)
	p.do(chromedp.Navigate(own + "_ui/"))
	p.signIn(secrets["all"])
	p.until(`sessionStorage.token`)
	p.do(chromedp.Navigate("http://anybody:" + secrets["all"] + "@" + n.Address() + "/private.txt"))

	p.do(chromedp.Navigate(own + "docs?q=1#part"))
	p.sees("h1", "да")
	p.until(`location.href === %s && document.readyState === "complete"`, own+"docs/?q=1#part")
	p.until(`origin === "null" && document.title === ""`)
	call(p, runtime.Evaluate, runtime.EvaluateParams{Expression: `document.links[0].click()`, UserGesture: new(true)})
	poll.UntilTrue(t, patience, "the link opens a tab whose script runs", func() bool { return len(opened) > 0 })

	for page, want := range map[string]string{
		site + "docs/site.html": "fetch,script,font,worker", site + "docs/own.html": "",
		foreign.URL + "/?" + own: "", foreign.URL + "/null?" + own: "", foreign.URL + "/?" + site: "", foreign.URL + "/null?" + site: "",
	} {
		p.do(chromedp.Navigate(page))
		if got := awaitValue[string](p, `document.title.startsWith("can:") ? document.title.slice(5) : null`); got != want {
			t.Errorf("%s succeeds with %q, want %q", page, got, want)
		}
	}
	n.wantAbsent("target")
}
