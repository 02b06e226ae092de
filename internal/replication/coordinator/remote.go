package coordinator

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// writeTimeReserve is the time that a delegated write sets aside for its Paxos rounds. The write stops waiting behind
// other writes of its key when only this much time is left.
const writeTimeReserve = 250 * time.Millisecond

// Execute coordinates a write that another node delegated by Peer.Execute. The sender (the entry node) sets the highest
// ballot that the write may use, o.Assignment.MaxBallot. Ballots are timestamps, so MaxBallot acts as a deadline. That
// deadline limits how long the write waits behind other writes of the key. Once Execute has sent an accept, it
// continues until the write is decided, even if ctx ends.
func (c *Coordinator) Execute(ctx context.Context, k key.Key, o register.Order) register.Report {
	report := c.execute(ctx, k, o)
	if now, err := c.clock.Stamp(ctx, 0); err == nil {
		report.Clock = now.Time
	}
	return report
}

// errExpired says that a delegated write (an order) arrived after its deadline or too close to it. The order was in
// transit for too long, or the two nodes' clocks are far apart. Execute returns this node's time in Report.Clock, so
// that the entry node can give its next order a later deadline.
var errExpired = errors.New("the forwarded write arrived after its deadline or too close to it")

func (c *Coordinator) execute(ctx context.Context, k key.Key, o register.Order) register.Report {
	if err := c.clock.Merge(o.Clock); err != nil {
		return register.Report{Err: err}
	}
	if err := c.admit(ctx); err != nil {
		return register.Report{Err: err}
	}
	defer c.running.Add(-1)
	began := time.Now()
	defer c.latencies.observeSince(began)
	deadline := began.Add(c.timeoutFor(o.Value))
	if o.Assignment.MaxBallot.IsZero() {
		return c.coordinate(ctx, k, o, c.timeout, deadline)
	}
	now, err := c.clock.Stamp(ctx, 0)
	if err != nil {
		return register.Report{Err: err}
	}
	last := o.Assignment.MaxBallot.Time.Wall()
	budget, remaining := last.Sub(o.Clock.Wall()), last.Sub(now.Time.Wall())
	if o.Assignment.MaxBallot.Less(now) {
		return register.Report{Err: c.newExpiredError(k)}
	}
	report := c.coordinate(ctx, k, o, max(min(c.timeout, remaining-writeTimeReserve), 0), deadline)
	if errors.Is(report.Err, register.ErrOverload) && remaining < budget/2 {
		report.Err = c.newExpiredError(k) // the order arrived late, so it had little time to wait for other writes
	}
	return report
}

// newExpiredError wraps errExpired in a *register.QuorumError, which tells the entry node that no accept was sent.
func (c *Coordinator) newExpiredError(k key.Key) error {
	partition, set := c.locate(k)
	n := len(slices.Collect(set.Members()))
	return &register.QuorumError{Partition: partition, Answered: n, Replicas: n, RetryAfter: retryAfter, Cause: errExpired}
}

// Get coordinates a linearizable read that another node forwarded by Peer.Get. It returns the same errors as Read.
func (c *Coordinator) Get(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
	if err := c.admit(ctx); err != nil {
		return register.Record{}, nil, err
	}
	defer c.running.Add(-1)
	defer c.latencies.observeSince(time.Now())
	if rec, body, ok, err := c.readSoleCopy(ctx, k); ok {
		return rec, body, err
	}
	_, set := c.locate(k)
	return c.read(ctx, k, set)
}

// Settle proposes the newest state of k again to all reachable replicas, so that a majority accepts it. Afterwards
// those replicas hold the same state, unless another write intervenes. Errors: *register.QuorumError, context errors.
func (c *Coordinator) Settle(ctx context.Context, k key.Key) error {
	p := proposer{Coordinator: c, k: k, op: register.NewSettle(), deadline: time.Now().Add(c.timeout), askAll: true}
	defer p.close()
	if err := p.run(ctx); err != nil {
		return err
	}
	_, err := p.op.State()
	return err
}
