package acceptance

import (
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// TestSystemNodesAreKilledWhilePartitionsMove adds a fourth node and removes it again, under load. Meanwhile it kills
// and restarts every node except the first, which the clients use. No request may fail, and no key may be lost.
func TestSystemNodesAreKilledWhilePartitionsMove(t *testing.T) {
	adminFlag := rig.AdminFlag(t, 4)
	c := newTestCluster(t, 4, "-partitions=64", adminFlag)
	for i, d := range c.Nodes {
		d.Flags = append(d.Flags, "-initialCluster="+strings.Join([]string{c.initialClusterEntry(0), c.initialClusterEntry(1), c.initialClusterEntry(2)}, ","))
		if i == 3 {
			d.Flags = append(d.Flags, "-add", "-initialCluster="+c.initialClusterEntry(0)+","+c.initialClusterEntry(3))
		} else {
			c.launch(i)
		}
	}
	for i := range 3 {
		if err := c.Nodes[i].AwaitReady(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	client := c.client(0, 1)
	for i := range drainKeys {
		if _, err := client.Put(t.Context(), fmt.Sprint("cold/", i), fmt.Sprint("value ", i)); err != nil {
			t.Fatal(err)
		}
	}
	load := c.traffic(t, func(i int) bool { return i == 0 })
	kills := 0
	// kill kills and restarts the victims in turn. Before each kill, it waits until all nodes are up and partitions are
	// moving. It returns early once the moves are done and the fourth node holds wantPartitions partitions.
	kill := func(wantPartitions int, victims ...int) {
		t.Helper()
		for _, i := range victims {
			done := false
			poll.Until(t, drainTimeout, func() error {
				var s apitypes.Status
				if err := c.getJSON(t.Context(), 0, "_cluster_status", &s); err != nil {
					return err
				}
				held := 0
				for _, m := range s.Members {
					if m.Name == harness.NodeName(3) {
						held = m.Partitions
					}
				}
				if done = s.Rebalance.Left == 0 && held == wantPartitions; done {
					return nil
				}
				if s.Rebalance.Left == 0 {
					return errors.New("no partitions are moving")
				}
				for i := range c.Nodes {
					if err := c.checkSeesAllNodes(t, i); err != nil {
						return err
					}
				}
				return nil
			})
			if done {
				return
			}
			kills++
			c.Nodes[i].Kill()
			if err := c.Nodes[i].Start(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := c.Nodes[3].Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	kill(48, 1, 3, 2)
	c.awaitRebalanced(t, 3, func(m apitypes.Member) bool { return m.Partitions == 48 })
	if out, err := exec.CommandContext(t.Context(), binary, "remove", harness.NodeName(3), adminFlag, c.portFlag()).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	kill(0, 2, 3, 1)
	if code, err := c.Nodes[3].Wait(t.Context()); err != nil || code != 3 {
		t.Errorf("the removed node exited with code %d, %v; want 3", code, err)
	}
	requests := load.stop()
	t.Logf("clients sent %d requests; nodes were killed %d times", len(requests), kills)
	if kills < 3 {
		t.Error("too few kills happened while partitions were moving; want at least 3")
	}
	for _, r := range requests {
		if r.err != nil {
			t.Errorf("%v", r.err)
		}
	}
	for i := range 3 {
		for k := range drainKeys {
			if got, err := c.client(i, 1).Do(t.Context(), http.MethodGet, fmt.Sprint("cold/", k), nil); err != nil || string(got.Body) != fmt.Sprint("value ", k) {
				t.Fatalf("cold/%d at %s: %q, %v", k, harness.NodeName(i), got.Body, err)
			}
		}
	}
}

// checkSeesAllNodes returns an error unless the i-th node is connected with all others.
func (c testCluster) checkSeesAllNodes(t *testing.T, i int) error {
	var s apitypes.Status
	if err := c.getJSON(t.Context(), i, "_cluster_status", &s); err != nil {
		return err
	}
	up := 0
	for _, m := range s.Members {
		if m.Ready {
			up++
		}
	}
	if up < len(c.Nodes) {
		return fmt.Errorf("%s sees %d of %d nodes", harness.NodeName(i), up, len(c.Nodes))
	}
	return nil
}
