//go:build system

package acceptance

import (
	"context"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/seeds"
)

const (
	powerCuts       = 8
	imageBytes      = 2 << 30 // the file is sparse
	powerCutTimeout = 20 * time.Second
)

func TestSystemPowerCutKeepsCertificatesAndTokens(t *testing.T) {
	t.Parallel()
	needRoot(t)
	disk := newTestImage(t)
	disk.must(disk.Mount())
	cutPower := func() {
		disk.must(disk.CutPower())
		disk.must(disk.Unmount())
		disk.must(disk.Mount())
	}
	certs, tokens := filepath.Join(disk.Dir, "certs"), filepath.Join(disk.Dir, "tokens.yaml")

	if _, err := security.Issue(certs, []security.Holder{{Name: "node_1", Hosts: []string{"localhost"}}}); err != nil {
		t.Fatal(err)
	}
	cutPower()
	if _, err := security.OpenCertificates(filepath.Join(certs, "node_1")); err != nil {
		t.Errorf("the certificates after a power cut: %v", err)
	}

	if _, err := token.Add(tokens, token.Token{Name: "prometheus", Metrics: true}); err != nil {
		t.Fatal(err)
	}
	cutPower()
	if got, err := token.Open(tokens); err != nil || got.Count() != 1 {
		t.Errorf("the token is missing after a power cut (%v)", err)
	}
}

func TestSystemPowerCutLosesNoAcknowledgedWrite(t *testing.T) {
	t.Parallel()
	needRoot(t)
	seed := seeds.First(t)
	rng := rand.New(rand.NewPCG(seed, seed))
	disk := newTestImage(t)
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
				disk.must(disk.CutPower())
				s.Kill()
				return
			}
			// Here the machine keeps running without its disk, as if a cable had been pulled. The daemon must notice
			// that. If an fdatasync is in progress at the cut, ext4 may report success although the data is lost. So
			// the writers must ignore acknowledgements from here on.
			load.ignoreResponses.Store(true)
			disk.must(disk.CutPower())
			var readyText string
			poll.Until(t, powerCutTimeout, notReady(s, &readyText))
			s.Kill()
		})
		load.ignoreResponses.Store(false)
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

// Parallel tests start programs all the time. Until its exec, each child holds a copy of every open file.
func TestSystemImageUnmountsWhileProgramsStart(t *testing.T) {
	t.Parallel()
	needRoot(t)
	disk := newTestImage(t)
	ctx, cancel := context.WithCancel(t.Context())
	var starter sync.WaitGroup
	defer starter.Wait()
	defer cancel()
	starter.Go(func() {
		for ctx.Err() == nil {
			_ = harness.RunTool("true")
		}
	})
	for range 20 {
		disk.must(disk.Mount())
		disk.must(disk.CutPower())
		disk.must(disk.Unmount())
	}
}

// freeze stops all threads of the daemon.
func (n testNode) freeze() {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(n.t.Context(), powerCutTimeout)
	defer cancel()
	if err := n.Freeze(ctx); err != nil {
		n.t.Fatal(err)
	}
}

// A testImage is a harness.Image that fails the test on errors.
type testImage struct {
	harness.Image
	t *testing.T
}

func newTestImage(t *testing.T) testImage {
	t.Helper()
	parent := t.TempDir()
	i := testImage{harness.Image{File: filepath.Join(parent, "image"), Dir: filepath.Join(parent, "mount")}, t}
	i.must(i.Create(imageBytes))
	t.Cleanup(func() { unmount(t, i.Dir) })
	return i
}

func (i testImage) must(err error) {
	i.t.Helper()
	if err != nil {
		i.t.Fatal(err)
	}
}
