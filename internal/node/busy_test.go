package node

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/coordinator"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/ring"
)

// slowReplica is a fake replica that takes a second for each request.
type slowReplica struct{ coordinator.Local }

func (slowReplica) Ask(context.Context, key.Key, register.Message) (register.Answer, error) {
	time.Sleep(time.Second)
	return register.Answer{}, register.ErrStopped
}

func (slowReplica) Open(ctx context.Context, k key.Key, m register.Message) (register.Answer, io.ReadSeekCloser, error) {
	a, err := slowReplica{}.Ask(ctx, k, m)
	return a, nil, err
}

func (slowReplica) CanAnswerNow(key.Key, register.Message, bool) bool { return false }

func (slowReplica) Mend(ctx context.Context, _ key.Key, round func(ctx context.Context) (register.MendResult, error)) error {
	time.Sleep(time.Second)
	_, err := round(ctx)
	return err
}

// A slowPeer is a node whose replica is slow.
type slowPeer struct{ coordinator.Peer }

func (slowPeer) Up() bool { return true }

func (slowPeer) AskAsync(ctx context.Context, k key.Key, m register.Message, _ time.Time, done func(register.Answer, error)) func() {
	go func() { done(slowReplica{}.Ask(ctx, k, m)) }()
	return func() {}
}

// A slowBody is the body of a client that sends nothing for a while, and then goes away.
type slowBody struct{}

func (slowBody) Read([]byte) (int, error) {
	time.Sleep(time.Second)
	return 0, io.ErrUnexpectedEOF
}

// wallClock is a fake that takes its timestamps directly from time.Now.
type wallClock struct{}

func (wallClock) Stamp(context.Context, register.Time) (register.Stamp, error) {
	return register.Stamp{Time: register.TimeOf(time.Now()), Node: 1}, nil
}

func (wallClock) Merge(register.Time) error { return nil }

// Repair slows down while client requests are in progress. The Paxos rounds that repair starts (Mend and Settle) must
// not count as requests, or repair would throttle itself.
func TestRepairRoundsDoNotCountAsBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := &ring.Table{Epoch: 1, Sets: []ring.Set{{Epoch: 1, Current: []ring.NodeID{1, 2, 3}}}}
		p := &parts{coord: coordinator.New(coordinator.Config{
			Node: 1, Local: slowReplica{}, Clock: wallClock{}, Peer: func(ring.NodeID) coordinator.Peer { return slowPeer{} },
			Table: func() *ring.Table { return table }, Hash: func(key.Key) uint64 { return 0 },
		})}
		defer p.coord.Wait()
		for _, tc := range []struct {
			name string
			fn   func() error
			busy bool
		}{
			{"mend", func() error { return p.coord.Mend(t.Context(), "k") }, false},
			{"settle", func() error { return p.coord.Settle(t.Context(), "k") }, false},
			{"slow upload", func() error {
				_, err := p.coord.Write(t.Context(), "k", register.Change{Kind: register.Data}, slowBody{}, -1)
				return err
			}, false},
			{"read", func() error { _, _, err := p.coord.Read(t.Context(), "k", false); return err }, true},
		} {
			done := make(chan error)
			go func() { done <- tc.fn() }()
			synctest.Wait()
			select {
			case err := <-done:
				t.Errorf("%s returned %v immediately; want it to wait for the slow replicas", tc.name, err)
				continue
			default:
			}
			if got := p.busy(); got != tc.busy {
				t.Errorf("during %s, busy() = %v, want %v", tc.name, got, tc.busy)
			}
			if err := <-done; err == nil {
				t.Errorf("%s succeeded although every replica failed; want an error", tc.name)
			}
		}
	})
}
