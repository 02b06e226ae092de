//go:build system

package acceptance

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

const (
	purgedKeys   = 200
	purgeTimeout = 5 * time.Minute // nodes keep tombstones for a while before they purge them
)

// Tombstones are eventually purged, but only after every replica knows of the delete.
func TestSystemDeletedKeysArePurged(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t, 3)
	c.writeConcurrently(purgedKeys, func(client harness.Client, i int) (harness.Response, error) {
		return client.Put(t.Context(), fmt.Sprint("key/", i), "value")
	})
	c.Nodes[2].Kill()
	c.writeConcurrently(purgedKeys, func(client harness.Client, i int) (harness.Response, error) {
		return client.Delete(t.Context(), fmt.Sprint("key/", i))
	})
	<-time.After(purgeTimeout / 2) // deliberate sleep: no tombstone may be purged during this time
	if n := c.sumMetric("estorajed_store_tombstones"); n != 2*purgedKeys {
		t.Fatalf("%.0f tombstones are left at two nodes, want %d at each, because the third node still holds the values", n, purgedKeys)
	}
	c.node(2).start()
	began := time.Now()
	poll.Until(t, purgeTimeout, func() error {
		if n := c.sumMetric("estorajed_store_tombstones"); n > 0 {
			return fmt.Errorf("%.0f tombstones are left", n)
		}
		return c.checkDigestsEqual()
	})
	t.Logf("%d tombstones at each of three nodes were gone after %v", purgedKeys, time.Since(began).Round(time.Second))
	for i := range 3 {
		if got, err := c.client(i, 1).Get(t.Context(), "key/7"); err != nil || got.Status != http.StatusNotFound {
			t.Errorf("read of a purged key at %s: %v %v, want 404", harness.NodeName(i), got, err)
		}
	}
}

const scrubPeriod = time.Minute

// missingFileTimeout is the time allowed for a scrub to notice a missing file, and for the repair of the file's leaf
// (its part of the partition's digest). The scrub alone may take two periods.
const missingFileTimeout = 5 * scrubPeriod

func TestSystemVanishedFileIsRestored(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t, 3, "-scrub-period="+scrubPeriod.String())
	c.writeConcurrently(purgedKeys, func(client harness.Client, i int) (harness.Response, error) {
		return client.Put(t.Context(), fmt.Sprint("key-", i), "value")
	})
	poll.Until(t, repairTimeout, c.checkDigestsEqual)
	c.node(2).stop()
	files, err := filepath.Glob(filepath.Join(c.Nodes[2].DataPath, "keys", "p*", "k-key-7"))
	if err != nil || len(files) != 1 {
		t.Fatalf("files of the key: %q, %v", files, err)
	}
	if err := os.Remove(files[0]); err != nil {
		t.Fatal(err)
	}
	c.node(2).start()
	poll.Until(t, missingFileTimeout, func() error {
		if n := c.node(2).scrape().value(t, "estorajed_repair_leaves_acquitted_total", "result", "ok"); n != 1 {
			return fmt.Errorf("%.0f leaves were repaired, want 1", n)
		}
		return nil
	})
	if got := requireStatus(t, http.StatusOK)(c.client(2, 1).GetEventual(t.Context(), "key-7")); string(got.Body) != "value" {
		t.Errorf("the restored key reads %q, want \"value\"", got.Body)
	}
	poll.Until(t, damageRepairTimeout, func() error { // the store writes the journal first, and the key's file later
		_, err := os.Stat(files[0])
		return err
	})
	poll.Until(t, repairTimeout, c.checkDigestsEqual)
}
