//go:build system

package acceptance

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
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

// Of four nodes, two have slow disks. node_1 coordinates some writes, and forwards those of which it has no copy.
func TestSystemSlowRequestNamesItsStepAndItsReplicas(t *testing.T) {
	t.Parallel()
	needRoot(t)
	c := startTestCluster(t, 4, "-partitions=16", "-trace-sample=0")
	c.awaitMembers()
	first := c.client(0, 16)
	for _, d := range c.Nodes[2:] {
		tracer, err := harness.DelaySyncs(t.Context(), d.PID(), 1200*time.Millisecond)
		if err != nil {
			t.Fatal(err)
		}
		defer tracer.Detach()
	}
	concurrently(t, 48, func(i int) error {
		_, err := first.Put(t.Context(), fmt.Sprint(i), "v")
		return err
	})
	var recent apitypes.RecentRequests
	_, text := c.node(0).sendAs("", "", "/_requests", "")
	if err := json.Unmarshal([]byte(text), &recent); err != nil {
		t.Fatal(err)
	}
	seen := map[string]bool{}
	for _, r := range recent.Requests {
		if !r.Slow || r.Status != http.StatusCreated {
			continue
		}
		if r.Steps[0].Name == "forward" && r.Steps[0].Seconds >= 2 { // a coordinator was given up before it reported its steps
			r.Steps = r.Steps[1:]
		}
		if longest := r.Steps[0]; len(longest.WaitedFor) == 0 || slices.Contains(longest.WaitedFor, "node_1") || slices.Contains(longest.WaitedFor, "node_2") {
			t.Errorf("a write that %s has coordinated took %+v", r.Coordinator, r.Steps)
		}
		for _, step := range r.Steps {
			seen[fmt.Sprint(step.Name, " ", r.Coordinator == "node_1")] = true
		}
	}
	if !seen["accept true"] || !seen["accept false"] {
		t.Errorf("steps, and whether node_1 has coordinated: %v", seen)
	}
	wantMatches(t, c.Nodes[0].Log(), `slow request: .* steps="[^"]*accept [\d.]+s \(waited for node_[34]`)
}

func TestSystemUploadIsSlowOnlyIfTheClusterHoldsItUp(t *testing.T) {
	t.Parallel()
	needRoot(t)
	c := startTestCluster(t, 3, "-partitions=16")
	c.awaitMembers()
	upload := func(pause time.Duration) (slowUploads float64) {
		body := io.MultiReader(strings.NewReader(strings.Repeat("x", 100<<10)), pausingReader{t.Context(), pause})
		if got, err := c.client(0, 1).Do(t.Context(), http.MethodPut, "k", body); err != nil || got.Status/100 != 2 {
			t.Fatal(got, err)
		}
		return c.sumMetric("estorajed_coordinator_slow_uploads_total")
	}
	var counted float64
	poll.UntilTrue(t, outageTimeout, "a slow client's upload does not count", func() bool { // a busy machine may slow one, too
		before := counted
		counted = upload(time.Second)
		return counted == before
	})
	for _, d := range c.Nodes[1:] {
		tracer, err := harness.DelayCalls(t.Context(), d.PID(), "pwrite64", 1200*time.Millisecond)
		if err != nil {
			t.Fatal(err)
		}
		defer tracer.Detach()
	}
	if upload(0) == counted {
		t.Error("the latency objective has not seen an upload that waited for slow disks")
	}
	poll.UntilTrue(t, outageTimeout, "the log has the step", func() bool {
		return regexp.MustCompile(`steps="[^"]*stage [\d.]+s \(waited for node_[23]`).MatchString(c.Nodes[0].Log())
	})
}

// A pausingReader ends after a pause.
type pausingReader struct {
	ctx   context.Context
	pause time.Duration
}

func (r pausingReader) Read([]byte) (int, error) { return 0, cmp.Or(sleep.For(r.ctx, r.pause), io.EOF) }
