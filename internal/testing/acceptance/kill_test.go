package acceptance

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/seeds"
)

const (
	kills              = 10
	writerCount        = 16
	keysPerWriter      = 25
	loadTimeout        = 60 * time.Second       // timeout for the load between two kills, which takes about 1 s
	recoveryKillWindow = 100 * time.Millisecond // a second kill comes within this time, while the daemon recovers
)

func TestKilledNodeLosesNoAcknowledgedWrite(t *testing.T) {
	t.Parallel()
	seed := seeds.First(t)
	rng := rand.New(rand.NewPCG(seed, seed))
	s := newTestNode(t, t.TempDir())
	s.start()
	load := newWriters(harness.NewClient(s.Daemon, writerCount), writerCount, keysPerWriter, seed)

	for kill := range kills {
		underLoad(t, load, 500+rng.Int64N(4000), s.Kill)
		if kill%3 == 2 { // sometimes the daemon is killed again while it recovers
			if err := s.Launch(); err != nil {
				t.Fatal(err)
			}
			<-time.After(time.Duration(rng.Int64N(int64(recoveryKillWindow)))) // deliberate sleep: kill at a random time
			s.Kill()
		}
		s.start()
		if err := load.audit(t.Context()); err != nil {
			t.Fatalf("after kill %d: %v", kill+1, err)
		}
	}
	s.stop()
	s.start()
	if err := load.audit(t.Context()); err != nil {
		t.Fatalf("after a clean stop: %v", err)
	}
	for op := range load.acks {
		if op != harness.OpIfStale && load.acks[op].Load() == 0 { // OpIfStale is always refused and counts as OpNoChange
			t.Errorf("no operation of kind %d was acknowledged: the test proves nothing about them", op)
		}
	}
	t.Logf("%d operations acknowledged, %d kills", load.total(), kills)
}

// Values take another path above register.InlineMax, and are split into blocks of that size.
func TestValuesOfBoundaryLengthsSurviveAKill(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			c := newTestCluster(t, nodes)
			c.start(nil)
			values := map[string]string{}
			put := func(key, value string, body io.Reader) {
				values[key] = value
				if got, err := c.client(0, 1).Do(t.Context(), http.MethodPut, key, body); err != nil || got.Status != http.StatusCreated {
					t.Fatalf("PUT %s: %v, %v", key, got, err)
				}
			}
			for _, boundary := range []int{1, 4096, register.InlineMax, 2 * register.InlineMax} {
				for length := boundary - 1; length <= boundary+2; length++ {
					value := strings.Repeat("v", length)
					put(fmt.Sprint("sized/", length), value, strings.NewReader(value))
					put(fmt.Sprint("chunked/", length), value, io.MultiReader(strings.NewReader(value)))
				}
			}
			for _, d := range c.Nodes {
				d.Kill()
			}
			c.start(nil)
			for key, want := range values {
				if got, err := c.client(nodes-1, 1).Get(t.Context(), key); err != nil || got.Status != http.StatusOK || string(got.Body) != want {
					t.Errorf("GET %s: status %d with %d bytes, %v", key, got.Status, len(got.Body), err)
				}
			}
		})
	}
}

// underLoad runs the writers until the given number of additional operations has been acknowledged. It then calls
// injectFault while they are still running, and returns once all writers have stopped.
func underLoad(t testing.TB, load *writers, acks int64, injectFault func()) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), loadTimeout)
	defer cancel()
	done := make(chan error, 1)
	target := load.total() + acks
	go func() { done <- load.run(ctx) }()
	err := poll.Await(ctx, func() error {
		if n := load.total(); n < target && len(done) == 0 {
			return context.DeadlineExceeded
		}
		return nil
	})
	injectFault()
	cancel()
	if violation := <-done; violation != nil {
		t.Fatal(violation)
	}
	if err != nil || load.total() < target {
		t.Fatalf("%d of %d operations acknowledged within %v: %v", load.total()-target+acks, acks, loadTimeout, load.stopReason())
	}
}
