//go:build system

package browser

import (
	"net/http"
	"testing"
)

func TestVersionsAreComparedAndRestored(t *testing.T) {
	t.Parallel()
	n := startNode(t, "-keep=config/=1d")
	const good = "a\nb\nc\nd\nport: <b>80</b>\ne\n"
	n.put("config/web", good)
	n.put("config/web", "a\nb\nc\nd\nport: 81\ne\nf\n")
	p := openPage(t, n.URL("_ui/#keys?prefix=config/&key=config/web"))
	p.click(".versions button", "Compare")
	p.sees(".versions del", "- port: <b>80</b>")
	p.sees(".versions ins", "+ f")
	p.lacks(".versions pre", "b\n")
	p.look("versions")
	p.click(".versions button", "Restore")
	p.click("dialog button", "Restore")
	p.sees("#toast", "Restored")
	n.wantValue("config/web", good)

	n.request(http.MethodDelete, "config/web", "")
	p.goTo("keys?prefix=config/")
	p.sees(".placeholder", "No keys here yet")
	p.click("button", "Deleted keys")
	p.click(".deleted a", "config/web")
	p.sees(".versions", "Deleted")
	p.look("versions-deleted")
	p.click(".versions button", "Restore")
	p.click("dialog button", "Restore")
	p.sees(".entries a", "web")
	n.wantValue("config/web", good)
}
