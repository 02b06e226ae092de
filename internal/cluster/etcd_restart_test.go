package cluster_test

import (
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

func TestEtcdIsRetriedWithoutRestartOfTheNode(t *testing.T) {
	for _, tc := range []struct {
		name        string
		injectFault func(t *testing.T, n *node) (undo func())
		want        string
	}{
		{"its database is locked", func(t *testing.T, n *node) func() {
			file, err := os.OpenFile(filepath.Join(n.config.Dir, "member", "snap", "db"), os.O_RDWR, 0)
			if err != nil {
				t.Fatal(err)
			}
			if err := unix.Flock(int(file.Fd()), unix.LOCK_EX); err != nil {
				t.Fatal(err)
			}
			return func() { file.Close() }
		}, "db is locked by another process"},
		{"its folder is not writable, which only etcd itself finds out", func(t *testing.T, n *node) func() {
			probe := filepath.Join(n.config.Dir, ".touch")
			if err := os.Symlink("/sys/kernel/uevent_seqnum", probe); err != nil { // not even root may write to that file
				t.Fatal(err)
			}
			return func() { os.Remove(probe) }
		}, "cannot access data directory"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			nodes := runCluster(t, 3)
			faulty := nodes[1]
			faulty.stop()
			undo := tc.injectFault(t, faulty)
			faulty.restart()
			waitConnected(t, faulty)
			poll.UntilTrue(t, waitTimeout, "the node reports why its etcd failed", func() bool {
				s := faulty.instance.Status()
				return s.Failed != nil && !s.FailedPermanently && strings.Contains(s.Problem(), tc.want) && strings.Contains(s.Problem(), "next try in")
			})
			undo()
			poll.UntilTrue(t, waitTimeout, "the node votes again", func() bool {
				s := faulty.instance.Status()
				return s.IsVoter && s.Failed == nil && s.Tries > 0 && s.Problem() == ""
			})
			poll.UntilTrue(t, waitTimeout, "node_1 sees three healthy voters", func() bool {
				healthy := 0
				for _, v := range nodes[0].instance.Status().Voters {
					if v.Healthy {
						healthy++
					}
				}
				return healthy == 3
			})
			nodes[0].stop() // now the quorum needs the node that came back
			_, err := etcdClient(t, nodes[1:]).Put(t.Context(), "/elsewhere", "x")
			if err != nil {
				t.Errorf("a write failed while node_1 was down: %v", err)
			}
		})
	}
}

// TestFailedSyncOfEtcdLogIsFinal simulates a full disk under the write-ahead log of a running etcd. A full disk alone
// could be temporary. But here, the log also cannot be synced when it is closed, and etcd is never restarted after a
// failed sync.
func TestFailedSyncOfEtcdLogIsFinal(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 3)
	broken := nodes[0]
	redirectWAL(t, broken.config.Dir, "/dev/full")
	client := etcdClient(t, nodes[1:])
	poll.UntilTrue(t, waitTimeout, "the node notices that its etcd failed", func() bool {
		_, err := client.Put(t.Context(), "/elsewhere", "x")
		return err == nil && broken.instance.Status().Failed != nil
	})
	poll.UntilTrue(t, waitTimeout, "the node treats the failure as final", func() bool { return broken.instance.Status().FailedPermanently })
	s := broken.instance.Status()
	for _, want := range []string{"no space left", "while etcd was being closed, failed to close Raft storage", "start the node again"} {
		if !strings.Contains(s.Problem(), want) {
			t.Errorf("Problem() = %q, want it to contain %q", s.Problem(), want)
		}
	}
	if conn, err := net.Dial("tcp", net.JoinHostPort(broken.host, strconv.Itoa(broken.config.PeerPort))); err == nil || s.IsVoter {
		if err == nil {
			conn.Close()
		}
		t.Error("etcd still listens or votes after a final failure; want it to stay down")
	}
	waitConnected(t, broken)
}
