package virtual

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/peer"
	"github.com/estorajed/estorajed/internal/register"
)

// The heartbeat interval and timeout.
const (
	heartbeatInterval = 100 * time.Millisecond
	downAfter         = peer.DownAfter // a node that is silent for this long counts as down
)

var (
	errDown = fmt.Errorf("%w: it is down", register.ErrUnreachable)
	errLost = errors.New("the connection was lost")
)

// A way is the network path from one node to another.
type way struct {
	*world
	from, to *machine
	random   *rng
	cut      atomic.Bool // messages do not arrive
	slow     atomic.Bool // many messages are late
	session  atomic.Pointer[session]
	heard    time.Time // time of the last successful heartbeat; used only by way.sendHeartbeat
}

// A session is a connection between two nodes, and does not survive a restart of either. When it ends, requests in
// flight get no answer.
type session struct {
	*way
	from, to *life
	back     *way
	ctx      context.Context
	end      context.CancelCauseFunc
}

// beat simulates the heartbeats between all nodes until ctx ends.
func (w *world) beat(ctx context.Context) {
	tick := time.NewTicker(heartbeatInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		for _, way := range w.ways {
			way.sendHeartbeat()
		}
	}
}

// sendHeartbeat simulates one heartbeat, which succeeds only if both directions work.
func (y *way) sendHeartbeat() {
	from, to, s := y.from.life.Load(), y.to.life.Load(), y.session.Load()
	now := time.Now()
	reached := from != nil && to != nil && !y.from.isFrozen() && !y.to.isFrozen() && !y.cut.Load() && !y.back().cut.Load()
	switch {
	case s != nil && (s.from != from || s.to != to):
		y.drop(s) // one of the nodes is down or has restarted
	case reached:
		y.heard = now
	case s != nil && now.Sub(y.heard) > downAfter:
		y.drop(s)
	}
	if reached && y.session.Load() == nil {
		s := &session{way: y, from: from, to: to, back: y.back()}
		s.ctx, s.end = context.WithCancelCause(context.Background())
		y.session.Store(s)
	}
}

func (y *way) back() *way { return y.between(y.to, y.from) }

func (y *way) drop(s *session) {
	if y.session.CompareAndSwap(s, nil) {
		s.end(errLost)
		y.counts.one("sessions lost")
	}
}

// reset ends all sessions of a node, as the kernel does when a process exits.
func (w *world) reset(of *machine) {
	for _, y := range w.ways {
		if s := y.session.Load(); s != nil && (y.from == of || y.to == of) {
			y.drop(s)
		}
	}
}

// pickDelayAndLoss decides at random how long a message takes, and whether it is lost.
func (y *way) pickDelayAndLoss() (delay time.Duration, lost bool) {
	if y.over.Load() {
		return y.random.within(2 * ms), false
	}
	delay, lost = y.random.within(y.p.delay), y.random.chance(y.p.lost)
	if y.random.chance(y.p.late) || y.slow.Load() && y.random.chance(500) {
		y.counts.one("messages late")
		delay = y.random.within(y.p.lateMost)
	}
	return delay, lost
}

// transmit simulates the network delay for one message, and reports whether the message arrives.
func (s *session) transmit(y *way, lost string) bool {
	delay, gone := y.pickDelayAndLoss()
	switch {
	case !s.wait(delay):
		return false
	case gone:
		y.counts.one(lost)
		return false
	case y.cut.Load():
		y.counts.one("messages into a cut")
		return false
	}
	return true
}

// transmitChunk simulates the network delay for one chunk of a stream. The chunk is never lost, but waits while the path is
// cut. The result is false if the session ends.
func (s *session) transmitChunk(y *way) bool {
	delay, _ := y.pickDelayAndLoss()
	for s.wait(delay) {
		if !y.cut.Load() {
			return true
		}
		delay = heartbeatInterval
	}
	return false
}

// wait waits for d. It returns false if the session ends first.
func (s *session) wait(d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-s.ctx.Done():
		return false
	}
}
