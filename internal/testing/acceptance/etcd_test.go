package acceptance

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// readyProblem returns the problem that the i-th node reports in /_ready, or "" if there is none. The node must be
// serving.
func (c testCluster) readyProblem(i int) (string, error) {
	var ready struct{ Status, Trouble string }
	err := c.getJSON(c.t.Context(), i, "_ready", &ready)
	return ready.Trouble, err
}

// awaitProblem waits until the i-th node's metric has the given value and /_ready reports a problem that contains all
// given fragments. With no fragments, /_ready must report no problem. Either way, /_ready must answer 200.
func (c testCluster) awaitProblem(t *testing.T, i int, metric string, value float64, want ...string) {
	t.Helper()
	poll.Until(t, outageTimeout, func() error {
		problem, err := c.readyProblem(i)
		if err != nil {
			return err
		}
		for _, w := range want {
			if !strings.Contains(problem, w) {
				return fmt.Errorf("%s says %q, want %q in it", harness.NodeName(i), problem, w)
			}
		}
		if (len(want) == 0) != (problem == "") {
			return fmt.Errorf("%s reports the problem %q, want %q", harness.NodeName(i), problem, want)
		}
		if got := c.node(i).scrape().value(t, "estorajed_"+metric); got != value {
			return fmt.Errorf("%s: %s is %v, want %v", harness.NodeName(i), metric, got, value)
		}
		return nil
	})
}

// checkServes writes, reads and deletes a key through a node.
func (c testCluster) checkServes(t *testing.T, i int, key string) {
	t.Helper()
	client := c.client(i, 1)
	poll.Until(t, outageTimeout, func() error { // a write's outcome may be unknown until the live nodes notice an outage
		got, err := client.Put(t.Context(), key, "value")
		if err == nil && got.Status >= 300 {
			err = errors.New(got.String())
		}
		return err
	})
	if got := requireStatus(t, http.StatusOK)(client.Get(t.Context(), key)); string(got.Body) != "value" {
		t.Errorf("%s returned %q, want \"value\"", harness.NodeName(i), got.Body)
	}
	requireStatus(t, http.StatusNoContent)(client.Delete(t.Context(), key))
	requireStatus(t, http.StatusNotFound)(client.Get(t.Context(), key))
}

// TestKeysAreServedWithoutEtcdQuorum kills three of five voters. The remaining two are not a quorum for etcd, but
// they are a quorum for the keys that both hold.
func TestKeysAreServedWithoutEtcdQuorum(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t, 5)
	survivors := []string{harness.NodeName(0), harness.NodeName(1)}
	var served, unserved string
	for n := 0; served == "" || unserved == ""; n++ {
		key := fmt.Sprint("key/", n)
		switch holders := slices.DeleteFunc(c.holders(0, key), func(name string) bool { return !slices.Contains(survivors, name) }); len(holders) {
		case 2:
			served = key
		default:
			unserved = key
		}
	}
	for i := 2; i < 5; i++ {
		c.Nodes[i].Kill()
	}
	for i := range 2 {
		c.awaitProblem(t, i, "cluster_has_leader", 0, "of 5 voters are healthy", "cannot be served", "node_3, node_4, node_5", "start them")
		c.checkServes(t, i, served)
		poll.Until(t, outageTimeout, func() error {
			got, err := c.client(i, 1).Get(t.Context(), unserved)
			if err == nil && got.Status != http.StatusServiceUnavailable {
				err = fmt.Errorf("read of a key that has lost its majority: got %v, want 503", got)
			}
			return err
		})
		poll.Until(t, outageTimeout, func() error {
			if !strings.Contains(c.Nodes[i].Log(), "etcd does not answer, so membership and the ring cannot change; keys are still served") {
				return fmt.Errorf("the log of %s does not report that etcd is unavailable", harness.NodeName(i))
			}
			return nil
		})
	}
	c.node(2).start() // three are a majority again
	for i := range 3 {
		c.awaitProblem(t, i, "cluster_has_leader", 1, "cannot be served", "unreachable: node_4, node_5") // some keys have lost two of three copies
		c.checkServes(t, i, served)
	}
}

// TestSystemNodeSurvivesFatalErrorOfEtcd moves etcd's WAL directory away while the node runs. When etcd creates its
// next WAL file, it hits an error that would normally exit the process. The test then restarts the node with corrupt
// WAL files.
func TestSystemNodeSurvivesFatalErrorOfEtcd(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t, 3)
	broken := c.Nodes[0]
	wal := filepath.Join(broken.DataPath, "etcd", "member", "wal")
	if err := os.Rename(wal, wal+".gone"); err != nil {
		t.Fatal(err)
	}
	c.writeUntilEtcdFails()
	checkEtcdFailed := func(phase string) {
		t.Helper()
		c.awaitProblem(t, 0, "cluster_etcd_failed", 1, "this node's etcd has failed", "start the node again", "keys are served")
		for i := range c.Nodes {
			c.checkServes(t, i, fmt.Sprint("key/", phase, i))
		}
		c.node(0).awaitLog("this node's etcd has failed")
	}
	checkEtcdFailed("running")
	c.awaitProblem(t, 1, "cluster_has_leader", 1)

	broken.Kill()
	if err := os.Rename(wal+".gone", wal); err != nil {
		t.Fatal(err)
	}
	files, err := filepath.Glob(filepath.Join(wal, "*.wal"))
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	for _, name := range files {
		if err := os.WriteFile(name, []byte(strings.Repeat("rotten", 1000)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c.node(0).start()
	checkEtcdFailed("rotten")
}

// writeUntilEtcdFails writes to etcd through the other nodes until the first node's etcd hits a fatal error.
func (c testCluster) writeUntilEtcdFails() {
	c.t.Helper()
	var urls []string
	for _, d := range c.Nodes[1:] {
		urls = append(urls, "http://"+net.JoinHostPort(d.Host, strconv.Itoa(d.Ports.EtcdClient)))
	}
	etcd, err := clientv3.New(clientv3.Config{Endpoints: urls})
	if err != nil {
		c.t.Fatal(err)
	}
	defer etcd.Close()
	megabyte := strings.Repeat("x", 1<<20)
	poll.Until(c.t, formTimeout, func() error {
		if _, err := etcd.Put(c.t.Context(), "/elsewhere", megabyte); err != nil {
			return err
		}
		if c.node(0).scrape().value(c.t, "estorajed_cluster_etcd_failed") == 0 {
			return errors.New("the first node's etcd has not failed yet")
		}
		return nil
	})
}

// TestNodeSurvivesDamagedEtcdDatabase damages etcd's database. The damage could make etcd panic in one of its own
// goroutines, which would crash the whole node. So the node must find the damage before it starts etcd.
func TestNodeSurvivesDamagedEtcdDatabase(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t, 3)
	c.Nodes[0].Kill()
	name := filepath.Join(c.Nodes[0].DataPath, "etcd", "member", "snap", "db")
	db, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	const pageSize = 4 << 10
	size, err := db.Seek(0, io.SeekEnd)
	for offset := int64(2 * pageSize); offset < size && err == nil; offset += pageSize { // skip the two meta pages
		_, err = db.WriteAt(bytes.Repeat([]byte("rotten!!"), 8), offset)
	}
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	c.node(0).start()
	c.awaitProblem(t, 0, "cluster_etcd_failed", 1, "this node's etcd has failed", "etcd's database is damaged", "keys are served")
	for i := range c.Nodes {
		c.checkServes(t, i, fmt.Sprint("key/", i))
	}
}

// TestHangingVoterDelaysNoLease checks that a hanging voter does not stop other nodes from renewing their etcd leases.
// Some renewal requests go to the hanging voter, but they must not delay renewal through a healthy voter.
func TestHangingVoterDelaysNoLease(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t, 3)
	const leaseTTL = 10 * time.Second
	for i := range c.Nodes[:2] {
		poll.Until(t, outageTimeout, func() error { return c.checkLease(i) })
	}
	c.signal(2, syscall.SIGSTOP)
	defer c.signal(2, syscall.SIGCONT)
	tick := time.NewTicker(leaseTTL / 20)
	defer tick.Stop()
	for end := time.Now().Add(3 * leaseTTL / 2); time.Now().Before(end); <-tick.C {
		for i := range c.Nodes[:2] {
			if err := c.checkLease(i); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// checkLease returns nil while the i-th node has a lease in etcd.
func (c testCluster) checkLease(i int) error {
	if c.node(i).scrape().value(c.t, "estorajed_cluster_lease_remaining_seconds") <= 0 {
		return fmt.Errorf("%s has no lease in etcd", harness.NodeName(i))
	}
	return nil
}
