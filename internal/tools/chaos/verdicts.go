package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// maxHold is how much longer a fault may last, so that the nodes' verdicts on it can be judged.
const maxHold = 12 * time.Second

// watchVerdicts compares each node's verdict with what requests at that node get, until the returned function is
// called. A contradiction is a violation.
func (c *campaign) watchVerdicts(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var checkers sync.WaitGroup
	c.judgedAt = make([]time.Time, len(c.members))
	for _, m := range c.members {
		checker := harness.NewVerdictChecker(m)
		checkers.Go(func() { checker.Watch(ctx, func(j harness.Judgement) { c.recordJudgement(m, j) }) })
	}
	return func() {
		cancel()
		checkers.Wait()
		c.lastWrite = time.Now() // the probes write, too
	}
}

func (c *campaign) recordJudgement(m *member, j harness.Judgement) {
	if j.Finding == harness.Contradicted {
		c.recordViolation(fmt.Errorf("the status of %s is wrong: %w", m, j.Err))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.report.verdicts[j.Finding]++
	switch {
	case j.Finding == harness.Silent: // there is nothing to wait for
		c.judgedAt[m.index] = time.Now()
	case !j.Probed.IsZero():
		c.judgedAt[m.index] = j.Probed
	}
}

// holdForVerdicts prolongs a step's faults until every node that answers has been probed during them. Most faults are
// too short for that. Only the first step of each name is prolonged, so that later ones still test short faults.
func (c *campaign) holdForVerdicts(ctx context.Context, s step, since time.Time) {
	if c.report.faults[s.name()] != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, maxHold)
	defer cancel()
	_ = poll.Await(ctx, func() error { // a timeout is ignored: a verdict that keeps changing cannot be judged
		c.mu.Lock()
		defer c.mu.Unlock()
		if slices.ContainsFunc(c.judgedAt, since.After) {
			return errors.New("a node was not probed yet")
		}
		return nil
	})
}

// checkVerdictsJudged returns an error if a full campaign has not judged both kinds of verdict. That is a failure of
// this tool. An outage is expected only if a step has cut nodes off from their quorums.
func (r *report) checkVerdictsJudged() error {
	if r.duration < minFullCampaign || len(r.violations) > 0 {
		return nil
	}
	if r.verdicts[harness.ServedAgreed] == 0 {
		return errors.New("no verdict that all keys can be served was judged")
	}
	for _, kind := range []faultKind{isolated, split, allIsolated, majorityKilled, majorityPaused} {
		if r.faults[string(kind)] != nil && r.verdicts[harness.OutageAgreed] == 0 {
			return fmt.Errorf("no verdict of an outage was judged, despite the fault %q", kind)
		}
	}
	return nil
}
