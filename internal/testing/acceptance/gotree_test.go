package acceptance

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

const (
	treeConns    = 16
	minTreeFiles = 10_000
	treeTimeout  = 3 * time.Minute // for each part of the test; the whole test takes well under two minutes
)

// A sourceFile is one file of a real directory tree: its path is the key, its content the value.
type sourceFile struct {
	key   string
	size  int64
	sum   [sha256.Size]byte
	acked atomic.Bool // its write was acknowledged
}

// TestSystemGoSourceTree uploads Go's source tree over 16 connections, while the daemon is killed three times. It
// deletes half of the files and kills the daemon once more. Then it compares the remaining values with the original
// files: first over HTTP, then with standard tools in the stopped daemon's data directory.
func TestSystemGoSourceTree(t *testing.T) {
	root := goSource(t)
	files := readTree(t, root)
	s := newTestNode(t, t.TempDir())
	s.start()
	c := harness.NewClient(s.Daemon, treeConns)

	uploadWithKills(t, s, c, root, files, 3)
	var missing []*sourceFile
	for _, f := range files {
		if !f.acked.Load() {
			missing = append(missing, f)
		}
	}
	t.Logf("%d files, %d of them unacknowledged at the kills", len(files), len(missing))
	forEachFile(t, files, func(ctx context.Context, f *sourceFile) error { return verifyFile(ctx, c, f, !f.acked.Load()) })
	forEachFile(t, missing, func(ctx context.Context, f *sourceFile) error { return uploadFile(ctx, c, root, f) })

	kept, deleted := splitFiles(files)
	forEachFile(t, deleted, func(ctx context.Context, f *sourceFile) error { return deleteFile(ctx, c, f) })
	s.Kill()
	s.start()
	forEachFile(t, kept, func(ctx context.Context, f *sourceFile) error { return verifyFile(ctx, c, f, false) })
	forEachFile(t, deleted, func(ctx context.Context, f *sourceFile) error { return verifyDeleted(ctx, c, f) })

	s.stop()
	compareWithTools(t, s.DataPath, root, kept)
}

// goSource returns the folder of Go's own source.
func goSource(t *testing.T) string {
	t.Helper()
	out, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	root, err := filepath.EvalSymlinks(filepath.Join(strings.TrimSpace(string(out)), "src"))
	if err != nil {
		t.Fatal(err)
	}
	return root
}

// readTree returns all regular files below root, in the order of their paths, with their checksums.
func readTree(t *testing.T, root string) []*sourceFile {
	t.Helper()
	var files []*sourceFile
	err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		key, err := filepath.Rel(root, path)
		files = append(files, &sourceFile{key: key, size: int64(len(content)), sum: sha256.Sum256(content)})
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(files) < minTreeFiles {
		t.Fatalf("%s holds %d files, want at least %d", root, len(files), minTreeFiles)
	}
	return files
}

// uploadWithKills writes each file once, and kills and restarts the daemon at evenly spaced points of the upload. A
// failed write is not retried, so its file stays unacknowledged. The client continues with the next file once the
// daemon is ready again.
func uploadWithKills(t *testing.T, s testNode, c harness.Client, root string, files []*sourceFile, kills int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), treeTimeout)
	defer cancel()
	var next, acked atomic.Int64
	var wg sync.WaitGroup
	for range treeConns {
		wg.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(files)) && ctx.Err() == nil; i = next.Add(1) - 1 {
				if uploadFile(ctx, c, root, files[i]) != nil {
					_ = s.Ready(ctx) // if the daemon never recovers, ctx expires and the test fails
					continue
				}
				acked.Add(1)
			}
		})
	}
	for kill := range kills {
		threshold := int64(len(files) * (kill + 1) / (kills + 1))
		if err := poll.Await(ctx, func() error {
			if n := acked.Load(); n < threshold {
				return fmt.Errorf("%d files acknowledged", n)
			}
			return nil
		}); err != nil {
			t.Fatalf("before kill %d: %v", kill+1, err)
		}
		s.Kill()
		s.start()
	}
	wg.Wait()
	if ctx.Err() != nil {
		t.Fatalf("%d of %d files acknowledged within %v", acked.Load(), len(files), treeTimeout)
	}
}

// forEachFile runs the given function for each file over treeConns connections, and fails the test on errors.
func forEachFile(t *testing.T, files []*sourceFile, fn func(context.Context, *sourceFile) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), treeTimeout)
	defer cancel()
	var next atomic.Int64
	var wg sync.WaitGroup
	for range treeConns {
		wg.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(files)); i = next.Add(1) - 1 {
				if err := fn(ctx, files[i]); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	if t.Failed() {
		t.FailNow()
	}
}

// uploadFile writes a file's content to its key.
func uploadFile(ctx context.Context, c harness.Client, root string, f *sourceFile) error {
	content, err := os.ReadFile(filepath.Join(root, f.key))
	if err != nil {
		return err
	}
	got, err := c.Do(ctx, http.MethodPost, f.key, bytes.NewReader(content))
	if err != nil {
		return err
	}
	if got.Status != http.StatusCreated && got.Status != http.StatusOK {
		return &uploadError{f.key, got}
	}
	f.acked.Store(true)
	return nil
}

// verifyFile compares a key's value with its source file. Set maybeAbsent if the write was never acknowledged; a 404 is
// then accepted, too.
func verifyFile(ctx context.Context, c harness.Client, f *sourceFile, maybeAbsent bool) error {
	got, err := c.Get(ctx, f.key)
	if err != nil {
		return err
	}
	if maybeAbsent && got.Status == http.StatusNotFound {
		return nil
	}
	if got.Status != http.StatusOK || sha256.Sum256(got.Body) != f.sum {
		return fmt.Errorf("read %s: %d with %d bytes, %x; want %d bytes, %x",
			f.key, got.Status, len(got.Body), sha256.Sum256(got.Body), f.size, f.sum)
	}
	return nil
}

func deleteFile(ctx context.Context, c harness.Client, f *sourceFile) error {
	got, err := c.Delete(ctx, f.key)
	if err != nil {
		return err
	}
	if got.Status != http.StatusNoContent {
		return fmt.Errorf("delete %s: %s", f.key, got)
	}
	return nil
}

func verifyDeleted(ctx context.Context, c harness.Client, f *sourceFile) error {
	got, err := c.Get(ctx, f.key)
	if err != nil {
		return err
	}
	if got.Status != http.StatusNotFound || len(got.Body) != 0 {
		return fmt.Errorf("read deleted %s: %d with %d bytes, want an empty 404", f.key, got.Status, len(got.Body))
	}
	return nil
}

// splitFiles assigns the files alternately to two halves. Both halves include some empty files.
func splitFiles(files []*sourceFile) (kept, deleted []*sourceFile) {
	var keptEmpty bool
	for i, f := range files {
		if i%2 == 0 || f.size == 0 && !keptEmpty {
			kept = append(kept, f)
			keptEmpty = keptEmpty || f.size == 0
			continue
		}
		deleted = append(deleted, f)
	}
	return kept, deleted
}
