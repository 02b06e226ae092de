//go:build system

package acceptance

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

const (
	writesResumeTimeout = 30 * time.Second // time allowed for writes to resume after space is freed
	maxFillWrites       = 100_000          // enough writes to fill any disk in these tests
)

func TestSystemFullDiskRefusesOnlyWrites(t *testing.T) {
	t.Parallel()
	needRoot(t)
	for _, tc := range []struct {
		name        string
		options     string
		valueSize   int // bytes of a value
		fillerFiles int // number of files that simulate other data on the disk
		fillerSize  int // bytes of each of these files
	}{
		{"bytes, large values", "size=320m", 256 << 10, 1, 64 << 20},
		{"bytes, small values", "size=320m", 30 << 10, 1, 64 << 20},
		{"inodes", "size=320m,nr_inodes=8000", 100, 2000, 0},
	} {
		t.Run(tc.name, func(t *testing.T) {
			disk := mountTmpfs(t, tc.options)
			fillerDir := filepath.Join(disk, "others")
			writeFillerFiles(t, fillerDir, tc.fillerFiles, tc.fillerSize)
			s := newTestNode(t, t.TempDir())
			s.DataPath = filepath.Join(disk, "data")
			s.start()
			c := harness.NewClient(s.Daemon, 1)

			ledgers := writeUntilFull(t, c, "fill", tc.valueSize)
			t.Logf("%d values of %d bytes fit", len(ledgers), tc.valueSize)
			ledgers = append(ledgers, writeUntilFull(t, c, "rest", 0)...)
			if s.scrape().value(t, "estorajed_disk_full") != 1 {
				t.Error("estorajed_disk_full is not 1")
			}
			checkLedgers(t, c, ledgers)
			for _, ledger := range ledgers[:3] { // deletes must still work
				ledger.BeginWrite(false)
				ledger.AckWrite(requireStatus(t, http.StatusNoContent)(c.Delete(t.Context(), ledger.Key)).ETag())
			}
			s.Kill() // a full disk must not keep the daemon from starting
			s.start()
			checkLedgers(t, c, ledgers)

			if err := os.RemoveAll(fillerDir); err != nil {
				t.Fatal(err)
			}
			poll.Until(t, writesResumeTimeout, func() error { return putNextValue(t.Context(), c, ledgers[0], tc.valueSize) })
			checkLedgers(t, c, ledgers)
			s.stop()
			s.start()
			checkLedgers(t, c, ledgers)
		})
	}
}

func TestSystemDeletesFreeSpaceForWrites(t *testing.T) {
	t.Parallel()
	needRoot(t)
	const valueSize = 256 << 10
	disk := mountTmpfs(t, "size=320m")
	s := newTestNode(t, t.TempDir())
	s.DataPath = filepath.Join(disk, "data")
	s.start()
	c := harness.NewClient(s.Daemon, 1)
	ledgers := writeUntilFull(t, c, "fill", valueSize)
	for _, ledger := range ledgers[:len(ledgers)/4] {
		ledger.BeginWrite(false)
		ledger.AckWrite(requireStatus(t, http.StatusNoContent)(c.Delete(t.Context(), ledger.Key)).ETag())
	}
	for _, ledger := range ledgers[:len(ledgers)/8] {
		poll.Until(t, writesResumeTimeout, func() error { return putNextValue(t.Context(), c, ledger, valueSize) })
	}
	checkLedgers(t, c, ledgers)
}

// writeFillerFiles writes files of the given size to a new folder.
func writeFillerFiles(t *testing.T, dir string, files, size int) {
	t.Helper()
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for i := range files {
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprint(i)), make([]byte, size), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// errDiskFull stands for a write that was answered with 507.
var errDiskFull = errors.New("507")

// writeUntilFull writes new keys until a write is refused. It returns a ledger (the expected state) for each key,
// including the refused key.
func writeUntilFull(t *testing.T, c harness.Client, prefix string, size int) []*harness.KeyLedger {
	t.Helper()
	var ledgers []*harness.KeyLedger
	for i := range maxFillWrites {
		ledger := &harness.KeyLedger{Key: fmt.Sprintf("%s/%d", prefix, i)}
		switch err := putNextValue(t.Context(), c, ledger, size); {
		case errors.Is(err, errDiskFull):
			return append(ledgers, ledger) // the refused key must stay absent
		case err != nil:
			t.Fatal(err)
		}
		ledgers = append(ledgers, ledger)
	}
	t.Fatalf("%d values were written and the disk is not full", maxFillWrites)
	return nil
}

// putNextValue writes a new value. It returns errDiskFull for status 507, and another error for any other failure.
func putNextValue(ctx context.Context, c harness.Client, ledger *harness.KeyLedger, size int) error {
	s := ledger.BeginWrite(true)
	got, err := c.Do(ctx, http.MethodPut, ledger.Key, bytes.NewReader(harness.MakeValue(ledger.Key, s.Seq, size)))
	if err != nil {
		return err
	}
	switch got.Status {
	case http.StatusOK, http.StatusCreated:
		ledger.AckWrite(got.ETag())
		return nil
	case http.StatusInsufficientStorage:
		ledger.RejectWrite()
		return errDiskFull
	}
	return fmt.Errorf("write %s: %s", ledger.Key, got)
}

// checkLedgers reads every key and compares it with the expected state in its ledger.
func checkLedgers(t *testing.T, c harness.Client, ledgers []*harness.KeyLedger) {
	t.Helper()
	for _, ledger := range ledgers {
		got, err := c.Get(t.Context(), ledger.Key)
		if err == nil {
			err = ledger.Check(got)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// A new node with too small a disk must not leave the cluster weaker than it was.
func TestSystemFullNewNodeGivesItsPartitionsBack(t *testing.T) {
	t.Parallel()
	needRoot(t)
	disk := mountTmpfs(t, "size=48m")
	c := newAdminCluster(t, 4, "-partitions=16")
	founders := strings.Join([]string{c.initialClusterEntry(0), c.initialClusterEntry(1), c.initialClusterEntry(2)}, ",")
	for i, d := range c.Nodes[:3] {
		d.Flags = append(d.Flags, "-initialCluster="+founders)
		c.launch(i)
	}
	for _, d := range c.Nodes[:3] {
		rig.Within(t, formTimeout, d.AwaitReady)
	}
	client, value := c.client(0, 1), strings.Repeat("x", 1<<20)
	writeAll := func(prefix string) {
		t.Helper()
		for i := range 60 {
			requireStatus(t, http.StatusCreated)(client.Put(t.Context(), fmt.Sprint(prefix, i), value))
		}
	}
	writeAll("before/")
	small := c.Nodes[3]
	small.DataPath = filepath.Join(disk, "data")
	small.Flags = append(small.Flags, "-add", "-initialCluster="+c.initialClusterEntry(0)+","+c.initialClusterEntry(3))
	c.node(3).start()
	c.awaitRebalanced(t, 3, func(m apitypes.Member) bool { return m.GaveBack && m.Partitions == 0 })
	c.expect("status", 0, "node_4 gives its partitions back, because its disk is full")
	c.expect("plan stop node_2 -wait", 0, "may be stopped")
	c.Nodes[1].Kill()
	writeAll("after/")
}

// The full node lacks every key. Once another node is down, no read can settle them.
func TestSystemFullDiskIsToldAndHasAWayOut(t *testing.T) {
	t.Parallel()
	needRoot(t)
	disk := mountTmpfs(t, "size=320m")
	c := newAdminCluster(t, 3, "-partitions=16", "-expire=cache/=1h", "-quota=cache/=4MiB,evict")
	c.Nodes[0].DataPath = filepath.Join(disk, "data")
	c.start(nil)
	client, value := c.client(2, 1), strings.Repeat("x", 200<<10)
	putAll := func(format string) {
		t.Helper()
		for i := range 16 {
			requireStatus(t, http.StatusCreated)(client.Put(t.Context(), fmt.Sprintf(format, i), value))
		}
	}
	awaitListed := func(prefix string, least, most int) {
		t.Helper()
		poll.Until(t, writesResumeTimeout, func() error {
			got, err := getList(t, c.Nodes[2], "prefix="+prefix)
			if n := bytes.Count(got.Body, []byte("\n")); err == nil && (got.Status != http.StatusOK || n < least || n > most) {
				return fmt.Errorf("the list of %s is %s; want %d to %d keys", prefix, got, least, most)
			}
			return err
		})
	}
	putAll("old/%d")
	var fs unix.Statfs_t
	if err := unix.Statfs(disk, &fs); err != nil {
		t.Fatal(err)
	}
	writeFillerFiles(t, filepath.Join(disk, "others"), 1, int(fs.Bavail)*int(fs.Bsize)-12<<20)
	poll.Until(t, writesResumeTimeout, func() error { return c.try("status", 0, `the largest prefixes on full disks are "old/"`) })
	putAll("files/%d")
	putAll("cache/%d")
	for i := range 30 {
		requireStatus(t, http.StatusCreated)(sendTo(t, c.Nodes[2], http.MethodPut, fmt.Sprintf("/session/%d?ttl=1s", i), "x"))
	}
	awaitListed("session/", 0, 0)

	c.Nodes[1].Kill()
	awaitListed("files/", 16, 16)
	requireStatus(t, http.StatusServiceUnavailable)(client.Get(t.Context(), "files/0"))
	requireStatus(t, http.StatusInsufficientStorage)(client.Put(t.Context(), "cache/long", strings.Repeat("x", 2<<20)))
	awaitListed("cache/", 1, 15)
	if out, err := exec.CommandContext(t.Context(), binary, "delete", "-prefix=files/", "-yes", "-url="+client.API.URL()).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	awaitListed("files/", 0, 0)
}

func TestSystemVersionsAreDestroyedOnAFullDisk(t *testing.T) {
	t.Parallel()
	needRoot(t)
	disk := mountTmpfs(t, "size=320m")
	n := newTestNode(t, t.TempDir(), "-partitions=16", "-keep=f/=1h")
	n.DataPath = filepath.Join(disk, "data")
	n.start()
	m, value := teamAt(t, n, ""), strings.Repeat("x", 8<<20)
	last := ""
	for i := 0; ; i++ {
		got, err := sendTo(t, n, http.MethodPut, "/f/a", value)
		if err == nil && got.Status/100 == 2 && i < 100 {
			last = got.ETag()
		} else {
			break
		}
	}
	poll.Until(t, writesResumeTimeout, func() error { // the last write may have had room for its copy
		got, err := sendTo(t, n, http.MethodPut, "/filler"+fmt.Sprint(time.Now().UnixNano()), value[:1<<20])
		if err == nil && got.Status != http.StatusInsufficientStorage {
			return fmt.Errorf("the disk is not full: %v", got)
		}
		return nil
	})
	requireParts(t, m.send(http.StatusInsufficientStorage, http.MethodDelete, "/f/a", "").Body, "estorajed destroy")
	m.run(nil, 0, "destroyed", "destroy", "-prefix=f/", "-yes")
	poll.Until(t, writesResumeTimeout, func() error {
		if got, err := sendTo(t, n, http.MethodDelete, "/f/a", ""); err != nil || got.Status != http.StatusNoContent {
			return fmt.Errorf("the delete gets %v, %v", got, err)
		}
		return nil
	})
	m.wantValue("/_versions/f/a?etag="+bare(last), value)
}
