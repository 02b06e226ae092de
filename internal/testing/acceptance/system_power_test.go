//go:build system

package acceptance

import (
	"context"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

const (
	powerCuts    = 8
	imageBytes   = 2 << 30 // the file is sparse
	darkPatience = 20 * time.Second
)

func TestSystemPowerCutLosesNoAcknowledgedWrite(t *testing.T) {
	t.Parallel()
	needRoot(t)
	seed := newSeed(t)
	rng := rand.New(rand.NewPCG(seed, seed))
	disk := newImage(t)
	disk.must(disk.Mount())
	s := newTestNode(t, t.TempDir())
	s.DataPath = filepath.Join(disk.Dir, "data")
	s.start()
	load := newWriters(harness.NewClient(s.Daemon, writerCount), writerCount, keysPerWriter, seed)

	var checkpoints float64
	for cut := range powerCuts {
		underLoad(t, load, 500+rng.Int64N(6000), func() {
			checkpoints += s.scrape().value(t, "estorajed_store_checkpoints_total", "result", "ok")
			if cut%2 == 0 {
				s.freeze()
				disk.must(disk.Cut())
				s.Kill()
				return
			}
			// Here the machine keeps running without its disk, as if a cable had been pulled. The daemon must notice
			// that. From here on acknowledgements prove nothing: ext4 lets an fdatasync succeed that was under way when
			// the file system was shut down.
			load.ignoreAnswers.Store(true)
			disk.must(disk.Cut())
			var said string
			eventually(t, darkPatience, notReady(s, &said))
			s.Kill()
		})
		load.ignoreAnswers.Store(false)
		disk.must(disk.Unmount())
		disk.must(disk.Mount())
		s.start()
		if err := load.audit(t.Context()); err != nil {
			t.Fatalf("after power cut %d: %v", cut+1, err)
		}
	}
	s.stop()
	t.Logf("%d operations acknowledged, %d power cuts, %.0f checkpoints between them", load.total(), powerCuts, checkpoints)
	if checkpoints == 0 {
		t.Error("no checkpoint completed before a power cut, so checkpoints were not tested")
	}
}

// freeze stops all threads of the daemon.
func (s testNode) freeze() {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), darkPatience)
	defer cancel()
	if err := s.Freeze(ctx); err != nil {
		s.t.Fatal(err)
	}
}

// An image is a harness.Image that fails the test on errors.
type image struct {
	harness.Image
	t *testing.T
}

func newImage(t *testing.T) image {
	t.Helper()
	parent := t.TempDir()
	i := image{harness.Image{File: filepath.Join(parent, "image"), Dir: filepath.Join(parent, "mount")}, t}
	i.must(i.Make(imageBytes))
	t.Cleanup(func() { unmount(t, i.Dir) })
	return i
}

func (i image) must(err error) {
	i.t.Helper()
	if err != nil {
		i.t.Fatal(err)
	}
}
