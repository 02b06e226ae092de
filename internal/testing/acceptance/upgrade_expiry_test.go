//go:build system

package acceptance

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

// TestUpgradeRefusesTTLUntilAllNodesHaveIt also checks that an old node carries a deadline, and accepts its expiry.
func TestUpgradeRefusesTTLUntilAllNodesHaveIt(t *testing.T) {
	t.Parallel()
	forEachReleaseWithoutLists(t, func(t *testing.T, released string) {
		c := newTestCluster(t, 3)
		c.Nodes[2].Binary = released
		c.start(nil)
		u := upgradeCluster{testCluster: c}
		awaitAnswer := func(method, target string, status int, text string) {
			t.Helper()
			poll.Until(t, mixedTimeout, func() error {
				if got, err := sendTo(t, c.Nodes[0], method, target, ""); err != nil || got.Status != status || !strings.Contains(string(got.Body), text) {
					return fmt.Errorf("%s %s: %v, %v; want %d %s", method, target, got, err, status, text)
				}
				return nil
			})
		}
		awaitAnswer("PUT", "/refused?ttl=1h", http.StatusNotImplemented, "upgrade node_3")
		awaitAnswer("PATCH", "/refused?ttl=1h", http.StatusNotImplemented, "upgrade node_3")

		u.restartWith(2, binary)
		awaitAnswer("PUT", "/kept?ttl=1h", http.StatusCreated, "")
		awaitAnswer("PUT", "/ends?ttl=3s", http.StatusCreated, "")

		u.restartWith(2, released)
		awaitAnswer("PATCH", "/kept?ttl=1h", http.StatusNotImplemented, "upgrade node_3")
		poll.Until(t, mixedTimeout, func() error { return checkList(t, c.Nodes[0], "", "kept") })
		requireStatus(t, http.StatusNotFound)(sendTo(t, c.Nodes[2], "GET", "/ends", ""))
		requireStatus(t, http.StatusOK)(sendTo(t, c.Nodes[2], "GET", "/kept", ""))
	})
}

// TestUpgradeKeepsVersionsOnlyWhereNoNodeWouldShowThem also goes back, as the manual says.
func TestUpgradeKeepsVersionsOnlyWhereNoNodeWouldShowThem(t *testing.T) {
	t.Parallel()
	forEachRelease(t, func(t *testing.T, released string) {
		if !hasFlag(t, released, "-expire") || hasFlag(t, released, "-keep") {
			return // only the releases in between list keys and show the hidden ones
		}
		c := newTestCluster(t, 3, "-partitions=16")
		c.Nodes[0].Flags, c.Nodes[2].Binary = append(c.Nodes[0].Flags, "-keep=f/=1h"), released
		c.start(nil)
		u, m := upgradeCluster{testCluster: c}, teamAt(t, c.Nodes[0], "")
		requireParts(t, m.send(http.StatusNotImplemented, "PUT", "/f/a", "1").Body, "upgrade node_3")
		u.restartWith(2, binary)
		poll.Until(t, mixedTimeout, func() error {
			if got, err := sendTo(t, c.Nodes[0], "PUT", "/f/a", "1"); err != nil || got.Status/100 != 2 {
				return fmt.Errorf("the write gets %v, %v", got, err)
			}
			return nil
		})
		m.send(http.StatusOK, "PUT", "/f/a", "2")
		m.run(nil, 0, "destroyed", "destroy", "-all", "-yes")
		u.restartWith(2, released)
		poll.Until(t, mixedTimeout, func() error { return checkList(t, c.Nodes[2], "", "f/a") })
	})
}
