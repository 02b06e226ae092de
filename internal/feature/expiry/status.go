package expiry

import (
	"sync/atomic"
	"time"
)

type counter = atomic.Uint64

type counts struct {
	expiredByReads, expiredBySweep, failed counter
	renewed, notRenewed                    counter
}

// Status describes an Expirer. Its counts begin at the node's start.
type Status struct {
	ExpiredByReads, ExpiredBySweep uint64
	Failed                         uint64 // deletes of due keys that failed
	Renewed, NotRenewed            uint64 // renewals that reads have asked for

	Queued  int           // keys in the sweep's queue
	Overdue time.Duration // how long ago the oldest key that this node should sweep became due

	Clocks int           // clocks that are heard, including this node's
	Offset time.Duration // this node's clock minus the median; with two medians, minus the one further away
}

// Status returns the state at this moment.
func (e *Expirer) Status() Status {
	c, now := &e.counts, e.config.Clock.read()
	s := Status{
		ExpiredByReads: c.expiredByReads.Load(), ExpiredBySweep: c.expiredBySweep.Load(), Failed: c.failed.Load(),
		Renewed: c.renewed.Load(), NotRenewed: c.notRenewed.Load(), Queued: e.queue.len(), Clocks: now.clocks,
	}
	if s.Offset = now.own.Sub(now.lower); s.Offset < now.upper.Sub(now.own) {
		s.Offset = now.own.Sub(now.upper)
	}
	for _, due := range e.queue.due(deadlineAt(now.lower)) {
		if e.config.Sweeps(due.key) {
			s.Overdue = now.lower.Sub(due.deadline.Time())
			break
		}
	}
	return s
}
