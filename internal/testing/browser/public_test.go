//go:build system

package browser

import (
	"strings"
	"testing"

	"github.com/chromedp/cdproto/browser"
	"github.com/chromedp/chromedp"
)

func TestPublicFolderIsBrowsedWithoutALogin(t *testing.T) {
	t.Parallel()
	n, _, _ := startGuardedNode(t, nil, "-public=downloads/")
	n.put("downloads", "private")
	n.put("downloads/<img src=x> é?#.txt", "odd")
	n.put("downloads/"+strings.Repeat("long-name-", 12)+".tar.gz", strings.Repeat("v", 50_000))
	n.put("downloads/v1/app.zip", "zipped")
	n.put("downloads/site/index.html", `<h1>Welcome</h1><a href="../v1/app.zip">Get it</a><script>document.body.append("ran")</script>`)
	p := newTab(t)
	download := func(link string) {
		t.Helper()
		dir := t.TempDir()
		call(p, browser.SetDownloadBehavior, browser.SetDownloadBehaviorParams{Behavior: "allow", DownloadPath: dir})
		p.click("a", link)
		awaitOnlyFile(t, dir, "zipped")
	}
	p.do(chromedp.Navigate(n.URL("downloads")))
	p.sees("tr", "48.8 KiB")
	p.look("public-folder")
	p.click("a", "<img src=x>")
	p.sees("pre", "odd")
	p.do(chromedp.Navigate(n.URL("downloads/v1")))
	download("app.zip")
	p.click("a", "../")
	p.click("a", "site/")
	p.sees("h1", "Welcome")
	p.until(`!document.body.innerText.includes("ran")`)
	download("Get it")
}
