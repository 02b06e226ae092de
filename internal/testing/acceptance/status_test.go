package acceptance

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

const (
	maxNoticeDelay = time.Second // time allowed for all nodes to notice that a node's state has changed
	noticeRetries  = 4           // retries of a slow measurement; busy nodes take longer to declare a peer dead
)

// requireNoticed waits until check returns nil, and fails the test if that took longer than the product promises.
func requireNoticed(t testing.TB, check func() error) {
	t.Helper()
	if took := poll.Until(t, outageTimeout, check); took > maxNoticeDelay {
		t.Errorf("the change was noticed after %v, want at most %v", took, maxNoticeDelay)
	}
}

// checkListed checks whether the i-th node's two discovery endpoints (JSON and plain text) list d as serving. It
// returns nil if both match wantListed.
func (c testCluster) checkListed(i int, d *harness.Daemon, wantListed bool) error {
	addresses, err := c.discoveredAddresses(c.t.Context(), i)
	if err != nil {
		return err
	}
	var list struct{ Nodes []struct{ Address string } }
	if err := c.getJSON(c.t.Context(), i, "_nodes_discovery", &list); err != nil {
		return err
	}
	inJSON := false
	for _, n := range list.Nodes {
		inJSON = inJSON || n.Address == d.Address()
	}
	if inPlain := slices.Contains(addresses, d.Address()); inPlain != wantListed || inJSON != wantListed {
		return fmt.Errorf("%s lists %v as text and %v as JSON; want %s listed: %v", harness.NodeName(i), addresses, list, d.Address(), wantListed)
	}
	return nil
}

// awaitMembers waits until each node lists all nodes as serving.
func (c testCluster) awaitMembers() {
	c.t.Helper()
	for i := range c.Nodes {
		for _, d := range c.Nodes {
			poll.Until(c.t, outageTimeout, func() error { return c.checkListed(i, d, true) })
		}
	}
}

// checkMemberState returns nil if /_cluster_status of the i-th node shows c.Nodes[other] in the given state.
func (c testCluster) checkMemberState(i, other int, state string) error {
	s, err := c.status(c.t.Context(), i)
	if err != nil {
		return err
	}
	for _, m := range s.Members {
		if m.Name == harness.NodeName(other) && m.State == state && m.Ready == (state == "serving") {
			return nil
		}
	}
	return fmt.Errorf("%s says %+v, want %s %s", harness.NodeName(i), s.Members, harness.NodeName(other), state)
}

func TestTimedNodesReportEachOthersState(t *testing.T) {
	c := startTestCluster(t, 3)
	var ids []string
	for i := range 3 {
		s, err := c.status(t.Context(), i)
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, s.Cluster)
		held, primaries := 0, 0
		for _, m := range s.Members {
			held += m.Partitions
			primaries += m.Primary
		}
		if s.Node != harness.NodeName(i) || s.Epoch == 0 || len(s.Members) != 3 || held != 3*1024 || primaries != 1024 {
			t.Errorf("%s reports %+v; want its own name, a non-zero epoch, 3 members, and 3 copies of 1024 partitions", harness.NodeName(i), s)
		}
		for other := range 3 {
			requireNoticed(t, func() error { return c.checkListed(i, c.Nodes[other], true) })
			requireNoticed(t, func() error { return c.checkMemberState(i, other, "serving") })
		}
	}
	if ids[0] == "" || ids[0] != ids[1] || ids[1] != ids[2] {
		t.Errorf("the nodes report the cluster IDs %q, want the same non-empty ID", ids)
	}
	t.Run("key placement", func(t *testing.T) {
		for n := range 20 {
			key := fmt.Sprint("key ", n, "/%2f")
			holders := c.holders(0, key)
			if len(holders) != 3 || !slices.Equal(holders, c.holders(1, key)) || !slices.Equal(holders, c.holders(2, key)) {
				t.Errorf("%q is held by %v, %v or %v, depending on the node asked; want the same three holders", key, holders, c.holders(1, key), c.holders(2, key))
			}
		}
	})
	for _, tc := range []struct {
		name      string
		takeDown  func(int)
		bringBack func(int)
	}{
		{"killed", func(i int) { c.Nodes[i].Kill() }, func(i int) { c.node(i).start() }},
		{"stopped", func(i int) { c.signal(i, syscall.SIGSTOP) }, func(i int) { c.signal(i, syscall.SIGCONT) }},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := testCluster{c.Cluster, t}
			took := c.timeToNotice(2, tc.takeDown, tc.bringBack)
			for range noticeRetries {
				if took > maxNoticeDelay {
					took = min(took, c.timeToNotice(2, tc.takeDown, tc.bringBack))
				}
			}
			if took > maxNoticeDelay {
				t.Errorf("the fastest detection of the outage took %v, want at most %v", took, maxNoticeDelay)
			}
		})
	}
}

// timeToNotice takes a node down and brings it back. It returns how long the other nodes took to report it as down.
func (c testCluster) timeToNotice(missing int, takeDown, bringBack func(int)) time.Duration {
	c.t.Helper()
	downAt := time.Now()
	takeDown(missing)
	for i := range c.Nodes {
		if i != missing {
			poll.Until(c.t, outageTimeout, func() error { return c.checkListed(i, c.Nodes[missing], false) })
			poll.Until(c.t, outageTimeout, func() error { return c.checkMemberState(i, missing, "down") })
		}
	}
	took := time.Since(downAt)
	for i := range c.Nodes {
		for _, path := range []string{"_health", "_ready"} {
			if i == missing {
				continue
			}
			if got, err := c.client(i, 1).Get(c.t.Context(), path); err != nil || got.Status != http.StatusOK {
				c.t.Errorf("/%s of %s: %v, %v", path, harness.NodeName(i), got, err)
			}
		}
	}
	bringBack(missing)
	for i := range c.Nodes {
		poll.Until(c.t, outageTimeout, func() error { return c.checkListed(i, c.Nodes[missing], true) })
		poll.Until(c.t, outageTimeout, func() error { return c.checkMemberState(i, missing, "serving") })
	}
	return took
}

// TestFormingNodeNamesMissingNodes starts two of three nodes. The cluster cannot form yet, and both must name the node
// that they are waiting for.
func TestFormingNodeNamesMissingNodes(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	for i := range 2 {
		if err := c.Nodes[i].Launch(); err != nil {
			t.Fatal(err)
		}
	}
	var readyText string
	for i := range 2 {
		poll.Until(t, formTimeout, func() error { return notReady(c.node(i), &readyText)() })
		poll.Until(t, formTimeout, func() error {
			if err := notReady(c.node(i), &readyText)(); err != nil {
				return err
			}
			if !strings.Contains(readyText, harness.NodeName(2)) {
				return fmt.Errorf("/_ready of %s says %q, want it to name node_3", harness.NodeName(i), readyText)
			}
			return nil
		})
		requireStatus(t, http.StatusOK)(c.client(i, 1).Get(t.Context(), "_health"))
		got := requireStatus(t, http.StatusServiceUnavailable)(c.client(i, 1).Put(t.Context(), "key", "value"))
		if !got.NothingChanged() || got.Header.Get("Retry-After") == "" {
			t.Errorf("write before the cluster has formed: got %s, want Retry-After and a body saying that nothing was done", got)
		}
	}
	if err := c.Nodes[2].Launch(); err != nil {
		t.Fatal(err)
	}
	for i := range 3 {
		rig.Within(t, formTimeout, c.Nodes[i].AwaitReady)
	}
}
