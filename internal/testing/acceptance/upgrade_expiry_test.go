//go:build system

package acceptance

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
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
			eventually(t, mixedTimeout, func() error {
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
		eventually(t, mixedTimeout, func() error { return checkList(t, c.Nodes[0], "", "kept") })
		requireStatus(t, http.StatusNotFound)(sendTo(t, c.Nodes[2], "GET", "/ends", ""))
		requireStatus(t, http.StatusOK)(sendTo(t, c.Nodes[2], "GET", "/kept", ""))
	})
}
