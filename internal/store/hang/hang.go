// Package hang detects a disk that has stopped answering, and frees the requests that wait for it.
//
// A system call on such a disk can be neither canceled nor given a deadline. So a Detector times all calls of a file
// system (fs.go), and Call runs a request's work on a goroutine that the request can leave behind.
//
// Abandoned work keeps its locks, and finishes when the disk answers again. To the protocol it is a slow operation
// whose answer was lost. So nothing needs to be undone when the disk recovers.
package hang

import (
	"context"
	"fmt"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/base/stack"
	"github.com/estorajed/estorajed/internal/model/register"
)

const (
	// Timeout is how long an ordinary call may take before the disk counts as hung.
	Timeout = 10 * time.Second
	// bulkTimeout applies to calls that may have to write gigabytes, such as a sync of the whole file system.
	bulkTimeout   = 2 * time.Minute
	checkInterval = 250 * time.Millisecond
)

// A Detector tells whether a disk hangs. It is safe for concurrent use. A nil Detector never reports a hang.
type Detector struct {
	ordinary, bulk   calls
	hung             atomic.Pointer[chan struct{}] // closed while the disk hangs; replaced when it recovers
	syncs, idleSyncs syncTimes                     // of the journal, and of TimeIdleSyncs
}

// New makes a Detector; it starts nothing.
func New() *Detector {
	d := &Detector{}
	d.hung.Store(new(make(chan struct{})))
	return d
}

// Run checks the calls in progress until ctx ends. It calls changed when the disk begins to hang, and when it recovers.
func (d *Detector) Run(ctx context.Context, changed func(hung bool)) {
	was := false
	for range sleep.Every(ctx, checkInterval) {
		ordinary, bulk := d.ordinary.age(), d.bulk.age()
		hung := ordinary >= Timeout || bulk >= bulkTimeout
		switch {
		case hung == was:
			continue
		case hung:
			close(*d.hung.Load())
		default:
			d.hung.Store(new(make(chan struct{})))
		}
		was = hung
		changed(hung)
	}
}

// Hung returns a channel that is closed as soon as the disk hangs.
func (d *Detector) Hung() <-chan struct{} {
	if d == nil {
		return nil
	}
	return *d.hung.Load()
}

// Err returns register.ErrHung while the disk hangs, and otherwise nil.
func (d *Detector) Err() error {
	select {
	case <-d.Hung():
		return register.ErrHung
	default:
		return nil
	}
}

// calls counts the calls in progress without a lock, in two generations. New calls join the current generation. The
// generations swap roles only when the other one is empty, so its calls are at least as old as the last swap.
type calls struct {
	current atomic.Uint32 // index into running
	running [2]atomic.Int32
	checks  int // since the last swap; used only by age
}

// begin counts a call. The caller must add -1 to the result when the call has returned.
func (c *calls) begin() *atomic.Int32 {
	count := &c.running[c.current.Load()]
	count.Add(1)
	return count
}

// age returns a lower bound for the age of the oldest call. It must be called every checkInterval. It counts these
// checks instead of reading a clock, so a pause of the whole process does not look like a hang.
func (c *calls) age() time.Duration {
	c.checks++
	if older := 1 - c.current.Load(); c.running[older].Load() == 0 {
		c.current.Store(older)
		c.checks = 0
	}
	return time.Duration(c.checks) * checkInterval
}

// ErrAbandoned says that Call has stopped waiting for work that may still take effect. It wraps register.ErrHung.
var ErrAbandoned = fmt.Errorf("%w", register.ErrHung)

// Call returns the result of work, unless the disk hangs. If the disk hangs already, Call returns register.ErrHung
// without starting work. If it begins to hang meanwhile, Call returns ErrAbandoned. Once the abandoned work has ended,
// its result goes to discard, which may be nil.
func Call[T any](d *Detector, work func() (T, error), discard func(T)) (value T, err error) {
	if d == nil {
		return work()
	}
	hung := d.Hung()
	if err := d.Err(); err != nil {
		return value, err
	}
	type result struct {
		value T
		err   error
		panic any
	}
	done := make(chan result, 1)
	go func() {
		stack.Grow()
		var r result
		defer func() {
			if cause := recover(); cause != nil { // passed to the caller, which may recover from it
				r.panic = fmt.Sprintf("%v\n\n%s", cause, debug.Stack())
			}
			done <- r
		}()
		r.value, r.err = work()
	}()
	select {
	case r := <-done:
		if r.panic != nil {
			panic(r.panic)
		}
		return r.value, r.err
	case <-hung:
		if discard != nil {
			go func() { discard((<-done).value) }()
		}
		return value, ErrAbandoned
	}
}
