//go:build system

package acceptance

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// TestOldUpgradeRefusesTTLUntilAllNodesHaveIt also checks that an old node carries a deadline, and accepts its expiry.
func TestOldUpgradeRefusesTTLUntilAllNodesHaveIt(t *testing.T) {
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

// TestOldUpgradeKeepsVersionsOnlyWhereNoNodeWouldShowThem also goes back, as the manual says.
func TestOldUpgradeKeepsVersionsOnlyWhereNoNodeWouldShowThem(t *testing.T) {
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
		m.run(nil, 0, "destroyed 1 marker", "destroy", "-all", "-markers", "-yes")
		u.restartWith(2, released)
		poll.Until(t, mixedTimeout, func() error { return checkList(t, c.Nodes[2], "", "f/a") })
	})
}

// TestOldUpgradeSaysWhatUndatedVersionsAndOlderNodesLeaveOpen also goes back, as the manual says.
func TestOldUpgradeSaysWhatUndatedVersionsAndOlderNodesLeaveOpen(t *testing.T) {
	t.Parallel()
	forEachRelease(t, func(t *testing.T, released string) {
		if !hasFlag(t, released, "-keep") || hasPolicy(t, released) {
			return // only release 0.4 keeps versions without dates and markers
		}
		c := newTestCluster(t, 3, "-partitions=16", "-keep=f/=1h")
		for i := range c.Nodes {
			c.Nodes[i].Binary = released
		}
		c.start(nil)
		u, m, old := upgradeCluster{testCluster: c}, teamAt(t, c.Nodes[0], ""), teamAt(t, c.Nodes[2], "")
		m.send(http.StatusCreated, "PUT", "/f/a", "good")
		good := m.versions("/_versions/f/a")[0].Written
		first, second := m.send(http.StatusOK, "PUT", "/f/a", "secret").ETag(), m.send(http.StatusOK, "PUT", "/f/a", "secret too").ETag()
		m.send(http.StatusOK, "PUT", "/f/a", "bad")
		u.restartWith(0, binary)
		u.restartWith(1, binary)
		m.run(nil, 1, "f/a: uncertain", "restore", "-prefix=f/", "-at", good, "-yes")
		old.wantValue("/f/a", "good")
		m.run(nil, 0, "a member runs a release before 0.5", "destroy", "f/a", bare(first), "-yes")
		requireVersions := func(n int) {
			t.Helper()
			if got := old.versions("/_versions/f/a"); len(got) != n {
				t.Errorf("the older node lists %+v", got)
			}
		}
		requireVersions(4)
		old.run(nil, 0, "destroyed 0", "destroy", "-prefix=f/none/", "-yes")
		old.send(http.StatusCreated, "PUT", "/f/b", "1")
		old.send(http.StatusOK, "PUT", "/f/b", "2")
		old.run(nil, 0, "destroyed 1 earlier version", "destroy", "-prefix=f/b", "-yes")

		u.restartWith(2, binary)
		poll.Until(t, mixedTimeout, func() error {
			etag := m.send(http.StatusCreated, "PUT", "/f/probe", "").ETag()
			if got := m.send(http.StatusNoContent, "DELETE", "/_versions/f/probe?current=true&etag="+bare(etag), ""); got.Header.Get(apitypes.FinalHeader) == "" {
				return fmt.Errorf("a destroy gets %v", got)
			}
			return nil
		})
		m.run(nil, 0, "destroyed", "destroy", "f/a", bare(second), "-yes")
		m.run(nil, 0, "destroyed 2 markers", "destroy", "-all", "-markers", "-yes")
		u.restartWith(2, released)
		requireVersions(3)
	})
}
