//go:build system

package acceptance

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/store/datadir"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

func TestUpgradeTakesOverTheHistoryOfKeep(t *testing.T) {
	t.Parallel()
	var before string // the release before, which keeps versions but no history
	forEachRelease(t, func(t *testing.T, released string) {
		if !hasPolicy(t, released) {
			before = released
			return
		}
		t.Run("from a peer", func(t *testing.T) { testHistoryOutlivesItsNodes(t, released) })
		t.Run("permanent key", func(t *testing.T) { testRestoreOfPermanentKey(t, released) })

		n := newTestNode(t, t.TempDir(), "-expire=pinned/=7d", "-keep=pinned/=1h")
		n.Binary = released
		n.start()
		m, flags := teamAt(t, n, ""), n.Flags
		restart := func(binary string, further ...string) {
			poll.UntilTrue(t, formTimeout, "the node has registered its release", func() bool {
				return n.Binary != released || datadir.Peek[cluster.View](n.DataPath, datadir.ViewFile).Members[0].Start == datadir.PeekIdentity(n.DataPath).Start
			})
			n.stop()
			n.Binary, n.Flags = binary, append(further, flags...)
			n.start()
		}
		const rule = "-keep=p/=1h"
		lost := m.putAndDelete("/p/lost")
		restart(released, rule)
		kept := m.putAndDelete("/p/kept")
		for _, next := range []string{binary, released, binary} {
			restart(next, rule)
			m.wantIncomplete("p/lost", lost)
			m.run(nil, 0, "restored 1 key", "restore", "-prefix=p/kept", "-at", kept, "-yes")
			m.send(http.StatusNoContent, "DELETE", "/p/kept", "")
		}
		for _, wayBack := range [][]string{{binary}, {released, binary}} {
			restart(before)
			lost = m.putAndDelete("/p/lost")
			for _, next := range wayBack {
				restart(next, rule, fmt.Sprintf("-keep=other/=%dh", len(wayBack))) // a change makes 0.5 rewrite the file
			}
			m.wantIncomplete("p/lost", lost)
		}

		restart(released, rule, "-keep=q/=1h") // the file is now that release's own
		m.putAndDelete("/q/k")
		m.run(nil, 0, "destroyed 1", "destroy", "-prefix=q/", "-yes")
		m.run(nil, 0, "has not noted", "destroy", "-all", "-markers", "-yes")
		restart(before)
		if err := os.Remove(filepath.Join(n.DataPath, datadir.KeepStartFile)); err != nil { // as before the first upgrade
			t.Fatal(err)
		}
		lost = m.putAndDelete("/p/lost")
		m.send(http.StatusCreated, "PUT", "/pinned/k?ttl=never", "good")
		m.send(http.StatusNoContent, "DELETE", "/pinned/k", "")
		restart(binary, rule)
		m.wantIncomplete("p/lost", lost)
		m.run(nil, 1, "may have been permanent", "restore", "pinned/k")
	})
}
