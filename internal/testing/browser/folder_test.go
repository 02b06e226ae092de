//go:build system

package browser

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/model/rules"
)

func TestFolderIsCountedAndDeleted(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	for i := range 30 {
		n.put(fmt.Sprint("team/cache/", i%3, "/", i), strings.Repeat("v", 1024))
	}
	for _, key := range []string{"team/cache/../é ?", "team/cache/", "team/cache2/a", "team/note"} {
		n.put(key, "")
	}
	p := openPage(t, n.URL("_ui/#keys?prefix=team/"))
	p.sees(".entries a", "cache/")
	p.until(`performance.getEntriesByType("resource").every((r) => !r.name.includes("/_keys") || r.name.includes("limit="))`)
	p.click("button", "Count sizes")
	p.sees(`tr[data-id="team/cache/"]`, "30 KiB32 keys")
	p.sees(".tools", "34 keys (30 KiB)")
	p.look("folder-sizes")

	p.goTo("keys?prefix=team/cache/")
	p.sees(".entries a", "0/")
	p.click("button", "Delete folder")
	p.click("dialog button", "Cancel")
	p.click("button", "Delete folder")
	p.sees("dialog", "32 keys (30 KiB)")
	p.look("folder-delete")
	n.put("team/cache/0/0", "newer")
	n.put("team/cache/new", "new")
	p.click("dialog button", "Delete 32 keys")
	p.sees(".notice", "Deleted 31 of 32 keys")
	p.look("folder-deleted")
	if got, want := string(n.request(http.MethodGet, "_keys", "").Body), "team/cache/0/0\nteam/cache/new\nteam/cache2/a\nteam/note\n"; got != want {
		t.Errorf("these keys are left: %q, want %q", got, want)
	}

	for _, typed := range []string{"/team/", "team/c*"} {
		p.goTo("keys")
		p.sees(".entries a", "team/")
		p.lacks("button", "Delete folder")
		p.fill("#filter", typed)
		p.sees(".placeholder", rules.CheckPrefix(typed).Error()[1:])
	}
}

func TestRulesAreShownAsFarAsTheTokenMayRead(t *testing.T) {
	t.Parallel()
	n, secrets, _ := startGuardedNode(t, []token.Token{{Name: "ci", Read: []string{"ccache/"}}},
		"-expire=ccache/=30d,renew", "-quota=ccache/=1MiB,evict", "-quota=files/=64KiB")
	n.put("ccache/a/1", strings.Repeat("v", 252<<10))
	n.put("files/big", strings.Repeat("v", 56<<10))
	for _, key := range []string{"a/1", "a/1", "a/1", "missing"} {
		n.request(http.MethodGet, "ccache/"+key, "")
	}
	p := openPage(t, n.URL("_ui/"))
	p.signIn(secrets["all"])
	p.sees(`.prefixes tr:has(progress.warning)`, "60 KiB of 64 KiB")
	for _, text := range []string{"expires after 30 days, reads renew, evicts", "256 KiB of 1 MiB", "75 %"} {
		p.sees(`.prefixes tr[data-id="ccache/"]`, text)
	}
	p.until(`document.querySelector(".prefixes").getBoundingClientRect().y < document.querySelector(".ring").getBoundingClientRect().y`)
	p.look("prefixes")
	p.click("button", "Sign out")
	p.signIn(secrets["ci"])
	p.sees(".prefixes", "ccache/")
	p.lacks("main", "files/")
	p.click(".prefixes a", "ccache/")
	p.sees("button", "Count sizes")
	p.lacks("button", "Delete folder")
}
