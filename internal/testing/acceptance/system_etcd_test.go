//go:build system

package acceptance

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

// etcdRestartTimeout covers the wait between two attempts to start etcd. That wait doubles while the disk is full.
const etcdRestartTimeout = 2 * time.Minute

// TestSystemNodeSurvivesFullDiskOfEtcd gives etcd its own small disk and fills it while etcd runs. Whether etcd can
// then restart within the same process depends on what it was doing when it failed. The test therefore restarts the
// node with the disk still full. Once space is freed, etcd must recover on its own.
func TestSystemNodeSurvivesFullDiskOfEtcd(t *testing.T) {
	t.Parallel()
	needRoot(t)
	c := startTestCluster(t, 3)
	d := c.Nodes[0]
	c.node(0).stop()
	disk := mountTmpfs(t, "size=256m")
	defer d.Kill() // before its disk is unmounted
	folder := filepath.Join(d.DataPath, "etcd")
	mustRun(t, "cp", "-a", folder+"/.", disk)
	mustRun(t, "rm", "-r", folder)
	if err := os.Symlink(disk, folder); err != nil {
		t.Fatal(err)
	}
	c.node(0).start()
	c.awaitVoters(3)
	filler, err := os.Create(filepath.Join(disk, "filler"))
	if err != nil {
		t.Fatal(err)
	}
	defer filler.Close()
	if _, err := io.Copy(filler, zeros{}); err == nil {
		t.Fatal("the disk is not full")
	}

	c.writeUntilEtcdFails()
	c.awaitProblem(t, 0, "cluster_etcd_failed", 1, "this node's etcd", "no space left", "keys are served")
	for i := range c.Nodes {
		c.checkServes(t, i, fmt.Sprint("running/", i))
	}

	d.Kill()
	if _, err := io.Copy(filler, zeros{}); err == nil {
		t.Fatal("the disk is not full")
	}
	logOffset := len(d.Log())
	c.node(0).start()
	c.awaitProblem(t, 0, "cluster_etcd_failed", 1, "this node's etcd does not run", "no space left", "next try in")
	for i := range c.Nodes {
		c.checkServes(t, i, fmt.Sprint("started/", i))
	}
	poll.Until(t, etcdRestartTimeout, func() error {
		if got := c.node(0).scrape().value(t, "estorajed_cluster_etcd_tries_total"); got < 2 {
			return fmt.Errorf("%v attempts to restart etcd, want at least 2", got)
		}
		return nil
	})
	if err := os.Truncate(filler.Name(), 0); err != nil {
		t.Fatal(err)
	}
	before := c.node(0).scrape().value(t, "estorajed_start_timestamp_seconds")
	poll.Until(t, etcdRestartTimeout, func() error {
		if c.node(0).scrape().value(t, "estorajed_cluster_etcd_failed") != 0 {
			text, err := c.readyProblem(0)
			return fmt.Errorf("etcd has not recovered: /_ready says %q, error %v", text, err)
		}
		return nil
	})
	c.awaitProblem(t, 0, "cluster_is_voter", 1)
	c.awaitVoters(3)
	c.checkServes(t, 0, "afterwards")
	if after := c.node(0).scrape().value(t, "estorajed_start_timestamp_seconds"); after != before {
		t.Error("the node restarted; want etcd to recover within the same process")
	}
	poll.UntilTrue(t, logTimeout, "the recovery is logged", func() bool { return strings.Contains(d.Log()[logOffset:], "etcd runs again") })
	text := d.Log()[logOffset:]
	for line, want := range map[string]int{"this node's etcd does not run; keys are served": 1, "this node's etcd runs again": 1} {
		if got := strings.Count(text, line); got != want {
			t.Errorf("the log has %d occurrences of %q, want %d", got, line, want)
		}
	}
}

// zeros is an endless stream of zeros.
type zeros struct{}

func (zeros) Read(b []byte) (int, error) {
	clear(b)
	return len(b), nil
}
