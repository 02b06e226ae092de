package coordinator_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
	"github.com/estorajed/estorajed/internal/replication/replica/replicatest"
)

// A pacedCluster has three replicas whose uploads take time, and a fourth node without copies.
type pacedCluster struct {
	*cluster
	missed, scratches atomic.Int32
	noScratch         bool
}

// newPacedCluster takes each replica's time for 64 KiB.
func newPacedCluster(t *testing.T, chunkTimes ...time.Duration) *pacedCluster {
	c := &pacedCluster{}
	c.cluster = newWideCluster(t, 4, 3, func(_ int, config *coordinator.Config, _ *replicatest.Store) {
		config.OnMissedWrite = func(ring.NodeID, key.Key) { c.missed.Add(1) }
		config.Scratch = func(register.Stamp, int64) (coordinator.Scratch, error) {
			if c.scratches.Add(1); c.noScratch {
				return nil, register.ErrFull
			}
			return os.CreateTemp(t.TempDir(), "")
		}
	})
	for i, d := range chunkTimes {
		c.nodes[i].chunkTime.Store(int64(d))
	}
	return c
}

func (c *pacedCluster) lagOf(node ring.NodeID) (lag time.Duration) {
	for _, m := range c.nodes {
		lag = max(lag, m.Coordinator.Lags()[node])
	}
	return lag
}

// numbered returns a value in which no two chunks are alike.
func numbered(mebibytes int) string {
	var b strings.Builder
	for i := 0; b.Len() < mebibytes<<20; i++ {
		fmt.Fprint(&b, i, strings.Repeat("x", 999))
	}
	return b.String()
}

func timed(f func()) time.Duration {
	began := time.Now()
	f()
	return time.Since(began)
}

func (m *member) expectOwnCopy(t *testing.T, k key.Key, value string) {
	t.Helper()
	_, body, err := m.Replica.Read(t.Context(), k)
	if err != nil || body == nil {
		t.Fatalf("%v has no copy of %q: %v", m.id, k, err)
	}
	defer body.Close()
	if b, err := io.ReadAll(body); err != nil || string(b) != value {
		t.Errorf("the copy of %q at %v differs: %v", k, m.id, err)
	}
}

func TestThirdCopyTrailsBehindTheWrite(t *testing.T) {
	for _, tc := range []struct{ mebibytes, entry, scratches int }{{1, 0, 0}, {1, 3, 0}, {24, 1, 1}, {24, 3, 1}} {
		value := numbered(tc.mebibytes)
		synctest.Test(t, func(t *testing.T) {
			c := newPacedCluster(t, time.Millisecond, time.Millisecond, 50*time.Millisecond)
			alone := time.Duration(len(value)) * time.Millisecond / (64 << 10)
			if took := timed(func() { c.nodes[tc.entry].mustPut(t, "k", value) }); took > alone+time.Millisecond {
				t.Errorf("%+v: the write took %v, and its majority needs %v", tc, took, alone)
			}
			if n := c.nodes[tc.entry].Coordinator.Status().Trailing[3]; n != 1 {
				t.Errorf("%+v: %d uploads trail, want 1", tc, n)
			}
			time.Sleep(alone)
			if lag := c.lagOf(3); lag != alone {
				t.Errorf("%+v: the lag is %v, want %v", tc, lag, alone)
			}
			time.Sleep(49 * alone)
			c.nodes[2].expectOwnCopy(t, "k", value)
			if lag := c.lagOf(3); lag != 0 {
				t.Errorf("%+v: the lag is %v after the upload", tc, lag)
			}
			if c.missed.Load() != 0 || int(c.scratches.Load()) != tc.scratches || c.nodes[tc.entry].Coordinator.Status().Trailing[3] != 0 {
				t.Errorf("%+v: %d copies were left to repair, and %d scratch files made", tc, c.missed.Load(), c.scratches.Load())
			}
		})
	}
}

func TestSlowReplicaStandsInForOneThatDies(t *testing.T) {
	value := numbered(24)
	for _, diesAfter := range []time.Duration{350 * time.Millisecond, 0} {
		synctest.Test(t, func(t *testing.T) {
			c := newPacedCluster(t, time.Millisecond, time.Millisecond, 10*time.Millisecond)
			if diesAfter > 0 {
				time.AfterFunc(diesAfter, func() { c.nodes[1].down.Store(true) })
			} else { // between its upload and its accept
				c.nodes[1].store.Before = func(_ context.Context, call replicatest.Call) error {
					return map[bool]error{true: register.ErrFailed}[call.Method == "Put"]
				}
			}
			c.nodes[0].mustPut(t, "k", value)
			c.nodes[2].expectOwnCopy(t, "k", value)
		})
	}
}

func TestWriteKeepsToTheSlowestPaceIfNothingCanTrail(t *testing.T) {
	value := numbered(24)
	for name, setup := range map[string]func(*pacedCluster){
		"the disk is full":      func(c *pacedCluster) { c.noScratch = true },
		"the replica is of 0.5": func(c *pacedCluster) { c.nodes[2].link.Older = true },
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newPacedCluster(t, time.Millisecond, time.Millisecond, 10*time.Millisecond)
			setup(c)
			took := timed(func() { c.nodes[3].mustPut(t, "k", value) })
			time.Sleep(5 * time.Second)
			if c.nodes[2].expectOwnCopy(t, "k", value); took < time.Second || c.missed.Load() != 0 {
				t.Errorf("%s: the write took %v, and %d copies were left to repair", name, took, c.missed.Load())
			}
		})
	}
}

// Clients write as fast as they can, so the third replica's backlog fills up.
func TestOnlyAMuchSlowerReplicaIsLeftToRepair(t *testing.T) {
	const writes, alone = 600, 2 * time.Millisecond
	value := strings.Repeat("x", 128<<10)
	for _, tc := range []struct {
		name         string
		clients      int
		third, pause time.Duration
		kept         bool
	}{
		{"a little slower", 8, 1500 * time.Microsecond, 0, true},
		{"as fast, but for a pause", 8, time.Millisecond, 1500 * time.Millisecond, true},
		{"twenty times slower", 1, 20 * time.Millisecond, 0, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newPacedCluster(t, time.Millisecond, time.Millisecond, tc.third)
			c.nodes[2].uplink <- struct{}{}
			time.AfterFunc(tc.pause, func() { <-c.nodes[2].uplink })
			var slow atomic.Int32
			var clients sync.WaitGroup
			for client := range tc.clients {
				clients.Go(func() {
					for i := range writes / tc.clients {
						if timed(func() { _, _ = c.nodes[0].put(t.Context(), key.Key(fmt.Sprint(client, "/", i)), value) }) > 2*alone {
							slow.Add(1)
						}
					}
				})
			}
			clients.Wait()
			time.Sleep(time.Minute)
			if missed := c.missed.Load(); (missed == 0) != tc.kept || !tc.kept && slow.Load() > writes/10 {
				t.Errorf("%s: %d of %d copies were left to repair, and %d writes were slow", tc.name, missed, writes, slow.Load())
			}
			if stored := c.nodes[2].store.Calls("Put"); stored < writes {
				t.Errorf("%s: the third replica got only %d accepts", tc.name, stored)
			}
		})
	}
}

// The node that feeds a trailing upload hangs. The key must not stay locked at the replica that is now needed.
func TestTrailingAcceptYieldsWhenItsReplicaIsNeeded(t *testing.T) {
	value := numbered(1)
	synctest.Test(t, func(t *testing.T) {
		c := newPacedCluster(t, 0, 0, 2*time.Second)
		c.nodes[0].mustPut(t, "k", value)
		synctest.Wait()
		c.nodes[0].down.Store(true)
		c.nodes[0].knownDown.Store(true)
		if took := timed(func() { c.nodes[1].expect(t, "k", value) }); took > 1500*time.Millisecond {
			t.Errorf("the read took %v", took)
		}
		time.Sleep(time.Minute)
	})
}

func TestStoppingNodeEndsTrailingUploads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newPacedCluster(t, 0, 0, time.Second)
		c.nodes[0].mustPut(t, "k", numbered(4))
		if took := timed(c.nodes[0].Wait); took > coordinator.DefaultTimeout+time.Second || c.missed.Load() != 1 {
			t.Errorf("the stop took %v, and %d copies were left to repair", took, c.missed.Load())
		}
	})
}

func TestStalledMajorityIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newPacedCluster(t, 0, time.Minute, time.Minute)
		_, err := c.nodes[0].put(t.Context(), "k", numbered(1))
		if _, ok := errors.AsType[*register.QuorumError](err); !ok || !strings.Contains(err.Error(), "1 of 3 replicas answered (node #2 gave no answer, node #3 gave") {
			t.Errorf("got %v", err)
		}
		time.Sleep(time.Minute)
	})
}

// This test relies on the race detector: a chunk that is freed twice would carry the bytes of two writes.
func TestTrailingUploadsThatFailFreeTheirChunksOnce(t *testing.T) {
	value := numbered(1)
	synctest.Test(t, func(t *testing.T) {
		c := newPacedCluster(t, 0, 0, 10*time.Millisecond)
		for i := range 20 {
			c.nodes[0].mustPut(t, key.Key(fmt.Sprint(i)), value)
		}
		c.nodes[2].down.Store(true)
		time.Sleep(time.Minute)
		if left := c.nodes[0].Coordinator.Status().Trailing[3]; left != 0 || countStaged(c.cluster) != 0 {
			t.Errorf("%d uploads still trail, and %d values are staged", left, countStaged(c.cluster))
		}
	})
}
