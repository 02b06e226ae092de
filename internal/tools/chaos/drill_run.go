package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/testing/harness"
)

// The load of a drill is about 40 requests a second. The clients are many, so that a few stuck ones do not end it.
const (
	drillClients = 20
	drillPause   = time.Second // longest pause between two requests of a client
	drillWarmup  = 4 * time.Second
)

// runDrills runs drills until the time is up or their number is reached, and prints the figures.
func (o options) runDrills(ctx context.Context, out io.Writer) error {
	var scores []score
	defer func() { writeScores(out, o.seed, scores) }()
	began := time.Now()
	for d := range drawDrills(o.seed, o.nodes, o.kinds) {
		n := len(scores) + 1
		rec, err := o.runDrill(ctx, n, d)
		if err != nil {
			return fmt.Errorf("drill %d (%v): %w", n, d, err)
		}
		scores = append(scores, rec.score())
		scores[n-1].write(out, n)
		if n == o.count || o.count == 0 && time.Since(began) >= time.Duration(o.seconds)*time.Second {
			break
		}
	}
	return nil
}

// A drillRun is one drill in progress. It has a cluster of its own, because nodes remember earlier faults.
type drillRun struct {
	*campaign
	drillRecord
	cgroup   string
	observer atomic.Pointer[member] // the node that is asked for its verdict
}

func (o options) runDrill(ctx context.Context, n int, d drill) (rec drillRecord, err error) {
	r := &drillRun{cgroup: cgroupOf(o.dir), drillRecord: drillRecord{drill: d}}
	o.dir = filepath.Join(o.dir, fmt.Sprint("drill-", n))
	if err := os.Mkdir(o.dir, 0o700); err != nil {
		return rec, err
	}
	if r.campaign, err = o.newCampaign(io.Discard); err != nil {
		return rec, err
	}
	defer func() {
		r.balancer.Kill()
		for _, m := range r.members {
			m.Kill()
			err = errors.Join(err, m.disk.Unmount())
		}
		if err == nil && !o.keep {
			err = os.RemoveAll(o.dir)
		}
	}()
	for i := range r.members {
		m := r.members[(d.nodes[0]+i)%len(r.members)]
		// Users' nodes drain for longer, and do not scrub all the time.
		m.Flags = slices.DeleteFunc(m.Flags, func(f string) bool {
			return strings.HasPrefix(f, "-drain-delay") || strings.HasPrefix(f, "-scrub-period")
		})
		if !d.touches(m.String()) {
			r.observer.Store(m)
		}
	}
	if err := r.start(ctx); err != nil {
		return rec, err
	}
	if err := r.prepare(ctx); err != nil {
		return rec, err
	}
	if err := errors.Join(r.runUnderLoad(ctx, n, time.Duration(o.drillSeconds)*time.Second), errors.Join(r.report.violations...)); err != nil {
		return rec, err
	}
	r.sent = r.counted
	// A node that has panicked spoils the figures.
	return r.drillRecord, errors.Join(r.audit(ctx, r.observer.Load()), r.checkLogs(true, d.String()))
}

// runUnderLoad runs the drill while clients send requests through the balancer, and the verdict is watched.
func (r *drillRun) runUnderLoad(ctx context.Context, n int, length time.Duration) error {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	taskCtx, stop := context.WithCancel(ctx)
	defer stop()
	for i := range drillClients {
		ledger := harness.NewLedgerClient([]harness.Server{r.balancer}, fmt.Sprintf("drill/%d/", i), ledgerKeys, clientTimeout, r.newRNG(n, 3), r.requestRecorder(false, true))
		r.ledgers = append(r.ledgers, ledger)
		tasks.Go(func() { r.recordViolation(ledger.Run(taskCtx, drillPause, drillPause)) })
	}
	if err := sleep.For(ctx, drillWarmup); err != nil {
		return err
	}
	r.before, _ = r.observer.Load().look(ctx) // without an answer, the severity is empty
	r.from = time.Now()
	defer func() { r.to = time.Now() }()
	tasks.Go(func() { r.watchOverview(taskCtx) })
	tasks.Go(func() { r.watchDisk(taskCtx) })
	tasks.Go(func() { r.watchDelays(taskCtx) })
	if !r.drill.isHarmless() {
		return r.keepFaulty(ctx, length)
	}
	r.unfinished = r.operate(ctx)
	return r.sleepUntil(ctx, max(length, time.Since(r.from)+harmlessTail))
}
