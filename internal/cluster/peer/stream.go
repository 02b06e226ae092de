package peer

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Stage (the upload of a long value) and Fetch (its download) share this code. Both open a separate stream for each
// value, and end that stream if the transfer stalls.

var errStalled = errors.New("the transfer made no progress for too long")

// A watchdog runs a callback if a step of a transfer exceeds the time limit. The callback runs at most once.
type watchdog struct {
	timer   *time.Timer
	timeout time.Duration
}

func newWatchdog(timeout time.Duration, onStall func()) *watchdog {
	w := &watchdog{timer: time.AfterFunc(timeout, sync.OnceFunc(onStall)), timeout: timeout}
	w.timer.Stop()
	return w
}

// guard runs one step with the watchdog's timer armed.
func (w *watchdog) guard(fn func() error) error {
	w.timer.Reset(w.timeout)
	defer w.timer.Stop()
	return fn()
}

// transferError returns the reason why a transfer ended early. ctx and err come from the transfer's stream.
func (s *session) transferError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if s.ended() {
		return s.downError(false)
	}
	if status.Code(err) == codes.Unavailable { // the session will see the same failure soon
		return &DownError{Node: s.peer.name(), Since: time.Now(), Cause: stripGRPC(err)}
	}
	return stripGRPC(err)
}

// runWithWatchdog runs a stream's work in a goroutine of its own, so that the gRPC handler can return if the work
// stalls. Returning from the handler ends the stream, which is the only way to unblock a pending Send or Recv.
func (s *server) runWithWatchdog(work func(*watchdog) error) error {
	stalled := make(chan struct{})
	stallTimer := newWatchdog(s.peers.stallTimeout, func() { close(stalled) })
	done := make(chan error, 1)
	s.wg.Go(func() { done <- work(stallTimer) })
	select {
	case err := <-done:
		return err
	case <-stalled:
		return status.Error(codes.DeadlineExceeded, errStalled.Error())
	}
}

// piecePool holds buffers for the pieces in which a long value is sent.
var piecePool = sync.Pool{New: func() any { return new([pieceBytes]byte) }}
