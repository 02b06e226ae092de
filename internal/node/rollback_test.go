package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/store/datadir"
)

func TestOlderCopyOfDirectoryIsRefused(t *testing.T) {
	configs, nodes := startThreeNodes(t)
	newest, older := nodes[2].config.Directory.Path, filepath.Join(t.TempDir(), "older")
	for range 2 { // the first pass copies the directory and restarts the node, which makes the copy outdated
		if err := nodes[2].stop(); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(older); err != nil {
			if err := os.CopyFS(older, os.DirFS(newest)); err != nil {
				t.Fatal(err)
			}
			nodes[2] = startNode(t, configs[2]()).waitReady()
		}
	}
	c := configs[2]()
	c.Directory.Close()
	var err error
	if c.Directory, err = datadir.Open(older); err != nil {
		t.Fatal(err)
	}
	n, err := Open(t.Context(), c)
	if err == nil {
		err = n.Run(t.Context())
	}
	if err == nil || !strings.Contains(err.Error(), "is an older copy of this node's directory") || !strings.Contains(err.Error(), "restore the newest copy") {
		t.Errorf("got %v, want an error that the directory is an older copy", err)
	}
}

func TestLostClusterFileIsReported(t *testing.T) {
	dir := t.TempDir()
	s := startNode(t, config(t, dir)).waitReady()
	if err := s.stop(); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(dir, datadir.ViewFile)); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(t.Context(), config(t, dir)); err == nil || !strings.Contains(err.Error(), "has lost its file cluster") {
		t.Errorf("got %v, want an error about the lost cluster file", err)
	}
}

// A starting node asks other members whether its data directory is up to date. It must not wait for a
// member that joined later and has no partitions, because that member may be gone for good. A member that joined later
// and has partitions has seen writes, so its answer counts.
func TestStartDoesNotWaitForJoinedNodeWithoutPartitions(t *testing.T) {
	n := &Node{identity: &datadir.Identity{Node: 1}}
	n.view.Store(&cluster.View{
		Members: []cluster.Member{{Node: 1, Name: "a"}, {Node: 2, Name: "b"}, {Node: 3, Name: "c", Joined: true}, {Node: 4, Name: "d", Joined: true}},
		Table:   &ring.Table{Epoch: 1, Sets: []ring.Set{{Epoch: 1, Current: []ring.NodeID{1, 3}}}},
	})
	if got := memberNames(n.membersToAsk(n.view.Load())); got != "a, b, c" {
		t.Errorf("the start waits for %s, want a, b, c", got)
	}
}
