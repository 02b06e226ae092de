package acceptance

import (
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

const (
	drainKeys    = 400
	drainTimeout = 2 * time.Minute
)

// testDrainUnderLoad drains and undrains a node while clients read and write. It then stops another node, which hands
// off its partitions first (-drain-on-stop). No request may fail, no key may be lost, and the drained node must end up
// empty.
func testDrainUnderLoad(t *testing.T) {
	t.Parallel()
	adminFlag := rig.AdminFlag(t, 4)
	c := startTestCluster(t, 4, "-partitions=32", "-drain-on-stop", adminFlag)
	const stopped, drained = 2, 3
	client := c.client(0, 1)
	c.putColdKeys(t)
	command := func(args ...string) {
		t.Helper()
		out, err := exec.CommandContext(t.Context(), binary, append(args, adminFlag, c.portFlag())...).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %v: %s", args, err, out)
		}
	}
	load := c.traffic(t, func(i int) bool { return i != stopped })

	command("drain", harness.NodeName(drained))
	c.awaitRebalanced(t, drained, func(m apitypes.Member) bool { return m.Drained && m.Partitions == 0 })
	poll.Until(t, drainTimeout, func() error {
		if held := c.storedKeys(t, drained); held != 0 {
			return fmt.Errorf("the drained node has %d keys, want 0", held)
		}
		return nil
	})
	command("undrain", harness.NodeName(drained))
	c.awaitRebalanced(t, drained, func(m apitypes.Member) bool { return !m.Drained && m.Partitions == 24 })

	if err := c.Nodes[stopped].Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.awaitRebalanced(t, stopped, func(m apitypes.Member) bool { return m.State == "down" && m.Partitions == 0 })
	if err := c.Nodes[stopped].Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.awaitRebalanced(t, stopped, func(m apitypes.Member) bool { return m.Ready && !m.Drained && m.Partitions == 24 })

	requests := load.stop()
	t.Logf("clients sent %d requests", len(requests))
	for _, r := range requests {
		if r.err != nil {
			t.Errorf("%v", r.err)
		}
	}
	for i := range c.Nodes {
		c.requireColdKeys(t, i)
	}
	for k := range outageKeys {
		if _, err := client.Do(t.Context(), http.MethodDelete, fmt.Sprint("load/", k), nil); err != nil {
			t.Fatal(err)
		}
	}
	poll.Until(t, drainTimeout, func() error {
		held := 0
		for i := range c.Nodes {
			held += c.storedKeys(t, i)
		}
		if held != 3*drainKeys {
			return fmt.Errorf("the nodes hold %d copies of %d keys, want three of each", held, drainKeys)
		}
		return nil
	})
}

// awaitRebalanced waits until no partitions are moving and the i-th node's status satisfies cond. It queries the first
// node.
func (c testCluster) awaitRebalanced(t *testing.T, i int, cond func(m apitypes.Member) bool) {
	t.Helper()
	poll.Until(t, drainTimeout, func() error {
		var s apitypes.Status
		if err := c.getJSON(t.Context(), 0, "_cluster_status", &s); err != nil {
			return err
		}
		for _, m := range s.Members {
			if m.Name == harness.NodeName(i) && cond(m) && s.Rebalance.Left == 0 {
				return nil
			}
		}
		return fmt.Errorf("%+v, %+v\n%s", s.Rebalance, s.Members, strings.Join(s.Moves, "\n"))
	})
}

// storedKeys returns how many keys the i-th node has on its disk.
func (c testCluster) storedKeys(t *testing.T, i int) int {
	t.Helper()
	var s apitypes.Status
	if err := c.getJSON(t.Context(), i, "_cluster_status", &s); err != nil {
		t.Fatal(err)
	}
	for _, m := range s.Members {
		if m.Storage != nil {
			return int(m.Storage.Keys)
		}
	}
	return 0
}
