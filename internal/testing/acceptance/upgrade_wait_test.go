//go:build system

package acceptance

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

func TestOldUpgradeWaitsOrNamesTheOldNodes(t *testing.T) {
	t.Parallel()
	forEachReleaseWithoutLists(t, func(t *testing.T, released string) {
		c := newTestCluster(t, 3)
		c.Nodes[2].Binary = released
		c.start(nil)
		client := c.client(0, 1)
		awaitPoll := func(status int, text string) {
			t.Helper()
			poll.Until(t, mixedTimeout, func() error {
				if got, err := client.Wait(t.Context(), "none", "", time.Millisecond); got.Status != status || !strings.Contains(string(got.Body), text) {
					return fmt.Errorf("a poll got %v, %v; want %d %s", got, err, status, text)
				}
				return nil
			})
		}
		awaitPoll(http.StatusNotImplemented, "upgrade node_3")
		requireStatus(t, http.StatusNotImplemented)(readWhole(http.Get(c.Nodes[0].URL("_watch"))))
		requireStatus(t, http.StatusNotFound)(readWhole(http.Get(c.Nodes[0].URL("none?wait=x"))))

		(&upgradeCluster{testCluster: c}).restartWith(2, binary)
		awaitPoll(http.StatusNotFound, "")
		if err := changeWaitedKeys(t.Context(), client, 0, startWaiters(t, c.Nodes[0], c.Nodes[2])); err != nil {
			t.Error(err)
		}
	})
}
