package acceptance

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

const treeFailures = 4 * treeConns

// TestGoSourceTreeThroughTheBalancer loads the source of Go itself through the balancer into three nodes. One node is
// killed after a third of the files, and started again after two thirds. Then the test compares half of the files at
// each node and deletes them. Each node must then return 404 for the deleted files and still serve the rest.
func TestGoSourceTreeThroughTheBalancer(t *testing.T) {
	root := goSource(t)
	files := readTree(t, root)
	c := startTestCluster(t, 3)
	balanced := harness.NewClient(c.balanced(), treeConns)

	failed := loadThroughOutage(t, c, balanced, root, files, 2)
	t.Logf("%d files; requests that failed and were sent again: %v", len(files), failed)
	kept, deleted := split(files)
	everywhere(t, c, deleted, func(ctx context.Context, at harness.Client, f *source) error { return verify(ctx, at, f, false) })
	inParallel(t, deleted, func(ctx context.Context, f *source) error { return remove(ctx, balanced, f) })
	everywhere(t, c, kept, func(ctx context.Context, at harness.Client, f *source) error { return verify(ctx, at, f, false) })
	everywhere(t, c, deleted, gone)
}

// loadThroughOutage writes all files. It kills the victim when a third of them is acknowledged, and starts it again at
// two thirds. Failed writes are sent again, and counted by cause.
func loadThroughOutage(t *testing.T, c testCluster, through harness.Client, root string, files []*source, victim int) map[string]int {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), treePatience)
	defer cancel()
	var acked atomic.Int64
	var mu sync.Mutex // guards causes
	causes := map[string]int{}
	loaded := make(chan struct{})
	go func() {
		defer close(loaded)
		inParallel(t, files, func(ctx context.Context, f *source) error {
			for {
				err := load(ctx, through, root, f)
				if err == nil {
					acked.Add(1)
					return nil
				}
				if ctx.Err() != nil {
					return err
				}
				mu.Lock()
				causes[causeOfLoad(err)]++
				mu.Unlock()
			}
		})
	}()
	for _, step := range []struct {
		share int
		do    func()
	}{{len(files) / 3, c.Nodes[victim].Kill}, {2 * len(files) / 3, c.node(victim).start}} {
		if err := harness.Await(ctx, func() error {
			if n := acked.Load(); n < int64(step.share) {
				return fmt.Errorf("%d of %d files acknowledged", n, len(files))
			}
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		step.do()
	}
	<-loaded
	mu.Lock()
	defer mu.Unlock()
	failed := 0
	for _, n := range causes {
		failed += n
	}
	if failed > treeFailures { // allow for the requests in flight at the kill, plus a margin
		t.Errorf("%d requests failed, want at most %d: %v", failed, treeFailures, causes)
	}
	return causes
}

// A loadError is a response that does not acknowledge the write.
type loadError struct {
	key string
	got harness.Answer
}

func (e *loadError) Error() string { return fmt.Sprintf("write %s: %s", e.key, e.got) }

func causeOfLoad(err error) string {
	if e := (*loadError)(nil); errors.As(err, &e) {
		return harness.CauseOf(e.got, nil)
	}
	return harness.CauseOf(harness.Answer{}, err)
}

// everywhere runs the given function for each file at each node.
func everywhere(t *testing.T, c testCluster, files []*source, do func(context.Context, harness.Client, *source) error) {
	t.Helper()
	for i, at := range c.clients(treeConns) {
		inParallel(t, files, func(ctx context.Context, f *source) error {
			if err := do(ctx, at, f); err != nil {
				return fmt.Errorf("at %s: %w", harness.NodeName(i), err)
			}
			return nil
		})
	}
}
