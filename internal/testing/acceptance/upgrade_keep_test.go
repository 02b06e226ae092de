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

const keepRule = "-keep=p/=1h"

func TestUpgradeTakesOverTheHistoryOfKeep(t *testing.T) {
	t.Parallel()
	forEachRelease(t, func(t *testing.T, released string) {
		if !hasPolicy(t, released) {
			return // it has no history
		}
		t.Run("from a peer", func(t *testing.T) { testHistoryOutlivesItsNodes(t, released) })
		t.Run("permanent key", func(t *testing.T) { testRestoreOfPermanentKey(t, released) })
		t.Run("up and down", func(t *testing.T) {
			n, restart := startKeeping(t, released)
			m := teamAt(t, n, "")
			lost := m.putAndDelete("/p/lost")
			restart(released, keepRule)
			kept := m.putAndDelete("/p/kept")
			for _, next := range []string{binary, released, binary} {
				restart(next, keepRule)
				m.wantIncomplete("p/lost", lost)
				m.run(nil, 0, "restored 1 key", "restore", "-prefix=p/kept", "-at", kept, "-yes")
				m.send(http.StatusNoContent, "DELETE", "/p/kept", "")
			}
		})
	})
}

func TestOldUpgradeNoticesTheTimeWithoutAHistoryOfKeep(t *testing.T) {
	t.Parallel()
	var before string // the release before, which keeps versions but no history
	forEachRelease(t, func(t *testing.T, released string) {
		if !hasPolicy(t, released) {
			before = released
			return
		}
		if hasSecret(t, released) {
			return // only release 0.5 has a history that it does not share
		}
		n, restart := startKeeping(t, released)
		m := teamAt(t, n, "")
		restart(released, keepRule)
		restart(binary, keepRule)
		for _, wayBack := range [][]string{{binary}, {released, binary}} {
			restart(before)
			lost := m.putAndDelete("/p/lost")
			for _, next := range wayBack {
				restart(next, keepRule, fmt.Sprintf("-keep=other/=%dh", len(wayBack))) // a change makes 0.5 rewrite the file
			}
			m.wantIncomplete("p/lost", lost)
		}

		restart(released, keepRule, "-keep=q/=1h") // the file is now that release's own
		m.putAndDelete("/q/k")
		m.run(nil, 0, "destroyed 1", "destroy", "-prefix=q/", "-yes")
		m.run(nil, 0, "has not noted", "destroy", "-all", "-markers", "-yes")
		restart(before)
		if err := os.Remove(filepath.Join(n.DataPath, datadir.KeepStartFile)); err != nil { // as before the first upgrade
			t.Fatal(err)
		}
		lost := m.putAndDelete("/p/lost")
		m.send(http.StatusCreated, "PUT", "/pinned/k?ttl=never", "good")
		m.send(http.StatusNoContent, "DELETE", "/pinned/k", "")
		restart(binary, keepRule)
		m.wantIncomplete("p/lost", lost)
		m.run(nil, 1, "may have been permanent", "restore", "pinned/k")
	})
}

// startKeeping starts a lone node of a release. restart gives it another binary, and further flags.
func startKeeping(t *testing.T, released string) (n testNode, restart func(binary string, further ...string)) {
	n = newTestNode(t, t.TempDir(), "-expire=pinned/=7d", "-keep=pinned/=1h")
	n.Binary = released
	n.start()
	flags := n.Flags
	return n, func(binary string, further ...string) {
		poll.UntilTrue(t, formTimeout, "the node has registered its release", func() bool {
			return n.Binary != released || datadir.Peek[cluster.View](n.DataPath, datadir.ViewFile).Members[0].Start == datadir.PeekIdentity(n.DataPath).Start
		})
		n.stop()
		n.Binary, n.Flags = binary, append(further, flags...)
		n.start()
	}
}
