package acceptance

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

const (
	ringChanges = 20
	ringKey     = "/estorajed/agreed/ring" // in etcd
	intentKey   = "/estorajed/agreed/wishes"
)

// TestTimedRingChangesFailNoRequest changes the ring table repeatedly under load. Each change reorders the holders of
// some partitions. The test then prevents one node from saving the table to disk. That node must leave requests to the
// others, and take part again once it can save the table.
func TestTimedRingChangesFailNoRequest(t *testing.T) {
	c := startTestCluster(t, 3)
	etcd := c.etcdClient(t)
	if _, err := etcd.Put(t.Context(), intentKey, `{"hold":"paused"}`); err != nil { // pause rebalancing, which would undo the test's changes
		t.Fatal(err)
	}
	load := c.traffic(t, func(int) bool { return true })
	began := time.Now()
	for range ringChanges {
		epoch := c.changeRing(t, etcd)
		poll.Until(t, outageTimeout, func() error { return c.checkEpoch(epoch, 0, 1, 2) })
	}
	baselineRate := load.rate(began)

	tempFile := filepath.Join(c.Nodes[2].DataPath, "cluster.new")
	var readyText string
	poll.Until(t, outageTimeout, func() error {
		err := notReady(c.node(2), &readyText)()
		if err != nil {
			blockFile(t, tempFile) // repeated, because a save in progress may rename the directory that blockFile creates
			c.changeRing(t, etcd)
		}
		return err
	})
	faultAt := time.Now()
	for range ringChanges {
		epoch := c.changeRing(t, etcd)
		poll.Until(t, outageTimeout, func() error { return c.checkEpoch(epoch, 0, 1) })
		poll.Until(t, outageTimeout, notReady(c.node(2), &readyText))
	}
	if !strings.Contains(readyText, "ring table") || !strings.Contains(readyText, "cannot be written") {
		t.Errorf("/_ready of the node that cannot save its ring table says %q, want it to name that problem", readyText)
	}
	degradedRate := load.rate(faultAt)
	if err := os.RemoveAll(tempFile); err != nil {
		t.Fatal(err)
	}
	rig.Within(t, outageTimeout, c.Nodes[2].AwaitReady)
	epoch := c.changeRing(t, etcd)
	poll.Until(t, outageTimeout, func() error { return c.checkEpoch(epoch, 0, 1, 2) })

	requests := load.stop()
	t.Logf("%d requests, %.0f/s while all nodes could save the ring table, %.0f/s while one could not", len(requests), baselineRate, degradedRate)
	for _, r := range requests {
		if r.err != nil {
			t.Errorf("%v", r.err)
		}
	}
	if degradedRate < baselineRate/4 {
		t.Errorf("one node that cannot write its ring table slows the others down: %.0f requests per second, down from %.0f", degradedRate, baselineRate)
	}
}

// blockFile replaces a file with a directory, so that the file cannot be written.
func blockFile(t *testing.T, file string) {
	t.Helper()
	if info, err := os.Stat(file); err == nil && info.IsDir() {
		return
	}
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(filepath.Join(file, "in the way"), 0o700); err != nil {
		t.Fatal(err)
	}
}

// rate returns the requests per second since the given time. It counts only requests that started after that time.
func (tr *traffic) rate(since time.Time) float64 {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	n := 0
	for _, r := range tr.requests {
		if r.began.After(since) {
			n++
		}
	}
	return float64(n) / time.Since(since).Seconds()
}

// etcdClient connects to the etcd of the first node.
func (c testCluster) etcdClient(t *testing.T) *clientv3.Client {
	t.Helper()
	d := c.Nodes[0]
	etcd, err := clientv3.New(clientv3.Config{Endpoints: []string{net.JoinHostPort(d.Host, strconv.Itoa(d.Ports.EtcdClient))}, DialTimeout: outageTimeout})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { etcd.Close() })
	return etcd
}

// changeRing rotates the preference order of every eighth partition, and returns the new epoch.
func (c testCluster) changeRing(t *testing.T, etcd *clientv3.Client) uint64 {
	t.Helper()
	current := c.ringTable(t, etcd)
	next := &ring.Table{Epoch: current.Epoch + 1, Sets: slices.Clone(current.Sets)}
	for p := int(next.Epoch % 8); p < len(next.Sets); p += 8 {
		holders := next.Sets[p].Current
		next.Sets[p] = ring.Set{Epoch: next.Epoch, Current: append(slices.Clone(holders[1:]), holders[0])}
	}
	publishTable(t, etcd, next)
	return next.Epoch
}

// ringTable returns the ring table in etcd.
func (c testCluster) ringTable(t *testing.T, etcd *clientv3.Client) *ring.Table {
	t.Helper()
	got, err := etcd.Get(t.Context(), ringKey)
	if err != nil || len(got.Kvs) != 1 {
		t.Fatalf("the ring table in etcd: %v, %v", got, err)
	}
	current, err := ring.Decode(got.Kvs[0].Value)
	if err != nil {
		t.Fatal(err)
	}
	return current
}

func publishTable(t *testing.T, etcd *clientv3.Client, next *ring.Table) {
	t.Helper()
	text, err := next.Encode()
	if err == nil {
		_, err = etcd.Put(t.Context(), ringKey, string(text))
	}
	if err != nil {
		t.Fatal(err)
	}
}

// checkEpoch returns nil if all given nodes use the ring table with the given epoch.
func (c testCluster) checkEpoch(epoch uint64, nodes ...int) error {
	for _, i := range nodes {
		s, err := c.status(c.t.Context(), i)
		if err != nil {
			return err
		}
		if s.Epoch != epoch {
			return fmt.Errorf("%s uses epoch %d, want %d", harness.NodeName(i), s.Epoch, epoch)
		}
	}
	return nil
}
