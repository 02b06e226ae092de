//go:build system

package acceptance

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

const unfitTimeout = 30 * time.Second // for a node to leave the rotation, or to return

// freeze makes all writes to a file system block, until thaw is called or the test ends.
func freeze(t *testing.T, dir string) (thaw func()) {
	t.Helper()
	mustRun(t, "fsfreeze", "-f", dir)
	thaw = sync.OnceFunc(func() { mustRun(t, "fsfreeze", "-u", dir) })
	t.Cleanup(thaw)
	return thaw
}

// awaitUnready waits until /_ready says 503 with the given reason.
func awaitUnready(t *testing.T, c harness.Client, reason string) {
	t.Helper()
	poll.Until(t, unfitTimeout, func() error {
		got, err := c.Get(t.Context(), "_ready")
		if err == nil && (got.Status != http.StatusServiceUnavailable || !strings.Contains(string(got.Body), reason)) {
			err = fmt.Errorf("/_ready says %s, want 503 and %q", got, reason)
		}
		return err
	})
}

func TestSystemNodeWithHungDiskLeavesTheRotation(t *testing.T) {
	t.Parallel()
	needRoot(t)
	image := newTestImage(t)
	image.must(image.Mount())
	c := newAdminCluster(t, 3, "-partitions=16")
	c.Nodes[2].DataPath = filepath.Join(image.Dir, "data")
	c.start([]int{0, 1, 2})
	healthy, hung := c.client(0, 1), c.client(2, 1)
	requireStatus(t, http.StatusCreated)(hung.Put(t.Context(), "k", "before"))

	thaw := freeze(t, image.Dir)
	awaitUnready(t, hung, "disk does not answer")
	requireStatus(t, http.StatusServiceUnavailable)(hung.Put(t.Context(), "k", "refused"))
	requireStatus(t, http.StatusOK)(healthy.Put(t.Context(), "k", "meanwhile"))
	if got := requireStatus(t, http.StatusOK)(hung.Get(t.Context(), "k")); string(got.Body) != "meanwhile" {
		t.Errorf("the node with the hung disk reads %s", got)
	}
	for path, want := range map[string]string{"metrics": `estorajed_state{state="disk_hung"} 1`, "_cluster_status": "takes no writes, because its disk does not answer"} {
		if got := requireStatus(t, http.StatusOK)(hung.Get(t.Context(), path)); !strings.Contains(string(got.Body), want) {
			t.Errorf("/%s does not say %q", path, want)
		}
	}
	poll.Until(t, unfitTimeout, func() error {
		return c.try("plan stop node_2", 1, "disk does not answer: node_3")
	})
	c.node(2).awaitEvents(`node_3  the disk of node_3 does not answer, for \d+ s so far$`, "!No answer")

	thaw()
	poll.Until(t, unfitTimeout, func() error { return c.try("plan stop node_2", 0, "may be stopped") })
	c.node(2).awaitEvents(`node_3  the disk of node_3 did not answer, for \d+ s$`)
	c.Nodes[1].Kill()
	requireStatus(t, http.StatusOK)(hung.Put(t.Context(), "k", "after"))
}

func TestSystemNoRequestWaitsForAHungDisk(t *testing.T) {
	t.Parallel()
	needRoot(t)
	image, sd := newTestImage(t), newFakeSystemd(t)
	image.must(image.Mount())
	s := newTestNode(t, t.TempDir())
	s.DataPath, s.Env = filepath.Join(image.Dir, "data"), sd.env
	s.start()
	c := harness.NewClient(s.Daemon, 4)
	requireStatus(t, http.StatusCreated)(c.Put(t.Context(), "k", "before"))

	thaw := freeze(t, image.Dir)
	var requests sync.WaitGroup
	for _, size := range []int{1, 100 << 10} {
		requests.Go(func() {
			got, err := c.Put(t.Context(), fmt.Sprint(size), strings.Repeat("x", size))
			if err != nil || got.Status != http.StatusServiceUnavailable && got.Status != http.StatusGatewayTimeout {
				t.Errorf("a write of %d bytes got %s, %v; want 503 or 504", size, got, err)
			}
		})
	}
	requests.Wait()
	requireStatus(t, http.StatusServiceUnavailable)(c.Get(t.Context(), "k"))
	requireStatus(t, http.StatusServiceUnavailable)(c.Get(t.Context(), "_keys"))
	poll.Until(t, unfitTimeout, func() error {
		sd.mu.Lock()
		defer sd.mu.Unlock()
		if last := sd.lines[max(0, len(sd.lines)-3):]; slices.Contains(last, "WATCHDOG=1") {
			return fmt.Errorf("the watchdog is still fed: %q", last)
		}
		return nil
	})

	image.must(s.Signal(syscall.SIGTERM))
	poll.Until(t, unfitTimeout, func() error {
		if !strings.Contains(s.Log(), "stops without a checkpoint") {
			return errors.New("the node still waits for its disk")
		}
		return nil
	})
	thaw() // the kernel ends a process only after its threads have left the disk
	<-s.Ended()
	s.start()
	if got := requireStatus(t, http.StatusOK)(c.Get(t.Context(), "k")); string(got.Body) != "before" {
		t.Errorf("after the restart, the key has %s", got)
	}
}

func TestSystemNodeThatStartsOnAFullDiskLeavesTheRotation(t *testing.T) {
	t.Parallel()
	needRoot(t)
	disk := mountTmpfs(t, "size=320m")
	c := newTestCluster(t, 3, "-partitions=16")
	c.Nodes[2].DataPath = filepath.Join(disk, "data")
	c.start([]int{0, 1, 2})
	c.node(2).stop()
	filler := filepath.Join(disk, "filler")
	if err := harness.RunTool("dd", "if=/dev/zero", "of="+filler, "bs=1M"); err == nil {
		t.Fatal("the disk did not fill up")
	}
	c.launch(2)
	full := c.client(2, 1)
	awaitUnready(t, full, "so full")
	c.node(2).stop()
	c.launch(2)
	awaitUnready(t, full, "so full")
	c.node(2).awaitEvents("node_3  restarted", "!crashed")
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	rig.Within(t, unfitTimeout, c.Nodes[2].AwaitReady)
	requireStatus(t, http.StatusCreated)(full.Put(t.Context(), "k", "v"))
}
