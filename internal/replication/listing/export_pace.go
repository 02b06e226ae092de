package listing

import (
	"context"
	"io"
	"time"
)

const (
	// paceSlice is how long an export works at a stretch while the node has clients. A request that meets the export
	// waits about that long for a processor.
	paceSlice = 250 * time.Microsecond
	paceRatio = 4 // the pause is this many times as long as the work before it
	// pauseMax caps a pause. A long stretch was mostly a wait for the disk or the reader, which cost the clients nothing.
	pauseMax = 20 * time.Millisecond
	// idleAfter is how long a node must have had no clients before an export runs at full speed.
	idleAfter = 100 * time.Millisecond
)

// A pacer makes an export give way to clients. It is not safe for concurrent use.
type pacer struct {
	activity func() uint64
	seen     uint64    // the latest result of activity
	activeAt time.Time // when that result last changed
	busy     bool      // the node had clients at the last look
	resumed  time.Time // when the current stretch of work began
}

// pause sleeps if the export has worked for a slice, and the node has clients.
func (p *pacer) pause(ctx context.Context) error {
	now := time.Now()
	if p.resumed.IsZero() {
		p.resumed, p.seen = now, p.activity()
	}
	worked := now.Sub(p.resumed)
	if worked < paceSlice {
		return nil
	}
	if activity := p.activity(); activity != p.seen {
		p.seen, p.activeAt = activity, now
	}
	if p.busy = now.Sub(p.activeAt) < idleAfter; p.busy {
		time.Sleep(min(paceRatio*worked, pauseMax))
	}
	p.resumed = time.Now()
	return ctx.Err()
}

// A pacedReader pauses within a long value.
type pacedReader struct {
	ctx    context.Context
	source io.Reader
	pacer  *pacer
}

func (r pacedReader) Read(p []byte) (int, error) {
	if err := r.pacer.pause(r.ctx); err != nil {
		return 0, err
	}
	return r.source.Read(p)
}
