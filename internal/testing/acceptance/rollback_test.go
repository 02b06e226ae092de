package acceptance

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/seeds"
)

// copyDataDir copies the i-th node's data directory and returns the path of the copy.
func (c testCluster) copyDataDir(i int) string {
	c.t.Helper()
	dst := filepath.Join(c.t.TempDir(), "copy")
	if out, err := exec.Command("cp", "-a", c.Nodes[i].DataPath, dst).CombinedOutput(); err != nil {
		c.t.Fatalf("%v: %s", err, out)
	}
	return dst
}

// snapshotDataDir copies the data directory while the process is frozen by SIGSTOP, as a snapshot of a running
// machine's disk would.
func (c testCluster) snapshotDataDir(i int) string {
	c.t.Helper()
	c.signal(i, syscall.SIGSTOP)
	defer c.signal(i, syscall.SIGCONT)
	return c.copyDataDir(i)
}

// awaitProgressSaved waits until the i-th node has updated its file "heard". That file records how far the other nodes'
// journals have advanced, so the node can tell if one of them returns with older data. The node saves any changes every
// two seconds, so a file that stays untouched for longer is already up to date.
func (c testCluster) awaitProgressSaved(i int) {
	c.t.Helper()
	const quietPeriod = 5 * time.Second
	began := time.Now()
	poll.Until(c.t, outageTimeout, func() error {
		info, err := os.Stat(filepath.Join(c.Nodes[i].DataPath, "heard"))
		if err == nil && info.ModTime().Before(began) && time.Since(began) < quietPeriod {
			err = fmt.Errorf("file %s has not been updated since %v", info.Name(), info.ModTime())
		}
		return err
	})
}

// checkRefusesDataDir launches the i-th node three times with dataPath as its data directory. The node must be down
// before the call. Each time, the node must refuse to start, explain why, and serve no client.
func (c testCluster) checkRefusesDataDir(t *testing.T, i int, dataPath string, want ...string) {
	t.Helper()
	d := c.Nodes[i]
	original := d.DataPath
	d.DataPath = dataPath
	defer func() { d.DataPath = original }()
	before, err := os.ReadDir(filepath.Join(dataPath, "journal"))
	if err != nil {
		t.Fatal(err)
	}
	for range 3 { // retry as a supervisor would; failed starts must not make an old directory look up to date
		if err := checkRefusesToStart(testNode{d, t}, want); err != nil {
			t.Error(err)
		}
	}
	after, err := os.ReadDir(filepath.Join(dataPath, "journal")) // a start may drop segments that a checkpoint covers
	if err != nil || len(after) == 0 || len(after) > len(before) || after[len(after)-1].Name() != before[len(before)-1].Name() {
		t.Errorf("the refused starts left journal segments %v, want the same last segment as in %v and none added (error: %v)", after, before, err)
	}
	if d.State.ExitCode() != 2 {
		t.Errorf("exit code %d, want 2", d.State.ExitCode())
	}
}

// refusedAsOlder matches the refusal of node_3's snapshot. At first only node_1 knows node_3's later progress. But
// node_2 may learn that progress from node_1, and refuse node_3 before node_1 does.
var refusedAsOlder = regexp.MustCompile(`according to node_[12], `)

func TestSystemNodeWithOlderDataDirectoryIsRefused(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t, 3)
	firstClient, lastClient := c.client(0, 1), c.client(2, 1)
	written := 0
	write := func(target harness.Client, statuses ...int) {
		t.Helper()
		written++
		poll.Until(t, outageTimeout, func() error { // until the others notice a killed node, the outcome may be unknown
			got, err := target.Put(t.Context(), "key", fmt.Sprint(written))
			if err == nil && !slices.Contains(append(statuses, http.StatusOK), got.Status) {
				err = fmt.Errorf("put: %v", got)
			}
			return err
		})
	}
	restartAndVerify := func(t *testing.T) {
		t.Helper()
		c.node(2).start()
		if got := requireStatus(t, http.StatusOK)(lastClient.Get(t.Context(), "key")); string(got.Body) != fmt.Sprint(written) {
			t.Errorf("restarted with its own directory, the node returned %q, want %d", got.Body, written)
		}
	}
	write(firstClient, http.StatusCreated)

	t.Run("copy from an earlier run, taken after a clean stop", func(t *testing.T) {
		c.node(2).stop()
		older := c.copyDataDir(2)
		restartAndVerify(t)
		c.Nodes[2].Kill() // the copy lacks no write, but the other nodes have seen a higher incarnation number
		c.checkRefusesDataDir(t, 2, older, "is an older copy", "start", "restore the newest copy", "start the node with -add")
		restartAndVerify(t)
	})
	t.Run("copy from the previous run, taken after a kill", func(t *testing.T) {
		write(lastClient)
		c.Nodes[2].Kill()
		older := c.copyDataDir(2)
		restartAndVerify(t)
		write(firstClient)
		c.Nodes[2].Kill()
		c.checkRefusesDataDir(t, 2, older, "is an older copy")
		restartAndVerify(t)
	})
	t.Run("snapshot from the latest run", func(t *testing.T) {
		older := c.snapshotDataDir(2)
		write(firstClient)
		write(lastClient)
		poll.Until(t, outageTimeout, func() error { // the writes may have skipped the node if it seemed dead
			got, err := lastClient.GetEventual(t.Context(), "key")
			if err == nil && string(got.Body) != fmt.Sprint(written) {
				err = fmt.Errorf("the node's local copy is %q, want %d", got.Body, written)
			}
			return err
		})
		c.awaitProgressSaved(0) // node_3 coordinated the last write, so node_1 learns node_3's progress only from the next heartbeat
		c.Nodes[2].Kill()
		c.checkRefusesDataDir(t, 2, older, "is an older copy", "its journal ends at")
		restartAndVerify(t)
	})
	t.Run("snapshot restored right after the node was part of a write quorum", func(t *testing.T) {
		older := c.snapshotDataDir(2)
		c.Nodes[1].Kill()
		write(firstClient)
		c.Nodes[2].Kill()
		c.checkRefusesDataDir(t, 2, older, "node_1", "its journal ends at")
		restartAndVerify(t)
		c.node(1).start()
	})
	t.Run("snapshot restored while the only node that can detect it is still starting", func(t *testing.T) {
		c.Nodes[1].Kill()
		older := c.snapshotDataDir(2)
		write(firstClient)
		c.Nodes[2].Kill()
		c.awaitProgressSaved(0)
		c.Nodes[0].Kill()
		c.launch(0)
		poll.Until(t, startTimeout, func() error {
			conn, err := net.Dial("tcp", net.JoinHostPort(c.Nodes[0].Host, strconv.Itoa(c.Nodes[0].Ports.Peer)))
			if err == nil {
				conn.Close()
			}
			return err
		})
		c.signal(0, syscall.SIGSTOP) // like a node that is still recovering a large journal
		original := c.Nodes[2].DataPath
		c.Nodes[2].DataPath = older
		c.launch(1)
		c.launch(2)
		var readyText string
		for _, i := range []int{1, 2} {
			poll.Until(t, startTimeout, func() error {
				err := notReady(c.node(i), &readyText)()
				if err == nil && (!strings.Contains(readyText, "for node_1 ") || !strings.Contains(readyText, "to say whether")) {
					err = errors.New(readyText)
				}
				return err
			})
		}
		c.signal(0, syscall.SIGCONT)
		if code := c.node(2).awaitExit(); code != 2 || !refusedAsOlder.MatchString(c.Nodes[2].LogTail()) {
			t.Errorf("after node_1 resumed, node_3 exited with code %d; want 2 and a message that cites the node that refused it\n%s", code, c.Nodes[2].LogTail())
		}
		c.Nodes[2].DataPath = original
		restartAndVerify(t)
	})
	t.Run("snapshot restored while all nodes that can detect it are down", func(t *testing.T) {
		c.Nodes[1].Kill()
		older := c.snapshotDataDir(2)
		write(firstClient)
		c.Nodes[2].Kill()
		c.awaitProgressSaved(0)
		c.Nodes[0].Kill()
		original := c.Nodes[2].DataPath
		c.Nodes[2].DataPath = older
		c.launch(1)
		c.node(2).start()
		if err := c.Nodes[1].Ready(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.launch(0)
		if code := c.node(2).awaitExit(); code != 2 || !refusedAsOlder.MatchString(c.Nodes[2].LogTail()) {
			t.Errorf("after node_1 restarted, node_3 exited with code %d; want 2 and a message that cites the node that refused it\n%s", code, c.Nodes[2].LogTail())
		}
		if err := c.Nodes[0].Ready(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.Nodes[2].DataPath = original
		c.checkRefusesDataDir(t, 2, original, "was already seen") // the original lacks any writes that the node acknowledged while it ran on the snapshot
	})
}

func TestSystemDataDirectoryOfAnotherClusterIsRefused(t *testing.T) {
	t.Parallel()
	other := startTestCluster(t, 3)
	other.stop()
	c := startTestCluster(t, 3)
	c.Nodes[2].Kill()
	own := c.Nodes[2].DataPath
	c.Nodes[2].DataPath = other.Nodes[2].DataPath
	c.launch(2)
	c.node(2).awaitLog("is in a different cluster")
	if got, err := c.client(2, 1).Get(t.Context(), "k"); err != nil || got.Status != http.StatusServiceUnavailable {
		t.Errorf("with the data directory of another cluster, a read gets %v, %v", got, err)
	}
	c.node(2).stop()
	c.Nodes[2].DataPath = own
	c.node(2).start()
}

func TestSystemRestartedNodesWaitForAMajority(t *testing.T) {
	t.Parallel()
	for _, n := range []int{2, 3} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			t.Parallel()
			c := startTestCluster(t, n)
			requireStatus(t, http.StatusCreated)(c.client(0, 1).Put(t.Context(), "key", "value"))
			seed := seeds.First(t)
			for range 2 {
				c.Kill()
				order := rand.New(rand.NewPCG(seed, seed)).Perm(n)
				seed++
				first := order[0]
				c.launch(first)
				var readyText string
				poll.Until(t, startTimeout, func() error {
					if err := notReady(c.node(first), &readyText)(); err != nil {
						return err
					}
					if !strings.Contains(readyText, "waiting for a majority") || !strings.Contains(readyText, harness.NodeName(order[1])) {
						return errors.New(readyText)
					}
					return nil
				})
				got := requireStatus(t, http.StatusServiceUnavailable)(c.client(first, 1).GetEventual(t.Context(), "key"))
				if !bytes.Contains(got.Body, []byte("waiting for a majority")) {
					t.Errorf("eventual read at the only running node: got %s, want it to say that it is waiting for a majority", got)
				}
				for _, i := range order[1:] {
					c.launch(i)
				}
				for i, d := range c.Nodes {
					if err := d.AwaitReady(t.Context()); err != nil {
						t.Fatal(err)
					}
					if got := requireStatus(t, http.StatusOK)(c.client(i, 1).Get(t.Context(), "key")); string(got.Body) != "value" {
						t.Errorf("%s returned %q, want \"value\"", harness.NodeName(i), got.Body)
					}
				}
			}
		})
	}
}

// TestNodeStartsWithATornJournal kills a node under load, again and again. Each time it adds a torn batch to the
// journal and restarts the node, which must accept the directory.
func TestNodeStartsWithATornJournal(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t, 3)
	for range 3 {
		load := c.traffic(t, func(i int) bool { return i < 2 })
		poll.Until(t, outageTimeout, func() error {
			if n := load.count(); n < 500 {
				return fmt.Errorf("only %d requests so far, want 500", n)
			}
			return nil
		})
		c.Nodes[2].Kill()
		load.stop()
		tearJournal(t, c.Nodes[2].DataPath)
		c.node(2).start()
		if n := c.node(2).scrape().value(t, "estorajed_store_recovery_torn_bytes"); n < 1 {
			t.Errorf("recovery found %v torn bytes, want at least 1", n)
		}
	}
	c.checkNoStaleReads(2)
}

// tearJournal writes a partial batch after the journal's last batch, as a crash during a write would.
func tearJournal(t *testing.T, dataPath string) {
	t.Helper()
	segments, err := filepath.Glob(filepath.Join(dataPath, "journal", "*"))
	if err != nil || len(segments) == 0 {
		t.Fatal(segments, err)
	}
	slices.Sort(segments)
	name := segments[len(segments)-1]
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	end := (len(bytes.TrimRight(b, "\x00")) + 511) / 512 * 512
	f, err := os.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(bytes.Repeat([]byte("torn"), 100), int64(end)); err != nil {
		t.Fatal(err)
	}
}
