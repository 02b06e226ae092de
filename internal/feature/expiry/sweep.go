package expiry

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

const (
	sweepInterval    = 500 * time.Millisecond
	sweepConcurrency = 64              // deletes at once; they share syncs
	sweepMax         = 1 << 12         // deletes in one pass
	retryDelay       = 5 * time.Second // after a delete has failed

	queueMax = 1 << 17          // keys in the queue
	horizon  = 10 * time.Minute // the queue holds the keys that are due within this time
	// A replica keeps a due key that another one should sweep for standby, so that it can take over at once. After that
	// it looks for the key only once in a horizon.
	standby = time.Minute

	scanLead = 30 * time.Second // the index is scanned this long before a deadline that the queue lacks
	scanRest = 10               // a scan is followed by a pause of this many times its duration
	scanPoll = time.Second
)

// Stored must be called for each record that this node has stored, including those from repair and moves.
func (e *Expirer) Stored(k key.Key, rec *register.Record) {
	e.queue.add(entry{key: k, ballot: rec.Ballot, version: rec.Version, deadline: rec.Deadline()})
}

// Busy reports whether due keys are being deleted without a rest.
func (e *Expirer) Busy() bool { return e.busy.Load() }

func (e *Expirer) sweepLoop(ctx context.Context) {
	for more := false; ctx.Err() == nil && (more || sleep.For(ctx, sweepInterval) == nil); {
		more = e.sweep(ctx)
	}
}

// sweep deletes due keys, oldest first. It reports whether more are waiting. Unlike a purge, it needs only a majority.
func (e *Expirer) sweep(ctx context.Context) (more bool) {
	now := e.config.Clock.read()
	if !now.trusted {
		e.busy.Store(false)
		return false
	}
	var g errgroup.Group
	g.SetLimit(sweepConcurrency)
	begun, began := 0, time.Now()
	isBusy := func() bool { return begun > 4*sweepConcurrency && time.Since(began) > time.Second }
	defer func() { e.busy.Store(isBusy()) }()
	for _, due := range e.queue.due(deadlineAt(now.lower)) {
		if more = begun == sweepMax; more || ctx.Err() != nil {
			break
		}
		if e.leftToOthers(due, now.lower) {
			e.queue.remove(due)
		} else if due.retry <= deadlineAt(now.lower) && e.config.Sweeps(due.key) {
			if begun++; isBusy() {
				e.busy.Store(true)
			}
			g.Go(func() error {
				e.sweepKey(ctx, due)
				return nil
			})
		}
	}
	_ = g.Wait()
	return more
}

func (e *Expirer) sweepKey(ctx context.Context, due entry) {
	err := e.expire(ctx, due.key, due.version, &e.counts.expiredBySweep)
	if err == nil || errors.Is(err, register.ErrPrecondition) {
		e.queue.remove(due) // if this copy is outdated, repair brings the newer one
		return
	}
	e.queue.postpone(due, deadlineAt(e.config.Clock.read().lower.Add(retryDelay)))
}

// leftToOthers reports whether a copy is past its standby. If so, it arranges for a later scan.
func (e *Expirer) leftToOthers(c entry, now time.Time) bool {
	if c.deadline > deadlineAt(now.Add(-standby)) || e.config.Sweeps(c.key) {
		return false
	}
	e.queue.lack(deadlineAt(now.Add(horizon)))
	return true
}

// scanLoop fills the queue from the index: after a start, and before a deadline that the queue had no place for.
func (e *Expirer) scanLoop(ctx context.Context) {
	for pause := time.Duration(0); sleep.For(ctx, pause) == nil; {
		began, now := time.Now(), e.config.Clock.read().lower
		if e.queue.advance(deadlineAt(now.Add(scanLead)), deadlineAt(now.Add(horizon))) && e.scan(ctx, now) != nil {
			e.queue.lack(0) // the index is being built
		}
		pause = max(scanPoll, min(scanRest*time.Since(began), horizon/2))
	}
}

func (e *Expirer) scan(ctx context.Context, now time.Time) error {
	r := inventory.ScanRequest{Limit: inventory.ScanEntriesMax}
	for ctx.Err() == nil {
		scan, err := e.config.Scan(r)
		if err != nil {
			return err
		}
		for _, s := range scan.Entries {
			if c := (entry{key: s.Key, ballot: s.Ballot, version: s.Version, deadline: s.Deadline}); c.deadline != 0 && !e.leftToOthers(c, now) {
				e.queue.add(c)
			}
		}
		if r.From = scan.End; r.From == "" {
			return nil
		}
	}
	return ctx.Err()
}
