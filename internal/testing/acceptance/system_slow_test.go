//go:build system

package acceptance

import (
	"bytes"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

func TestSystemSlowSyncsFailNoWrite(t *testing.T) {
	t.Parallel()
	needRoot(t)
	c := startTestCluster(t, 3, "-partitions=16")
	c.awaitMembers()
	for _, d := range c.Nodes {
		tracer, err := harness.DelaySyncs(t.Context(), d.PID(), 2*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		defer tracer.Detach()
	}
	concurrently(t, len(c.Nodes), func(i int) error {
		for n, size := range []int{1, 1 << 20, 1} {
			if got, err := c.client(i, 1).Put(t.Context(), fmt.Sprint(i, "/", n), strings.Repeat("x", size)); err != nil || got.Status != http.StatusCreated {
				return fmt.Errorf("write %d at node %d: %v, %w", n, i+1, got, err)
			}
		}
		return nil
	})
}

func TestSystemUploadsToAStalledDiskNeedLittleMemory(t *testing.T) {
	const uploads, memoryMax = 128, 256 << 20
	needRoot(t)
	image := newTestImage(t)
	image.must(image.Mount())
	c := newTestCluster(t, 3, "-partitions=16")
	c.Nodes[2].DataPath = filepath.Join(image.Dir, "data")
	c.start(nil)
	c.awaitMembers()
	defer freeze(t, image.Dir)()
	clients, value := c.clients(uploads), harness.MakeValue("k", 1, 8<<20)
	concurrently(t, uploads, func(i int) error {
		got, err := clients[0].Do(t.Context(), http.MethodPut, fmt.Sprint(i), bytes.NewReader(value))
		if err == nil && got.Status != http.StatusCreated {
			err = fmt.Errorf("upload %d: %v", i, got)
		}
		return err
	})
	for i, d := range c.Nodes {
		_, peak, err := d.Memory()
		if t.Logf("resident set of %s: %d MiB at the peak", harness.NodeName(i), peak>>20); err != nil || peak > memoryMax {
			t.Errorf("want at most %d MiB: %v", memoryMax>>20, err)
		}
	}
}
