package repair

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

const lookGrace = 1 * time.Second // how long to wait for the other replicas once enough have answered

var errOverwritten = errors.New("the key was overwritten during the repair, so the version to be copied is no longer available")

// repairCopy brings a node's copy up to date. It returns the outcome and the number of bytes transferred. It first asks
// the replicas for their state of the key. The argument askLast names one replica that is asked only if the others'
// answers are inconclusive. If askLast is 0, all replicas are asked at once.
func (r *Repairer) repairCopy(ctx context.Context, k key.Key, node, askLast ring.NodeID) (result Result, bytes int64, err error) {
	c := NewCopyRepair(node, askLast)
	admitted := false
	for step := c.Step(time.Now()); step != CopyDone; step = c.Step(time.Now()) {
		r.stepCopy(ctx, k, c, step)
		if step == ReserveBytes && !admitted {
			admitted = true
			defer r.admit(ctx, bytesInFlight(c.reserved))()
		}
		if ctx.Err() != nil {
			c.Fail(ctx.Err())
		}
	}
	return c.Result()
}

// stepCopy carries out one step of a CopyRepair.
func (r *Repairer) stepCopy(ctx context.Context, k key.Key, c *CopyRepair, step CopyStep) {
	timeout := stepTimeout
	if step == SendUpdate && c.reserved > register.InlineMax {
		timeout = register.TransferTimeMax(c.reserved)
	}
	stepCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	switch step {
	case BeginSurvey:
		now := time.Now()
		_, set := r.locate(k)
		stamp, err := r.config.Clock.Stamp(stepCtx, 0)
		if err != nil {
			c.Fail(err)
			return
		}
		c.Begin(now, set, stamp)
	case AskReplicas:
		r.askReplicas(stepCtx, k, c.Requests(), c.Deliver)
		c.Asked()
	case SettleKey:
		c.Settled(r.config.Coordinator.Settle(stepCtx, k))
	case ReserveBytes:
		bytes := extraBytes(c.reserved+c.BytesToReserve()) - extraBytes(c.reserved)
		if r.acquireTokens(ctx, amount{bytes: bytes, push: c.node != r.config.Node}) {
			c.Reserved()
		}
	case ReadValue:
		m := c.Update()
		value, err := r.fetchValue(stepCtx, k, m.Record, m.Sources)
		if err != nil {
			c.Fail(err)
			return
		}
		c.SetValue(value)
	case SendUpdate:
		m := c.Update()
		replica := r.replica(m.To)
		if replica == nil {
			c.Fail(register.ErrUnreachable)
			return
		}
		c.Answered(replica.Ask(stepCtx, k, m))
	}
}

// askReplicas sends requests to several replicas at once. onAnswer receives each answer, and reports whether the
// answers so far are enough. After onAnswer returns true, the remaining replicas get at most lookGrace to answer.
func (r *Repairer) askReplicas(ctx context.Context, k key.Key, requests []register.Message, onAnswer func(from ring.NodeID, a register.Answer) (enough bool)) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type reply struct {
		from ring.NodeID
		register.Answer
	}
	replies := make(chan reply, len(requests))
	for _, m := range requests {
		go func() {
			a, _ := r.askReplica(ctx, k, m)
			replies <- reply{m.To, a}
		}()
	}
	var grace *time.Timer
	for range requests {
		a := <-replies
		if onAnswer(a.from, a.Answer) && grace == nil {
			grace = time.AfterFunc(lookGrace, cancel)
			defer grace.Stop()
		}
	}
}

// askReplica asks one replica, and merges the answer's timestamps into this node's clock. It returns an error if a
// timestamp is too far in the future.
func (r *Repairer) askReplica(ctx context.Context, k key.Key, m register.Message) (register.Answer, error) {
	replica := r.replica(m.To)
	if replica == nil {
		return register.Answer{}, register.ErrUnreachable
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	a, err := replica.Ask(ctx, k, m)
	if err == nil && m.To != r.config.Node {
		err = r.config.Clock.Merge(max(a.Clock, a.Record.Ballot.Time, a.Bound.Time))
	}
	if err != nil {
		return register.Answer{}, err
	}
	return a, nil
}

// fetchValue reads the value of rec from one of the sources, which are the replicas that reported rec's version. It
// prefers this node's own copy.
func (r *Repairer) fetchValue(ctx context.Context, k key.Key, rec *register.Record, sources []ring.NodeID) ([]byte, error) {
	cause := errOverwritten
	for _, local := range [...]bool{true, false} {
		for _, node := range sources {
			replica := r.replica(node)
			if replica == nil || (node == r.config.Node) != local {
				continue
			}
			b, err := readVersion(ctx, k, rec, replica)
			if err == nil {
				return b, nil
			}
			cause = fmt.Errorf("read the value: %w", err) // the error of a peer names that peer
		}
	}
	return nil, cause
}

// readVersion returns the value of a copy, provided that the copy has the same version as rec.
func readVersion(ctx context.Context, k key.Key, rec *register.Record, replica Replica) ([]byte, error) {
	got, body, err := replica.Read(ctx, k)
	if body != nil {
		defer body.Close()
	}
	switch {
	case err != nil:
		return nil, err
	case got.Version != rec.Version || got.Value.Length != rec.Value.Length || body == nil:
		return nil, errOverwritten
	case got.Value.Inline != nil:
		return got.Value.Inline, nil
	}
	b := make([]byte, rec.Value.Length)
	_, err = io.ReadFull(body, b)
	return b, err
}
