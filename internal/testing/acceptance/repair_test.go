package acceptance

import (
	"context"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// To test with a million keys:
//
//	go test ./internal/testing/acceptance -run TestSystemReplicaCatchesUpAfterRestart -timeout 1h \
//		-args -repair-keys=1000000 -repair-writes=10000
var (
	repairKeys   = flag.Int("repair-keys", 20_000, "number of keys written before a node goes down")
	repairWrites = flag.Int("repair-writes", 2_000, "number of writes that the node misses while it is down")
)

const (
	repairConns           = 32
	missedValueSize       = 1 << 10              // bytes of each value that the node misses
	maxRoundInterval      = 90 * time.Second     // between two comparisons of copies, with the most jitter
	repairTimeout         = 2 * maxRoundInterval // time allowed for the copies to become equal again
	compareTimeout        = 2 * maxRoundInterval // time allowed for all nodes to compare their copies and find them equal
	maxRepairTrafficRatio = 2                    // limit on repair traffic, as a multiple of the bytes that the node missed
)

// repairStatus holds the repair section of /_cluster_status.
type repairStatus struct {
	Repair struct {
		Digest     string
		CatchingUp bool `json:"catching_up"`
		Peers      []struct {
			Name          string
			OwedKeys      int     `json:"owed_keys"`
			Differing     int     `json:"differing_partitions"`
			AgreedSeconds float64 `json:"agreed_seconds"`
		}
	}
}

func (c testCluster) repairStatus(i int) (s repairStatus, err error) {
	err = c.getJSON(context.Background(), i, "_cluster_status", &s)
	return s, err
}

// checkDigestsEqual returns nil once all nodes show the same digest of their copies.
func (c testCluster) checkDigestsEqual() error {
	var digests []string
	for i := range c.Nodes {
		s, err := c.repairStatus(i)
		if err != nil {
			return err
		}
		digests = append(digests, s.Repair.Digest)
		if digests[i] != digests[0] {
			return fmt.Errorf("the digests differ: %q, with %+v", digests, s.Repair)
		}
	}
	return nil
}

// checkPeersAgree returns nil once each node has compared its copies with every other node and found them equal. Only
// comparisons made since both nodes came up count.
func (c testCluster) checkPeersAgree() error {
	for i := range c.Nodes {
		s, err := c.repairStatus(i)
		if err != nil {
			return err
		}
		for _, p := range s.Repair.Peers {
			if p.AgreedSeconds == 0 || p.OwedKeys > 0 {
				return fmt.Errorf("%s has not found its copies equal to those of %s: %+v", harness.NodeName(i), p.Name, s.Repair)
			}
		}
	}
	return nil
}

// sumMetric adds up a metric over all running nodes.
func (c testCluster) sumMetric(name string, labels ...string) (sum float64) {
	for i, d := range c.Nodes {
		if d.Running() {
			sum += c.node(i).scrape().value(c.t, name, labels...)
		}
	}
	return sum
}

// writeConcurrently performs n writes, numbered 0 to n-1, using concurrent clients spread over the running nodes.
func (c testCluster) writeConcurrently(n int, fn func(client harness.Client, i int) (harness.Response, error)) {
	c.t.Helper()
	var clients []harness.Client
	for i, d := range c.Nodes {
		if d.Running() {
			clients = append(clients, c.client(i, repairConns))
		}
	}
	var next atomic.Int64
	var group errgroup.Group
	for worker := range repairConns {
		group.Go(func() error {
			for {
				i := int(next.Add(1)) - 1
				if i >= n {
					return nil
				}
				got, err := fn(clients[worker%len(clients)], i)
				if err != nil || got.Status >= http.StatusMultipleChoices {
					return fmt.Errorf("write %d: %s, %w", i, got, err)
				}
			}
		})
	}
	if err := group.Wait(); err != nil {
		c.t.Fatal(err)
	}
}

// A node is down while clients write. After its restart it soon gets exactly the missing records, because the
// other nodes keep hints about them.
func TestSystemReplicaCatchesUpAfterRestart(t *testing.T) { testCatchUp(t, false) }

// The other nodes lose their hints if they restart, too. A comparison of digests must then find the missing records.
func TestSystemReplicaCatchesUpAfterRestartWithoutHints(t *testing.T) { testCatchUp(t, true) }

func testCatchUp(t *testing.T, dropHints bool) {
	t.Parallel()
	c := startTestCluster(t, 3)
	c.writeConcurrently(*repairKeys, func(client harness.Client, i int) (harness.Response, error) {
		return client.Put(t.Context(), fmt.Sprint("before/", i), "small")
	})
	poll.Until(t, repairTimeout, c.checkDigestsEqual)
	idleRate := c.idleBytesPerSecond()
	c.Nodes[2].Kill()
	var missed atomic.Int64
	c.writeConcurrently(*repairWrites, func(client harness.Client, i int) (harness.Response, error) {
		switch i % 5 {
		case 0:
			return client.Delete(t.Context(), fmt.Sprint("before/", i))
		case 1, 2:
			missed.Add(missedValueSize)
			return client.Put(t.Context(), fmt.Sprint("before/", i), randomValue(i))
		default:
			missed.Add(missedValueSize)
			return client.Put(t.Context(), fmt.Sprint("new/", i), randomValue(i))
		}
	})
	if dropHints {
		for i := range 2 {
			c.Nodes[i].Kill()
			c.node(i).start()
		}
	}
	sent := c.sumMetric("estorajed_peer_bytes_total", "direction", "out")
	began := time.Now()
	c.node(2).start()
	readyAt := time.Now()
	poll.Until(t, repairTimeout, c.checkDigestsEqual)
	transferred := c.sumMetric("estorajed_peer_bytes_total", "direction", "out") - sent - idleRate*time.Since(began).Seconds()
	t.Logf("%d keys, %d writes missed: the node served after %v, the copies were equal after %v; heartbeats aside, %.0f bytes were transferred for %d bytes of missed values (ratio %.2f)",
		*repairKeys, *repairWrites, readyAt.Sub(began).Round(time.Millisecond), time.Since(began).Round(time.Millisecond), transferred, missed.Load(), transferred/float64(missed.Load()))
	if transferred > maxRepairTrafficRatio*float64(missed.Load()) {
		t.Errorf("%.0f bytes were transferred for %d missed bytes, want a ratio of at most %d", transferred, missed.Load(), maxRepairTrafficRatio)
	}
	for i := 0; i < *repairWrites; i += max(*repairWrites/20, 1) {
		if err := c.checkLocalCopy(2, i); err != nil {
			t.Error(err)
		}
	}
	c.checkNoRepairTraffic()
}

// idleBytesPerSecond returns how many bytes the idle nodes send each other in a second, mostly as heartbeats.
func (c testCluster) idleBytesPerSecond() float64 {
	sent, began := c.sumMetric("estorajed_peer_bytes_total", "direction", "out"), time.Now()
	<-time.After(2 * time.Second) // deliberate sleep: this is the measurement interval
	return (c.sumMetric("estorajed_peer_bytes_total", "direction", "out") - sent) / time.Since(began).Seconds()
}

// randomValue returns the i-th value that cannot be compressed.
func randomValue(i int) string {
	b := make([]byte, missedValueSize)
	_, _ = rand.NewChaCha8(sha256.Sum256(fmt.Append(nil, i))).Read(b)
	return string(b)
}

// checkLocalCopy checks that a node's local copy reflects the i-th write that it missed in testCatchUp.
func (c testCluster) checkLocalCopy(node, i int) error {
	name, status := fmt.Sprint("before/", i), http.StatusOK
	switch i % 5 {
	case 0:
		status = http.StatusNotFound
	case 3, 4:
		name = fmt.Sprint("new/", i)
	}
	got, err := c.client(node, 1).GetEventual(c.t.Context(), name)
	if err != nil || got.Status != status || status == http.StatusOK && len(got.Body) != missedValueSize {
		return fmt.Errorf("%s has the wrong local copy of %s: %s, %w", harness.NodeName(node), name, got, err)
	}
	return nil
}

// checkNoRepairTraffic waits until all nodes have compared their copies. It checks that the comparison exchanges only
// digests.
func (c testCluster) checkNoRepairTraffic() {
	c.t.Helper()
	traffic := func() string {
		var b strings.Builder
		for _, m := range []string{"repair_listed_entries_total", "repair_keys_total", "repair_value_bytes_total"} {
			fmt.Fprintf(&b, "%s %.0f, ", m, c.sumMetric("estorajed_"+m))
		}
		fmt.Fprintf(&b, "lists %.0f", c.sumMetric("estorajed_peer_messages_total", "kind", "list"))
		return b.String()
	}
	before, tombstones := traffic(), c.sumMetric("estorajed_store_tombstones")
	poll.Until(c.t, compareTimeout, func() error { return errors.Join(c.checkDigestsEqual(), c.checkPeersAgree()) })
	after := traffic()
	if c.sumMetric("estorajed_store_tombstones") != tombstones {
		c.t.Log("skipping the traffic check: the run was so slow that tombstones are already being purged, which makes copies differ briefly")
		return
	}
	if after != before {
		c.t.Errorf("identical copies caused repair traffic: the counters are %s, want them unchanged at %s", after, before)
	}
}

// damageRepairTimeout is how long a copy may stay damaged after the damage was found.
const damageRepairTimeout = 30 * time.Second

func TestDamagedCopyIsRepairedFromTheOthers(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t, 3)
	client := c.client(2, 1)
	long := strings.Repeat("a long value ", 100_000)
	values := map[string]string{"short": "the value as it was written", "long": long}
	for name, value := range values {
		requireStatus(t, http.StatusCreated)(client.Put(t.Context(), name, value))
	}
	c.node(2).stop()
	for name := range values {
		damageValue(t, c.Nodes[2].DataPath, "k-"+name)
	}
	c.node(2).start()
	for name, value := range values {
		if got := requireStatus(t, http.StatusOK)(client.Get(t.Context(), name)); string(got.Body) != value {
			t.Errorf("%s reads %.30q while a copy is damaged, want the original value", name, got.Body)
		}
		poll.Until(t, damageRepairTimeout, func() error {
			got, err := client.GetEventual(t.Context(), name) // reads this node's own copy, if that is readable
			if err != nil || got.Status != http.StatusOK || string(got.Body) != value {
				return fmt.Errorf("%s is %w %s %.30q", name, err, got, got.Body)
			}
			if n := c.node(2).scrape().value(t, "estorajed_store_damaged_files"); n > 0 {
				return fmt.Errorf("%.0f copies are damaged", n)
			}
			return nil
		})
	}
	poll.Until(t, damageRepairTimeout, func() error {
		if n := c.node(2).scrape().value(t, "estorajed_repair_keys_total", "cause", "damage", "result", "mended"); n != float64(len(values)) {
			return fmt.Errorf("%.0f copies were repaired, want %d", n, len(values))
		}
		return nil
	})
	poll.Until(t, repairTimeout, c.checkDigestsEqual)
}
