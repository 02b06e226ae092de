package acceptance

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

const maxTreeFailures = 4 * treeConns

// TestSystemGoSourceTreeThroughTheBalancer uploads Go's source tree through the balancer into three nodes. One node is
// killed after a third of the files, and started again after two thirds. Then the test verifies half of the files at
// each node, and deletes that half. Each node must then return 404 for the deleted files and still serve the rest.
func TestSystemGoSourceTreeThroughTheBalancer(t *testing.T) {
	root := goSource(t)
	files := readTree(t, root)
	c := startTestCluster(t, 3)
	balancerClient := harness.NewClient(c.startBalancer(), treeConns)

	failed := uploadDuringOutage(t, c, balancerClient, root, files, 2)
	t.Logf("%d files; requests that failed and were sent again: %v", len(files), failed)
	kept, deleted := splitFiles(files)
	forEachNodeAndFile(t, c, deleted, func(ctx context.Context, client harness.Client, f *sourceFile) error {
		return verifyFile(ctx, client, f, false)
	})
	forEachFile(t, deleted, func(ctx context.Context, f *sourceFile) error { return deleteFile(ctx, balancerClient, f) })
	forEachNodeAndFile(t, c, kept, func(ctx context.Context, client harness.Client, f *sourceFile) error {
		return verifyFile(ctx, client, f, false)
	})
	forEachNodeAndFile(t, c, deleted, verifyDeleted)
}

// uploadDuringOutage writes all files. It kills c.Nodes[victim] when a third of the files are acknowledged, and
// restarts that node at two thirds. Failed writes are sent again, and counted by cause.
func uploadDuringOutage(t *testing.T, c testCluster, client harness.Client, root string, files []*sourceFile, victim int) map[string]int {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), treeTimeout)
	defer cancel()
	var acked atomic.Int64
	var mu sync.Mutex // guards causes
	causes := map[string]int{}
	loaded := make(chan struct{})
	go func() {
		defer close(loaded)
		forEachFile(t, files, func(ctx context.Context, f *sourceFile) error {
			for {
				err := uploadFile(ctx, client, root, f)
				if err == nil {
					acked.Add(1)
					return nil
				}
				if ctx.Err() != nil {
					return err
				}
				mu.Lock()
				causes[uploadErrorCause(err)]++
				mu.Unlock()
			}
		})
	}()
	for _, step := range []struct {
		threshold int
		fn        func()
	}{{len(files) / 3, c.Nodes[victim].Kill}, {2 * len(files) / 3, c.node(victim).start}} {
		if err := poll.Await(ctx, func() error {
			if n := acked.Load(); n < int64(step.threshold) {
				return fmt.Errorf("%d of %d files acknowledged", n, len(files))
			}
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		step.fn()
	}
	<-loaded
	mu.Lock()
	defer mu.Unlock()
	failed := 0
	for _, n := range causes {
		failed += n
	}
	if failed > maxTreeFailures { // allow for the requests in flight at the kill, plus a margin
		t.Errorf("%d requests failed, want at most %d: %v", failed, maxTreeFailures, causes)
	}
	return causes
}

// An uploadError is a response that does not acknowledge the write.
type uploadError struct {
	key  string
	resp harness.Response
}

func (e *uploadError) Error() string { return fmt.Sprintf("write %s: %s", e.key, e.resp) }

func uploadErrorCause(err error) string {
	if e := (*uploadError)(nil); errors.As(err, &e) {
		return harness.CauseOf(e.resp, nil)
	}
	return harness.CauseOf(harness.Response{}, err)
}

// forEachNodeAndFile runs the given function for each file at each node.
func forEachNodeAndFile(t *testing.T, c testCluster, files []*sourceFile, fn func(context.Context, harness.Client, *sourceFile) error) {
	t.Helper()
	for i, client := range c.clients(treeConns) {
		forEachFile(t, files, func(ctx context.Context, f *sourceFile) error {
			if err := fn(ctx, client, f); err != nil {
				return fmt.Errorf("at %s: %w", harness.NodeName(i), err)
			}
			return nil
		})
	}
}
