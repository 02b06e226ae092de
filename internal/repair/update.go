package repair

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/ring"
)

var errOverwritten = errors.New("the key was overwritten during the repair, so the version to be copied is no longer available")

// repairCopy brings a node's copy up to date. It returns the outcome and the number of bytes transferred. If askLast is
// not 0, that replica is asked only when the others' answers are inconclusive.
func (r *Repairer) repairCopy(ctx context.Context, k key.Key, node, askLast ring.NodeID) (result Result, bytes int64, err error) {
	c := NewCopyRepair(node, askLast)
	for step := c.Step(time.Now()); step != CopyDone; step = c.Step(time.Now()) {
		r.stepCopy(ctx, k, c, step)
		if ctx.Err() != nil {
			c.Fail(ctx.Err())
		}
	}
	r.refund(0, c.Unused())
	return c.Result()
}

// stepCopy carries out one step of a CopyRepair.
func (r *Repairer) stepCopy(ctx context.Context, k key.Key, c *CopyRepair, step CopyStep) {
	limited, cancel := context.WithTimeout(ctx, keyLimit)
	defer cancel()
	switch step {
	case BeginSurvey:
		now := time.Now()
		_, set := r.place(k)
		stamp, err := r.c.Clock.Stamp(limited, 0)
		if err != nil {
			c.Fail(err)
			return
		}
		c.Begin(now, set, stamp)
	case AskReplicas:
		r.ask(limited, k, c.Questions(), c.Deliver)
		c.Asked()
	case SettleKey:
		c.Settled(r.c.Coordinator.Settle(limited, k))
	case ReserveBytes:
		if r.acquireTokens(ctx, 0, c.Lacking()) {
			c.Reserved()
		}
	case ReadValue:
		m := c.Update()
		value, err := r.bytesOf(limited, k, m.Record, m.Sources)
		if err != nil {
			c.Fail(err)
			return
		}
		c.Provide(value)
	case SendUpdate:
		m := c.Update()
		replica := r.at(m.To)
		if replica == nil {
			c.Fail(register.ErrUnreachable)
			return
		}
		c.Answered(replica.Ask(limited, k, m))
	}
}

// ask sends questions to several replicas at once. onAnswer receives each answer, and reports whether the answers so
// far are enough. After it returns true, the remaining replicas get at most lookGrace to answer.
func (r *Repairer) ask(ctx context.Context, k key.Key, questions []register.Message, onAnswer func(from ring.NodeID, a register.Answer) (enough bool)) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type reply struct {
		from ring.NodeID
		register.Answer
	}
	replies := make(chan reply, len(questions))
	for _, m := range questions {
		go func() {
			a, _ := r.askReplica(ctx, k, m)
			replies <- reply{m.To, a}
		}()
	}
	var grace *time.Timer
	for range questions {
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
	to := r.at(m.To)
	if to == nil {
		return register.Answer{}, register.ErrUnreachable
	}
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	a, err := to.Ask(ctx, k, m)
	if err == nil && m.To != r.c.Node {
		err = r.c.Clock.Merge(max(a.Clock, a.Record.Ballot.Time, a.Rests.Time))
	}
	if err != nil {
		return register.Answer{}, err
	}
	return a, nil
}

// bytesOf reads the value of rec from one of the sources, which are the replicas that reported rec's version. It
// prefers this node's own copy.
func (r *Repairer) bytesOf(ctx context.Context, k key.Key, rec *register.Record, sources []ring.NodeID) ([]byte, error) {
	cause := errOverwritten
	for _, own := range [...]bool{true, false} {
		for _, node := range sources {
			from := r.at(node)
			if from == nil || (node == r.c.Node) != own {
				continue
			}
			b, err := read(ctx, k, rec, from)
			if err == nil {
				return b, nil
			}
			cause = fmt.Errorf("read at %v: %w", node, err)
		}
	}
	return nil, cause
}

// read returns the value of a copy, provided that the copy has the same version as rec.
func read(ctx context.Context, k key.Key, rec *register.Record, from Copies) ([]byte, error) {
	got, body, err := from.Read(ctx, k)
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
