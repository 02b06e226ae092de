//go:build system

package browser

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/emulation"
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

func TestLongJSONIsComparedByLinesInAPaneWithOneScrollbar(t *testing.T) {
	t.Parallel()
	n := startNode(t, "-keep=tf/=1d")
	state := func(serial int, last string) string {
		return fmt.Sprintf(`{"serial":%d,"resources":[%s{"id":%s}]}`, serial, strings.Repeat(`{"type":"disk","size":1},`, 2000), last)
	}
	n.put("tf/shop", state(1, "12345678901234567890"))
	n.put("tf/shop", state(2, "12345678901234567891"))
	p := openPage(t, n.URL("_ui/"))
	call(p, emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: "Asia/Kolkata"})
	p.goTo("keys?prefix=tf/&key=tf/shop")
	p.sees(".entries", " UTC+05:30")
	p.click(".versions button", "Compare")
	p.sees(".versions del", `"serial": 1,`)
	p.sees(".versions ins", `"id": 12345678901234567891`)
	p.until(`document.querySelectorAll(".versions :is(del, ins)").length === 4`)
	p.look("versions-json")
	p.click("button", "Show all")
	p.until(`!document.querySelector(".clipped") && document.documentElement.scrollHeight <= innerHeight &&
		[...document.querySelectorAll("#key *")].every((e) => e.scrollHeight <= e.clientHeight || getComputedStyle(e).overflowY === "visible")`)
}

// Each comparison must show both texts whole, if all lines are near a difference. Its edits must be the fewest.
func TestComparisonHasBothTextsAndTheFewestEdits(t *testing.T) {
	t.Parallel()
	p := openPage(t, startNode(t).URL("_ui/"))
	wrong := awaitValue[string](p, `import("/_ui/compare.js").then(({ comparison }) => {
		const texts = [[]];
		for (const text of texts) if (text.length < 3) texts.push(...["a", "b", "c"].map((line) => [...text, line]));
		const common = (a, b) => (a.length && b.length ? (a[0] === b[0] ? 1 + common(a.slice(1), b.slice(1)) : Math.max(common(a.slice(1), b), common(a, b.slice(1)))) : 0);
		for (const a of texts) for (const b of texts.filter((b) => b !== a)) {
			const lines = [...comparison(a.join("\n"), b.join("\n"))()[0].children].map((e) => e.textContent);
			const without = (mark) => lines.filter((line) => line[0] !== mark).map((line) => line[2]).join();
			if (without("+") !== a.join() || without("-") !== b.join() || lines.length !== a.length + b.length - common(a, b)) return [a, b, lines].join(" | ");
		}
		return "none";
	})`)
	if wrong != "none" {
		t.Error(wrong)
	}
}

func TestShownCommandUndoesTheDeleteOfAFolder(t *testing.T) {
	t.Parallel()
	n := startNode(t, "-keep=it's/=1d")
	keys := []string{"it's/a", "it's/b", "it's/c/d"}
	n.put("it's/old", "v")
	n.request(http.MethodDelete, "it's/old", "")
	for _, k := range keys {
		n.put(k, "of "+k)
	}
	p := openPage(t, n.URL("_ui/#keys?prefix=it's/"))
	for _, asksLater := range []bool{false, true} {
		p.sees(".entries a", "c/")
		p.click("button", "Delete folder")
		p.sees("dialog", "they can be restored")
		p.click("dialog button", "Delete 3 keys")
		p.sees(".placeholder", "No keys here yet")
		p.sees(".notice", "Deleted 3 of 3 keys.To undo this,")
		if asksLater {
			p.click("button", "Deleted keys")
			p.sees(".notice", "4 deleted keys")
		}
		p.look(fmt.Sprint("undo-", asksLater))
		shell(t, ".", strings.Replace(p.text(".notice code", "restore"), "estorajed", binary, 1)+" -yes")
		for _, k := range keys {
			n.wantValue(k, "of "+k)
		}
		n.wantAbsent("it's/old")
	}
}
