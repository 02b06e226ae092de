//go:build system

package browser

import (
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/browser"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"

	"github.com/estorajed/estorajed/internal/model/apitypes"
)

func TestEditLosesNobodysChange(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.put("app.conf", "port = 1\n")
	p := openPage(t, n.URL("_ui/#keys?key=app.conf"))
	p.click(".key button", "Edit")
	p.fill("#editor", "port = 2\n")
	n.put("app.conf", "port = 3\n")
	p.click(".key button", "Close the key")
	p.click(".entries a", "app.conf")
	p.sees(".key .notice", "The key has changed since you began")
	p.sees(".preview", "port = 3")
	p.until(`document.getElementById("editor").value === "port = 2\n"`)
	p.look("edit-conflict")
	n.wantValue("app.conf", "port = 3\n")

	// A hidden tab does not poll. So the page cannot know of the next change, and only If-Match protects it.
	p.until(`Object.defineProperty(document, "hidden", {value: true, configurable: true}), document.dispatchEvent(new Event("visibilitychange"))`)
	n.put("app.conf", "port = 4\n")
	p.click(".key button", "Replace that with my text")
	p.sees(".key .notice", "Nothing was written")
	n.wantValue("app.conf", "port = 4\n")

	p.until(`delete document.hidden, document.dispatchEvent(new Event("visibilitychange"))`)
	p.sees(".preview", "port = 4")
	p.click(".key button", "Replace that with my text")
	p.sees(".key button", "Download")
	n.wantValue("app.conf", "port = 2\n")
}

func TestEditKeepsTypeDeadlineAndLineEnds(t *testing.T) {
	t.Parallel()
	n := startNode(t, "-expire=kept=1h")
	shell(t, t.TempDir(), `printf '\357\273\277a\r\nb\r\n' | curl -f -T - -H 'Content-Type: text/x-ini' `+n.URL("windows?ttl=10h"))
	shell(t, t.TempDir(), "curl -f -d x "+n.URL("kept?ttl=never"))
	n.put("mixed", "a\r\nb\n")
	p := openPage(t, n.URL("_ui/#keys?key=windows"))
	p.click(".key button", "Edit")
	p.fill("#editor", awaitValue[string](p, `document.getElementById("editor").value`)+"c\n")
	p.look("edit")
	p.click(".key button", "Save")
	p.sees(".key button", "Download")
	n.wantValue("windows", "\ufeffa\r\nb\r\nc\r\n")
	header := n.request(http.MethodHead, "windows", "").Header
	if ttl, _ := strconv.Atoi(header.Get(apitypes.TTLHeader)); header.Get("Content-Type") != "text/x-ini" || ttl < 9*3600 || ttl > 10*3600+60 {
		t.Errorf("after the edit, the headers are %v", header)
	}

	p.openKey("kept")
	p.click(".key button", "Edit")
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, "FILE"), "by curl")
	shell(t, dir, p.text(".key .command code", "If-Match"))
	if resp := n.request(http.MethodGet, "kept", ""); string(resp.Body) != "by curl" || resp.Header.Get(apitypes.TTLHeader) != "" {
		t.Errorf("after the editor's command: %v with %v", resp, resp.Header)
	}

	p.openKey("mixed")
	p.sees(".key button", "Download")
	p.lacks(".key button", "Edit")
}

func TestEditOutlastsRenewalAndDeletion(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	shell(t, t.TempDir(), "curl -f -d old -H 'Content-Type: text/x-lease' "+n.URL("lease?ttl=1h"))
	p := openPage(t, n.URL("_ui/#keys?key=lease"))
	p.click(".key button", "Edit")
	p.fill("#editor", "new")
	shell(t, t.TempDir(), "curl -f -X PATCH "+n.URL("lease?ttl=5h"))
	p.sees(".key .command code", "If-Match: "+n.request(http.MethodHead, "lease", "").ETag())
	p.sees(".key button", "Save")

	n.request(http.MethodDelete, "lease", "")
	p.click(".key button", "Create it again")
	p.sees(".key dl", "Expiresin 5 h")
	p.sees(".key dl", "text/x-lease")
	n.wantValue("lease", "new")
}

func TestEndpointsAreNoKeys(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	p := openPage(t, n.URL("_ui/"))
	for _, path := range []string{"_nodes/delete/node_2", "metrics"} {
		p.openKey(path)
		p.sees(".key .notice", "This is no key")
		p.until(`!document.querySelector(".key .command, .key .actions") && !performance.getEntriesByName(%s).length`, n.URL(path))
	}
}

func TestNewKeyDownloadAndDelete(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.put("docs/taken", "theirs")
	p := openPage(t, n.URL("_ui/#keys?prefix=docs/"))
	create := func(name, text string) {
		t.Helper()
		p.click("button", "New key")
		p.fill("dialog input", name)
		p.click("dialog button", "Write its value")
		p.sees(".key h2", name)
		p.fill("#editor", text)
	}
	create("taken", "mine")
	p.sees(".preview", "theirs")
	p.click(".key button", "Discard my text")
	create("new note", "héllo")
	p.click(".key button", "Save")
	p.sees(".key button", "Download")
	p.sees(".entries a", "new note")
	n.wantValue("docs/new note", "héllo")
	n.wantValue("docs/taken", "theirs")

	dir := t.TempDir()
	call(p, browser.SetDownloadBehavior, browser.SetDownloadBehaviorParams{Behavior: browser.SetDownloadBehaviorBehaviorAllow, DownloadPath: dir})
	p.click(".key button", "Download")
	awaitOnlyFile(t, dir, "héllo")

	p.click(".key button", "Delete")
	p.sees("dialog", "docs/new note")
	p.look("delete")
	p.click("dialog button", "Cancel")
	n.wantValue("docs/new note", "héllo")

	p.click(".key button", "Delete")
	p.sees("dialog", "If-Match")
	n.put("docs/new note", "changed meanwhile")
	p.click("dialog button", "Delete")
	p.sees(".key .notice", "it was not deleted")
	p.sees(".preview", "changed meanwhile")

	p.click(".key button", "Delete")
	p.click("dialog button", "Delete")
	p.lacks(".entries a", "new note")
	n.wantAbsent("docs/new note")
}

func TestDroppedFilesAreUploaded(t *testing.T) {
	t.Parallel()
	n := startNode(t, "-max-value-size=16MiB")
	n.put("in/taken.bin", "old")
	dir, large := t.TempDir(), strings.Repeat("0123456789abcdef", 1<<19)
	writeFile(t, filepath.Join(dir, "album/2026/a b.txt"), "nested")
	p := openPage(t, n.URL("_ui/#keys?prefix=in/"))
	p.sees(".entries a", "taken.bin")
	p.drop("#folder",
		filepath.Join(dir, "album"), writeFile(t, filepath.Join(dir, "<b>#1?.png"), picture(t)),
		writeFile(t, filepath.Join(dir, "taken.bin"), large), writeFile(t, filepath.Join(dir, "huge"), large+large+"!"))
	p.sees("header", "2 of 4 files stored")
	p.sees(".uploads li", "A value has at most 16 MiB")
	p.sees(".uploads li", "the key exists")
	p.sees(".entries a", "<b>#1?.png")
	p.look("uploads")
	n.wantValue("in/album/2026/a b.txt", "nested")
	n.wantValue("in/<b>#1?.png", picture(t))
	n.wantValue("in/taken.bin", "old")

	limitUpload := func(bytesPerSecond float64) {
		rule := &network.Conditions{URLPattern: n.URL("in/*"), UploadThroughput: bytesPerSecond, DownloadThroughput: -1}
		call(p, network.EmulateNetworkConditionsByRule, network.EmulateNetworkConditionsByRuleParams{MatchedNetworkConditions: []*network.Conditions{rule}})
	}
	limitUpload(256 << 10)
	p.click(".uploads button", "Replace")
	p.until(`((bar) => bar.position > 0 && bar.position < 1)(document.querySelector(".uploads progress"))`)
	limitUpload(-1)
	p.sees("header", "3 of 4 files stored")
	n.wantValue("in/taken.bin", large)

	p.click("button", "Clear the list")
	p.do(chromedp.SetUploadFiles(chromedp.CSS("#files"), []string{writeFile(t, filepath.Join(dir, "it's chosen.txt"), "chosen")}, chromedp.NodeReady))
	p.sees("header", "1 of 1 file stored")
	n.request(http.MethodDelete, "in/it's chosen.txt", "")
	shell(t, dir, p.text(".command code", " -T "))
	n.wantValue("in/it's chosen.txt", "chosen")
}
