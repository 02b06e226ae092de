package acceptance

import (
	"context"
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
)

// To test with a million keys:
//
//	go test ./internal/testing/acceptance -run TestReplicaCatchesUpAfterRestart -timeout 1h \
//		-args -repair-keys=1000000 -repair-writes=10000
var (
	repairKeys   = flag.Int("repair-keys", 20_000, "number of keys written before a node goes down")
	repairWrites = flag.Int("repair-writes", 2_000, "number of writes that the node misses while it is down")
)

const (
	repairConns   = 32
	missedBytes   = 1 << 10         // bytes of each value that the node misses
	repairWithin  = 2 * time.Minute // time allowed for the copies to become equal again
	settlesWithin = 2 * time.Minute // time allowed for all nodes to compare their copies and find them equal
	movedAtMost   = 2               // limit on repair traffic, as a multiple of the bytes that the node missed
)

// copies holds the repair section of /_cluster_status.
type copies struct {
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

func (c testCluster) copies(i int) (s copies, err error) {
	err = c.ask(context.Background(), i, "_cluster_status", &s)
	return s, err
}

// equal returns nil once all nodes show the same digest of their copies.
func (c testCluster) equal() error {
	var all []string
	for i := range c.Nodes {
		s, err := c.copies(i)
		if err != nil {
			return err
		}
		all = append(all, s.Repair.Digest)
		if all[i] != all[0] {
			return fmt.Errorf("the digests differ: %q, with %+v", all, s.Repair)
		}
	}
	return nil
}

// agreed returns nil once each node has compared its copies with every other node and found them equal. Only
// comparisons made since both nodes came up count.
func (c testCluster) agreed() error {
	for i := range c.Nodes {
		s, err := c.copies(i)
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

// sum adds up a metric over all running nodes.
func (c testCluster) sum(name string, labels ...string) (sum float64) {
	for i, d := range c.Nodes {
		if d.Running() {
			sum += c.node(i).scrape().value(c.t, name, labels...)
		}
	}
	return sum
}

// write performs n writes, numbered 0 to n-1, using concurrent clients spread over the running nodes.
func (c testCluster) write(n int, do func(at harness.Client, i int) (harness.Answer, error)) {
	c.t.Helper()
	var clients []harness.Client
	for i, d := range c.Nodes {
		if d.Running() {
			clients = append(clients, c.client(i, repairConns))
		}
	}
	var next atomic.Int64
	var all errgroup.Group
	for worker := range repairConns {
		all.Go(func() error {
			for {
				i := int(next.Add(1)) - 1
				if i >= n {
					return nil
				}
				got, err := do(clients[worker%len(clients)], i)
				if err != nil || got.Status >= http.StatusMultipleChoices {
					return fmt.Errorf("write %d: %s, %w", i, got, err)
				}
			}
		})
	}
	if err := all.Wait(); err != nil {
		c.t.Fatal(err)
	}
}

// A node is down while clients write. After its restart it soon gets exactly the missing records, because the
// other nodes keep hints about them.
func TestReplicaCatchesUpAfterRestart(t *testing.T) { catchesUp(t, false) }

// The other nodes lose their hints if they restart, too. A comparison of digests must then find the missing records.
func TestReplicaCatchesUpAfterRestartWithoutHints(t *testing.T) { catchesUp(t, true) }

func catchesUp(t *testing.T, forgotten bool) {
	t.Parallel()
	c := startTestCluster(t, 3)
	c.write(*repairKeys, func(at harness.Client, i int) (harness.Answer, error) {
		return at.Put(t.Context(), fmt.Sprint("before/", i), "small")
	})
	eventually(t, repairWithin, c.equal)
	idle := c.idleBytes()
	c.Nodes[2].Kill()
	var missed atomic.Int64
	c.write(*repairWrites, func(at harness.Client, i int) (harness.Answer, error) {
		switch i % 5 {
		case 0:
			return at.Delete(t.Context(), fmt.Sprint("before/", i))
		case 1, 2:
			missed.Add(missedBytes)
			return at.Put(t.Context(), fmt.Sprint("before/", i), noise())
		default:
			missed.Add(missedBytes)
			return at.Put(t.Context(), fmt.Sprint("new/", i), noise())
		}
	})
	if forgotten {
		for i := range 2 {
			c.Nodes[i].Kill()
			c.node(i).start()
		}
	}
	sent := c.sum("estorajed_peer_bytes_total", "direction", "out")
	began := time.Now()
	c.node(2).start()
	serves := time.Now()
	eventually(t, repairWithin, c.equal)
	moved := c.sum("estorajed_peer_bytes_total", "direction", "out") - sent - idle*time.Since(began).Seconds()
	t.Logf("%d keys, %d writes missed: the node served after %v, the copies were equal after %v; heartbeats aside, %.0f bytes were transferred for %d bytes of missed values (ratio %.2f)",
		*repairKeys, *repairWrites, serves.Sub(began).Round(time.Millisecond), time.Since(began).Round(time.Millisecond), moved, missed.Load(), moved/float64(missed.Load()))
	if moved > movedAtMost*float64(missed.Load()) {
		t.Errorf("%.0f bytes were transferred for %d missed bytes, want a ratio of at most %d", moved, missed.Load(), movedAtMost)
	}
	for i := 0; i < *repairWrites; i += max(*repairWrites/20, 1) {
		if err := c.ownCopy(2, i); err != nil {
			t.Error(err)
		}
	}
	c.staysQuiet()
}

// idleBytes returns how many bytes the idle nodes send each other in a second, mostly as heartbeats.
func (c testCluster) idleBytes() float64 {
	sent, began := c.sum("estorajed_peer_bytes_total", "direction", "out"), time.Now()
	<-time.After(2 * time.Second) // deliberate sleep: this is the measurement interval
	return (c.sum("estorajed_peer_bytes_total", "direction", "out") - sent) / time.Since(began).Seconds()
}

// noise returns a value that cannot be compressed.
func noise() string {
	b := make([]byte, missedBytes)
	for i := range b {
		b[i] = byte(rand.Uint32())
	}
	return string(b)
}

// ownCopy checks that a node's local copy reflects the i-th write that it missed in catchesUp.
func (c testCluster) ownCopy(at, i int) error {
	name, status := fmt.Sprint("before/", i), http.StatusOK
	switch i % 5 {
	case 0:
		status = http.StatusNotFound
	case 3, 4:
		name = fmt.Sprint("new/", i)
	}
	got, err := c.client(at, 1).GetEventual(c.t.Context(), name)
	if err != nil || got.Status != status || status == http.StatusOK && len(got.Body) != missedBytes {
		return fmt.Errorf("%s has the wrong local copy of %s: %s, %w", harness.NodeName(at), name, got, err)
	}
	return nil
}

// staysQuiet waits until all nodes have compared their copies. It checks that the comparison exchanges only digests.
func (c testCluster) staysQuiet() {
	c.t.Helper()
	traffic := func() string {
		var b strings.Builder
		for _, m := range []string{"repair_listed_entries_total", "repair_keys_total", "repair_value_bytes_total"} {
			fmt.Fprintf(&b, "%s %.0f, ", m, c.sum("estorajed_"+m))
		}
		fmt.Fprintf(&b, "lists %.0f", c.sum("estorajed_peer_messages_total", "kind", "list"))
		return b.String()
	}
	before, tombstones := traffic(), c.sum("estorajed_store_tombstones")
	eventually(c.t, settlesWithin, func() error { return errors.Join(c.equal(), c.agreed()) })
	after := traffic()
	if c.sum("estorajed_store_tombstones") != tombstones {
		c.t.Log("skipping the traffic check: the run was so slow that tombstones are already being purged, which makes copies differ briefly")
		return
	}
	if after != before {
		c.t.Errorf("identical copies caused repair traffic: the counters are %s, want them unchanged at %s", after, before)
	}
}

// mendedWithin is how long a copy may stay damaged after the damage was found.
const mendedWithin = 30 * time.Second

func TestDamagedCopyIsRepairedFromTheOthers(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t, 3)
	at := c.client(2, 1)
	long := strings.Repeat("a long value ", 100_000)
	values := map[string]string{"short": "the value as it was written", "long": long}
	for name, value := range values {
		mustAnswer(t, http.StatusCreated)(at.Put(t.Context(), name, value))
	}
	c.node(2).stop()
	for name := range values {
		damageValue(t, c.Nodes[2].DataPath, "k-"+name)
	}
	c.node(2).start()
	for name, value := range values {
		if got := mustAnswer(t, http.StatusOK)(at.Get(t.Context(), name)); string(got.Body) != value {
			t.Errorf("%s reads %.30q while a copy is damaged, want the original value", name, got.Body)
		}
		eventually(t, mendedWithin, func() error {
			got, err := at.GetEventual(t.Context(), name) // reads this node's own copy, if that is readable
			if err != nil || got.Status != http.StatusOK || string(got.Body) != value {
				return fmt.Errorf("%s is %w %s %.30q", name, err, got, got.Body)
			}
			if n := c.node(2).scrape().value(t, "estorajed_store_damaged_files"); n > 0 {
				return fmt.Errorf("%.0f copies are damaged", n)
			}
			return nil
		})
	}
	eventually(t, mendedWithin, func() error {
		if n := c.node(2).scrape().value(t, "estorajed_repair_keys_total", "cause", "damage", "result", "mended"); n != float64(len(values)) {
			return fmt.Errorf("%.0f copies were repaired, want %d", n, len(values))
		}
		return nil
	})
	eventually(t, mendedWithin, c.equal)
}
