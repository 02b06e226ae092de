package virtual

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/cluster/peer"
	"github.com/estorajed/estorajed/internal/model/register"
)

// The heartbeat interval and timeout.
const (
	heartbeatInterval = 100 * time.Millisecond
	downAfter         = peer.DownAfter // a node that is silent for this long counts as down
)

// lossTimeout is longer than the limits of ordinary calls, so that lost messages put those limits to the test.
const lossTimeout = time.Minute

var (
	errDown = fmt.Errorf("%w: it is down", register.ErrUnreachable)
	errLost = errors.New("the connection was lost")
)

// A netPath is the network path from one node to another.
type netPath struct {
	*world
	from, to      *machine
	rng           *rng
	cut           atomic.Bool // messages do not arrive
	slow          atomic.Bool // many messages are late
	session       atomic.Pointer[session]
	lastHeartbeat time.Time // time of the last successful heartbeat; used only by netPath.sendHeartbeat
}

// A session is a connection between two nodes. It does not survive a restart of either node. When a session ends,
// requests in flight get no answer.
type session struct {
	*netPath
	from, to   *incarnation
	returnPath *netPath
	ctx        context.Context
	abort      context.CancelCauseFunc
}

// runHeartbeats simulates the heartbeats between all nodes until ctx ends.
func (w *world) runHeartbeats(ctx context.Context) {
	for range sleep.Every(ctx, heartbeatInterval) {
		for _, path := range w.paths {
			path.sendHeartbeat()
		}
	}
}

// sendHeartbeat simulates one heartbeat, which succeeds only if both directions work.
func (path *netPath) sendHeartbeat() {
	from, to, s := path.from.incarnation.Load(), path.to.incarnation.Load(), path.session.Load()
	now := time.Now()
	reachable := from != nil && to != nil && !path.from.isFrozen() && !path.to.isFrozen() && !path.cut.Load() && !path.reverse().cut.Load()
	if s != nil && (s.from != from || s.to != to) {
		path.dropSession(s) // one of the nodes is down or has restarted
	}
	switch {
	case reachable: // as between real nodes, a new session brings the other's clock at once
		path.lastHeartbeat = now
		if agreed, ok := to.median.Agreed(); ok {
			from.median.Adopt(agreed, 0)
		}
		from.median.Hear(to.id, to.replica.Wall(), 0)
	case s != nil && now.Sub(path.lastHeartbeat) > downAfter:
		path.dropSession(s)
	}
	if reachable && path.session.Load() == nil {
		s := &session{netPath: path, from: from, to: to, returnPath: path.reverse()}
		s.ctx, s.abort = context.WithCancelCause(context.Background())
		path.session.Store(s)
	}
}

func (path *netPath) reverse() *netPath { return path.pathBetween(path.to, path.from) }

func (path *netPath) dropSession(s *session) {
	if path.session.CompareAndSwap(s, nil) {
		s.abort(errLost)
		path.counts.inc("sessions lost")
	}
}

// resetSessions ends all sessions of a node, as the kernel does when a process exits.
func (w *world) resetSessions(m *machine) {
	for _, path := range w.paths {
		if s := path.session.Load(); s != nil && (path.from == m || path.to == m) {
			path.dropSession(s)
		}
	}
}

// pickDelayAndLoss decides at random how long a message takes, and whether it is lost.
func (path *netPath) pickDelayAndLoss() (delay time.Duration, lost bool) {
	if path.healed.Load() {
		return path.rng.duration(2 * ms), false
	}
	delay, lost = path.rng.duration(path.profile.maxDelay), path.rng.chance(path.profile.dropRate)
	if path.rng.chance(path.profile.lateRate) || path.slow.Load() && path.rng.chance(500) {
		path.counts.inc("messages late")
		delay = path.rng.duration(path.profile.maxLateDelay)
	}
	return delay, lost
}

// transmit simulates the network delay for one message, and reports whether the message arrives.
func (s *session) transmit(path *netPath, lossEvent string) bool {
	delay, dropped := path.pickDelayAndLoss()
	switch {
	case !s.wait(delay):
		return false
	case dropped:
		path.counts.inc(lossEvent)
		return false
	case path.cut.Load():
		path.counts.inc("messages into a cut")
		return false
	}
	return true
}

// breakUnless ends the session if a caller still waits for a lost message after lossTimeout. A real connection delivers
// a message or breaks. Calls with a long value rely on that, as their own limit is many minutes.
func (s *session) breakUnless(callerDone <-chan struct{}) {
	select {
	case <-time.After(lossTimeout):
		s.dropSession(s)
	case <-callerDone:
	case <-s.ctx.Done():
	}
}

// transmitChunk simulates the network delay for one chunk of a stream. The chunk is never lost, but waits while the
// path is cut. The result is false if the session ends.
func (s *session) transmitChunk(path *netPath) bool {
	delay, _ := path.pickDelayAndLoss()
	for s.wait(delay) {
		if !path.cut.Load() {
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
