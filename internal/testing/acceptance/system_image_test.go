//go:build system

package acceptance

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

// In the image, node_2 has no partitions, so the check at the start does not ask it. Nor can node_2 call. Only its
// refusal of node_1's own call shows that the image is old.
func TestSystemOldImageStopsWhenItsCallIsRefused(t *testing.T) {
	t.Parallel()
	if !inOwnNetwork(t, 2) {
		return
	}
	c := newMachines(t, 2)
	first, second := c.node(0), c.node(1)
	line := printedJoin.FindString(first.setUp("estorajed init -partitions=16"))
	first.sudo("pause", first.Flags[len(first.Flags)-1]) // the admin port
	second.setUp(line)
	api, start := first.api(first.sudo("token", "writer", "-write=")), "estorajed -config "+first.settingsOf()
	first.stop()
	image := c.copyDataDir(0)
	first.launchCommand(start)
	poll.UntilTrue(t, formTimeout, "a write that the image lacks", func() bool {
		status, _ := ask(t.Context(), api, http.MethodPut, "key", "new")
		return status/100 == 2
	})
	c.awaitProgressSaved(1)
	first.Kill()
	if err := errors.Join(os.RemoveAll(first.DataPath), os.Rename(image, first.DataPath)); err != nil {
		t.Fatal(err)
	}
	mustRun(t, "nft", fmt.Sprintf("add table ip t; add chain ip t in { type filter hook input priority 0; }; "+
		"add rule ip t in ip daddr %s tcp dport %d drop; add rule ip t in tcp dport %d drop", first.Host, first.Ports.Peer, first.Ports.EtcdPeer))

	output := first.launchCommand(start)
	poll.UntilTrue(t, outageTimeout, "the node exits", func() bool {
		if status, _ := ask(t.Context(), api, http.MethodPut, "key", "lost"); status/100 == 2 {
			t.Fatalf("the old image acknowledges a write:\n%s", output())
		}
		return !first.Running()
	})
	if first.awaitExit() != 2 || !strings.Contains(output(), "according to node_2, refused: ") {
		t.Errorf("exit code %d:\n%s", first.State.ExitCode(), output())
	}
}
