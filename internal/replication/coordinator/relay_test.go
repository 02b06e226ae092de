package coordinator_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
	"github.com/estorajed/estorajed/internal/replication/replica/replicatest"
)

// A coldPeer has its values only on disk, so its promises carry no bytes.
type coldPeer struct {
	coordinator.Peer
	garbles bool // it sends other bytes than those of its record
}

func (p coldPeer) AskAsync(ctx context.Context, k key.Key, m register.Message, deadline time.Time, done func(register.Answer, error)) func() {
	return p.Peer.AskAsync(ctx, k, m, deadline, func(a register.Answer, err error) {
		a.Record.Value.Inline = nil
		done(a, err)
	})
}

func (p coldPeer) Read(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
	rec, body, err := p.Peer.Read(ctx, k)
	if p.garbles && body != nil {
		body = struct {
			io.ReadSeeker
			io.Closer
		}{strings.NewReader(strings.Repeat("x", int(rec.Value.Length))), body}
	}
	return rec, body, err
}

func (p coldPeer) Stage(ctx context.Context, id register.Stamp, body io.Reader, size int64) (register.Value, error) {
	value, err := p.Peer.Stage(ctx, id, body, size)
	return value, cmp.Or(ctx.Err(), err) // as on the wire
}

// newClusterThatNeedsRelay returns a cluster in which only n1 can supply the value of "k". n2 has missed it, and does
// not reach n1. n3 is down. n4 has no copy, and reaches n1 and n2.
func newClusterThatNeedsRelay(t *testing.T, value string, garbled bool) *cluster {
	c := newWideCluster(t, 4, 3, func(_ int, config *coordinator.Config, _ *replicatest.Store) {
		peer := config.Peer
		config.Peer = func(node ring.NodeID) coordinator.Peer { return coldPeer{peer(node), garbled} }
	})
	c.nodes[0].mustPut(t, "k", "old")
	synctest.Wait()
	c.nodes[0].cutFrom = c.nodes[1]
	c.nodes[0].mustPut(t, "k", value)
	synctest.Wait()
	c.nodes[2].knownDown.Store(true)
	c.nodes[2].down.Store(true)
	return c
}

func TestValueIsRelayedBetweenReplicasThatAreCutOffFromEachOther(t *testing.T) {
	for _, value := range []string{"short", strings.Repeat("long", register.InlineMax)} {
		t.Run(fmt.Sprint(len(value), " bytes"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newClusterThatNeedsRelay(t, value, false)
				c.nodes[3].expect(t, "k", value)
				c.nodes[1].expectOwnCopy(t, "k", value)
				if synctest.Wait(); countStaged(c) > 0 {
					t.Error("a value is still staged")
				}
			})
		})
	}
}

func TestWrongBytesAreNotRelayed(t *testing.T) {
	for _, value := range []string{"short", strings.Repeat("long", register.InlineMax)} {
		synctest.Test(t, func(t *testing.T) {
			c := newClusterThatNeedsRelay(t, value, true)
			_, _, err := c.nodes[3].Coordinator.Read(t.Context(), "k", false)
			if _, ok := errors.AsType[*register.QuorumError](err); !ok {
				t.Errorf("the read returned %v, want no quorum", err)
			}
			c.nodes[1].expectOwnCopy(t, "k", "old")
			if synctest.Wait(); countStaged(c) > 0 {
				t.Error("a value is still staged")
			}
		})
	}
}

func TestReadersShareASlowRelay(t *testing.T) {
	value := strings.Repeat("v", 1<<20)
	for _, tc := range []struct{ relay, retry time.Duration }{{time.Second, 0}, {8 * time.Second, 9 * time.Second}} {
		synctest.Test(t, func(t *testing.T) {
			c := newClusterThatNeedsRelay(t, value, false)
			c.nodes[1].chunkTime.Store(int64(tc.relay / 16))
			var readers sync.WaitGroup
			for i := range 8 {
				readers.Go(func() {
					time.Sleep(time.Duration(i) * 100 * time.Millisecond)
					if tc.retry > 0 { // the relay takes longer than a read may
						if _, _, err := c.nodes[3].Coordinator.Read(t.Context(), "k", false); err == nil {
							t.Error("a read succeeded before the value had arrived")
						}
						time.Sleep(tc.retry - coordinator.DefaultTimeout)
					}
					c.nodes[3].expect(t, "k", value)
				})
			}
			readers.Wait()
		})
	}
}
