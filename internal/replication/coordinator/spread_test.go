package coordinator_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
	"github.com/estorajed/estorajed/internal/replication/replica/replicatest"
)

func countStaged(c *cluster) (n int) {
	for _, m := range c.nodes {
		n += m.store.Staged()
	}
	return n
}

func TestLargeValueMayEnterAtAnyNode(t *testing.T) {
	value := strings.Repeat("a long value ", 100_000)
	for _, size := range []int64{-1, int64(len(value))} {
		for entry := range 5 {
			synctest.Test(t, func(t *testing.T) {
				c := newWideCluster(t, 5, 3, nil)
				m := c.nodes[entry]
				if _, err := m.Write(t.Context(), "k", put, strings.NewReader(value), size); err != nil {
					t.Fatal(err)
				}
				if n := c.nodes[3].store.Calls("Stage") + c.nodes[4].store.Calls("Stage"); n > 0 {
					t.Errorf("from n%d: staged at a node without a copy", entry+1)
				}
				time.Sleep(time.Minute)
				for _, m := range c.nodes {
					m.expect(t, "k", value)
				}
				if n := countStaged(c); n > 0 {
					t.Errorf("from n%d: %d values are still staged", entry+1, n)
				}
			})
		}
	}
}

func TestBodyOfUnknownLengthIsStored(t *testing.T) {
	c := newWideCluster(t, 4, 3, nil)
	for _, n := range []int{0, 1, register.InlineMax - 1, register.InlineMax, register.InlineMax + 1, 5 * register.InlineMax} {
		value := strings.Repeat("x", n)
		for _, size := range []int64{-1, int64(n)} {
			if _, err := c.nodes[3].Write(t.Context(), "k", put, strings.NewReader(value), size); err != nil {
				t.Fatalf("%d bytes with declared size %d: %v", n, size, err)
			}
			c.nodes[1].expect(t, "k", value)
		}
	}
}

func TestUnusedStagedValuesAreRemovedEverywhere(t *testing.T) {
	long := bytes.Repeat([]byte("x"), 5*register.InlineMax)
	errBody := errors.New("the digest does not match")
	for _, tc := range []struct {
		name    string
		body    io.Reader
		size    int64
		wantErr error
	}{
		{"the condition does not hold", bytes.NewReader(long), int64(len(long)), register.ErrPrecondition},
		{"reading the body fails", io.MultiReader(bytes.NewReader(long), errReader{errBody}), -1, errBody},
		{"the body is shorter than declared", bytes.NewReader(long), int64(len(long)) + 1, io.ErrUnexpectedEOF},
		{"the body is longer than declared", bytes.NewReader(long), int64(len(long)) - 1, io.ErrUnexpectedEOF},
		{"the body returns ErrUnexpectedEOF", io.MultiReader(bytes.NewReader(long), errReader{io.ErrUnexpectedEOF}), -1, io.ErrUnexpectedEOF},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newWideCluster(t, 5, 3, nil)
				m := c.nodes[4]
				m.mustPut(t, "k", "there")
				if _, err := m.Write(t.Context(), "k", putAbsent, tc.body, tc.size); !errors.Is(err, tc.wantErr) {
					t.Errorf("the write did not fail with the expected error: got %v", err)
				}
				synctest.Wait()
				if n := countStaged(c); n > 0 {
					t.Errorf("%d values are still staged", n)
				}
				m.expect(t, "k", "there")
			})
		})
	}
}

// The node that received a write may stall for so long that the replicas drop the staged value. Each replica then fails
// the accept with ErrNoBytes, and the write is not acknowledged.
func TestWriteWithoutStagedValuesIsNotAcknowledged(t *testing.T) {
	long := strings.Repeat("a long value ", 100_000)
	for _, entry := range []int{3, 0} { // a node without a copy, and the coordinator itself
		synctest.Test(t, func(t *testing.T) {
			var noBytesErrors atomic.Int64
			c := newWideCluster(t, 4, 3, func(_ int, config *coordinator.Config, s *replicatest.Store) {
				config.Events.Silent = func(_ context.Context, _ ring.NodeID, p register.Phase, cause error) {
					if p == register.Accept && errors.Is(cause, register.ErrNoBytes) {
						noBytesErrors.Add(1)
					}
				}
				s.Before = func(_ context.Context, c replicatest.Call) error {
					if c.Method == "Put" {
						s.Unstage(c.Record.Value)
					}
					return nil
				}
			})
			m := c.nodes[entry]
			m.mustPut(t, "k", "before")
			began := time.Now()
			_, err := m.put(t.Context(), "k", long)
			if _, unknown := errors.AsType[*register.UnknownError](err); !unknown {
				t.Errorf("from n%d: %v, want an UnknownError", entry+1, err)
			}
			if took := time.Since(began); took > register.WriteTimeMax+time.Second {
				t.Errorf("from n%d: the write took %v, want at most WriteTimeMax plus 1s", entry+1, took)
			}
			if noBytesErrors.Load() == 0 {
				t.Errorf("from n%d: no replica reported ErrNoBytes", entry+1)
			}
			for _, m := range c.nodes {
				m.expect(t, "k", "before")
			}
			m.mustPut(t, "k", "after")
		})
	}
}

// withStageHook configures the nodes with index i or higher to call hook before each Stage.
func withStageHook(i int, hook func(ctx context.Context) error) func(int, *coordinator.Config, *replicatest.Store) {
	return func(n int, _ *coordinator.Config, s *replicatest.Store) {
		s.Before = func(ctx context.Context, c replicatest.Call) error {
			if c.Method == "Stage" && n >= i {
				return hook(ctx)
			}
			return nil
		}
	}
}

func TestUploadSucceedsIfMajorityStages(t *testing.T) {
	long := strings.Repeat("a long value ", 100_000)
	stall := func(d time.Duration) func(context.Context) error {
		return func(context.Context) error { time.Sleep(d); return nil }
	}
	full := func(context.Context) error { return register.ErrFull }
	for _, tc := range []struct {
		name        string
		configure   func(int, *coordinator.Config, *replicatest.Store)
		setup       func(c *cluster)
		value       string
		maxDuration time.Duration
	}{
		{"one replica is full", withStageHook(2, full), nil, long, 0},
		{"one replica is known to be down", nil, func(c *cluster) { c.nodes[2].knownDown.Store(true) }, long, 0},
		{"one replica refuses", nil, func(c *cluster) { c.nodes[2].down.Store(true) }, long, 0},
		{"one replica stalls while the body is read", withStageHook(2, stall(time.Minute)), nil, long, 0},
		{"one replica stalls, and another starts late", func(n int, c *coordinator.Config, s *replicatest.Store) {
			withStageHook(0, stall([]time.Duration{0, 3 * time.Second, time.Minute, 0}[n]))(n, c, s)
		}, nil, long, 3 * time.Second},
		{"one replica stalls at the end of the body", withStageHook(2, stall(time.Minute)), nil, long[:3*register.InlineMax], 0},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newWideCluster(t, 4, 3, tc.configure)
				if tc.setup != nil {
					tc.setup(c)
				}
				began := time.Now()
				c.nodes[3].mustPut(t, "k", tc.value)
				if took := time.Since(began); took > tc.maxDuration {
					t.Errorf("the write took %v, want at most %v", took, tc.maxDuration)
				}
				c.nodes[1].expect(t, "k", tc.value)
				time.Sleep(2 * time.Minute)
				if n := countStaged(c); n > 0 {
					t.Errorf("%d values are still staged", n)
				}
			})
		})
	}
}

func TestUploadFailsUnlessMajorityStages(t *testing.T) {
	long := strings.Repeat("a long value ", 100_000)
	errOther := errors.New("something else")
	for _, tc := range []struct {
		name     string
		err      error
		wantErr  error
		wantText string
	}{
		{"two are full", register.ErrFull, register.ErrFull, "1 of 3 replicas answered (node #2 has a full disk, node #3 has a full disk); nothing was written"},
		{"two fail", errOther, errOther, "(node #2 failed: something else, node #3 failed: something else); nothing was written"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newWideCluster(t, 4, 3, withStageHook(1, func(context.Context) error { return tc.err }))
				_, err := c.nodes[3].put(t.Context(), "k", long)
				var quorumErr *register.QuorumError
				if !errors.As(err, &quorumErr) || !errors.Is(err, tc.wantErr) || !strings.Contains(err.Error(), tc.wantText) {
					t.Errorf("the write did not fail with the expected error: got %v", err)
				}
				synctest.Wait()
				if n := countStaged(c); n > 0 {
					t.Errorf("%d values are still staged", n)
				}
			})
		})
	}
	t.Run("two are known to be down, and the body is not even read", func(t *testing.T) {
		c := newWideCluster(t, 4, 3, nil)
		c.nodes[0].knownDown.Store(true)
		c.nodes[1].knownDown.Store(true)
		var quorumErr *register.QuorumError
		_, err := c.nodes[3].Write(t.Context(), "k", put, errReader{errOther}, int64(len(long)))
		if !errors.As(err, &quorumErr) {
			t.Errorf("the write did not fail with the expected error: got %v", err)
		}
	})
}

func TestInterruptedUploadLeavesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newWideCluster(t, 4, 3, withStageHook(1, func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := c.nodes[3].put(ctx, "k", strings.Repeat("a long value ", 100_000)); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the write did not fail with the expected error: got %v", err)
		}
		synctest.Wait()
		if n := countStaged(c); n > 0 {
			t.Errorf("%d values are still staged", n)
		}
	})
}

// The coordinator dies, and the next one uses the values that are staged already.
func TestTakeoverOfLargeWriteUsesStagedValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		long := strings.Repeat("a long value ", 100_000)
		c := newWideCluster(t, 5, 3, nil)
		c.nodes[0].dieOn = func(m register.Message) bool { return m.Phase == register.Accept }
		c.nodes[4].mustPut(t, "k", long)
		synctest.Wait()
		for _, m := range c.nodes[1:3] {
			rec, body, err := m.Replica.Read(t.Context(), "k")
			if err != nil || body == nil || rec.Value.Length != int64(len(long)) {
				t.Errorf("n%d: %+v, %v", m.id, rec, err)
			}
		}
		c.nodes[3].expect(t, "k", long)
	})
}

// One replica fails while the upload is still checking which other replicas are up. This test relies on the race
// detector to find bugs.
func TestUploadCountsFailuresWhileItBegins(t *testing.T) {
	c := newCluster(t, 5, func(_ int, config *coordinator.Config, _ *replicatest.Store) {
		peer := config.Peer
		config.Peer = func(node ring.NodeID) coordinator.Peer {
			runtime.Gosched()
			return peer(node)
		}
	})
	c.nodes[1].down.Store(true)
	c.nodes[4].knownDown.Store(true)
	for range 50 {
		c.nodes[0].mustPut(t, "k", strings.Repeat("v", register.InlineMax+1))
		c.waitIdle()
	}
}
