package coordinator

import (
	"context"
	"errors"
	"time"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
)

var (
	errOnlyCopy = errors.New("there is no other copy to repair from: the key cannot be read until it is overwritten")
	errNoCopy   = errors.New("this node holds no copy of the key any more")
)

// Mend replaces this node's damaged copy of k with the result of a Paxos round among a majority of the other replicas.
// An undamaged copy is left as it is. Mend fails if there is no other copy. Other errors: *register.QuorumError,
// register.ErrOverload, context and store errors.
func (c *Coordinator) Mend(ctx context.Context, k key.Key) error {
	switch _, set := c.place(k); {
	case !set.Holds(c.node):
		return errNoCopy
	case len(set.Without(c.node).Current) == 0:
		return errOnlyCopy
	}
	// The round must not compete with this node's own writes.
	if err := c.take(ctx, k, c.patience, false); err != nil {
		return err
	}
	defer c.turns.leave(k)
	return c.local.Mend(ctx, k, func(ctx context.Context) (register.Found, error) {
		op := register.NewMend(c.node)
		r := proposer{Coordinator: c, k: k, op: op, until: time.Now().Add(c.patience)}
		defer r.close()
		if err := r.run(ctx); err != nil {
			return register.Found{}, err
		}
		rec, err := op.State()
		if err != nil {
			if quorum, is := errors.AsType[*register.QuorumError](err); is {
				err = quorum.Cause
			}
			// This node's own copy took no part in the round, so leave it out of the error's replica counts.
			return register.Found{}, c.newQuorumError(k, r.set.Without(c.node), err, r.exchanges())
		}
		found := register.Found{Epoch: r.set.Epoch, Record: rec, Floor: op.Floor()}
		for node := range r.set.Members() {
			if r.fan != nil && r.showed(node, rec.Version) {
				found.Sources = append(found.Sources, node)
			}
		}
		return found, nil
	})
}
