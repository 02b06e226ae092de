package coordinator

import (
	"context"
	"errors"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

var (
	errOnlyCopy = errors.New("there is no other copy to repair from: the key cannot be read until it is overwritten")
	errNoCopy   = errors.New("this node holds no copy of the key any more")
)

// Mend replaces this node's damaged copy of k. It gets the new contents from a Paxos round, which needs a majority of
// the other replicas. An undamaged copy is left as it is. Mend fails if there is no other copy. Other errors:
// *register.QuorumError, register.ErrOverload, context and store errors.
func (c *Coordinator) Mend(ctx context.Context, k key.Key) error {
	switch _, set := c.locate(k); {
	case !set.Holds(c.node):
		return errNoCopy
	case len(set.Without(c.node).Current) == 0:
		return errOnlyCopy
	}
	// Lock the key, so that the round does not compete with this node's own writes.
	if _, err := c.acquireTurn(ctx, k, c.timeout, register.Order{}); err != nil {
		return err
	}
	defer c.turns.release(k)
	return c.local.Mend(ctx, k, func(ctx context.Context) (register.MendResult, error) {
		op := register.NewMend(c.node)
		p := proposer{Coordinator: c, k: k, op: op, deadline: time.Now().Add(c.timeout)}
		defer p.close()
		if err := p.run(ctx); err != nil {
			return register.MendResult{}, err
		}
		rec, err := op.State()
		if err != nil {
			if quorumErr, ok := errors.AsType[*register.QuorumError](err); ok {
				err = quorumErr.Cause
			}
			// This node's own copy took no part in the round, so leave it out of the error's replica counts.
			return register.MendResult{}, c.newQuorumError(k, p.set.Without(c.node), err, p.exchanges())
		}
		found := register.MendResult{Epoch: p.set.Epoch, Record: rec, Floor: op.Floor()}
		for node := range p.set.Members() {
			if p.fanout != nil && p.showed(node, rec.Version) {
				found.Sources = append(found.Sources, node)
			}
		}
		return found, nil
	})
}
