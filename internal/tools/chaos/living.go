package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// noticeTimeout is how long a waiter may lag after a step. It is shorter than a long poll, whose end would hide a
// missed change.
const noticeTimeout = harness.WaiterPatience * 3 / 4

// livingKeys are the clients of one step that hold a lock with leases, or that wait for changes.
type livingKeys struct {
	lock           *harness.Lock
	history        *harness.Recorder
	polls, streams []*harness.Waiter // of the lock; of the hot keys
	stopWaiters    context.CancelFunc
	waiters        sync.WaitGroup
}

// livingCounts says how much the checks of all steps have covered.
type livingCounts struct{ holds, witnesses, changes int }

// startLivingKeys starts contenders for a lock, which run in clients until clientCtx ends. It also starts waiters, which
// run until close is called. They all use the balancer, a node that a fault affects, and another node.
func (c *campaign) startLivingKeys(ctx, clientCtx context.Context, clients *sync.WaitGroup, n int, s step, history *harness.Recorder) *livingKeys {
	l := &livingKeys{history: history, lock: &harness.Lock{Key: fmt.Sprint("lock/", n), Timeout: clientTimeout, OnRequest: c.requestRecorder(false, true)}}
	ctx, l.stopWaiters = context.WithCancel(ctx)
	node := n % len(c.members)
	if affected := s.faults[0].nodes; len(affected) > 0 {
		node = affected[0]
	}
	for _, server := range []harness.Server{c.balancer, c.members[node], c.members[(node+1)%len(c.members)]} {
		rng, poll, stream := c.newRNG(n, 4), harness.NewWaiter(server), harness.NewWaiter(server)
		l.polls, l.streams = append(l.polls, poll), append(l.streams, stream)
		clients.Go(func() { c.recordViolation(l.lock.Contend(clientCtx, server, rng)) })
		l.waiters.Go(func() { c.recordViolation(poll.Poll(ctx, l.lock.Key)) })
		l.waiters.Go(func() { c.recordViolation(stream.Follow(ctx, history.Prefix())) })
	}
	return l
}

func (l *livingKeys) close() {
	l.stopWaiters()
	l.waiters.Wait()
}

// checkLivingKeys checks the lock and the waiters, after the writes have ended and the cluster has recovered.
func (c *campaign) checkLivingKeys(ctx context.Context, l *livingKeys, s step) error {
	ctx, cancel := context.WithTimeout(ctx, noticeTimeout)
	defer cancel()
	reader := harness.NewClient(c.members[0], 1)
	defer reader.API.CloseIdleConnections()
	// A node that hears only one other clock may set a deadline by the wrong one. That lease ends late, as the manual says.
	mayEndLate := slices.ContainsFunc(s.faults, func(f fault) bool { return f.skew != 0 })
	if err := poll.Await(ctx, func() error { return l.checkLastStates(ctx, reader, mayEndLate) }); err != nil {
		return violationf("%s: %w", s, err)
	}
	holds, holdErr := l.lock.CheckHolders()
	witnesses, witnessErr := l.lock.CheckWitnesses(ctx, reader)
	if err := errors.Join(holdErr, witnessErr); err != nil {
		return violationf("%s: %w", s, err)
	}
	c.report.living.holds += holds
	c.report.living.witnesses += witnesses
	for _, w := range slices.Concat(l.polls, l.streams) {
		changes, _ := w.Counts()
		c.report.living.changes += changes
	}
	return nil
}

// checkLastStates returns an error unless the last lease has ended, and all waiters have heard what reads return.
func (l *livingKeys) checkLastStates(ctx context.Context, reader harness.Client, mayEndLate bool) error {
	lock, err := readETags(ctx, reader, l.lock.Key)
	if err != nil {
		return err
	}
	if lock[l.lock.Key] != "" && !mayEndLate {
		return fmt.Errorf("the last lease of %s does not end", l.lock.Key)
	}
	hot, err := readETags(ctx, reader, l.history.Keys()...)
	for i := range l.polls {
		err = errors.Join(err, l.polls[i].CheckSees(lock), l.streams[i].CheckSees(hot))
	}
	return err
}

// readETags returns the ETag of each key, or "" for an absent one.
func readETags(ctx context.Context, reader harness.Client, keys ...string) (map[string]string, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), clientTimeout) // a timeout must not hide what differs
	defer cancel()
	etags := map[string]string{}
	for _, key := range keys {
		resp, err := reader.Get(ctx, key)
		if err != nil || resp.Status != http.StatusOK && resp.Status != http.StatusNotFound {
			return nil, fmt.Errorf("cannot read %s: %s", key, harness.CauseOf(resp, err))
		}
		etags[key] = resp.ETag()
	}
	return etags, nil
}
