package coordinator

import (
	"context"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// fold runs one round for the caller's write and the writes that wait behind it (see register.Fold). The caller holds
// the key's turn. fold returns the operation of the caller's write, which is decided unless the round has failed. It
// returns nil if it has run no round.
func (c *Coordinator) fold(ctx context.Context, k key.Key, o register.Order, deadline time.Time) *register.Operation {
	if !o.CanFold() || ctx.Err() != nil {
		return nil
	}
	roundTime := 4 * time.Duration(c.acceptTime.Load()) // a fold fails in conflicts, and more may follow
	others := c.turns.takeFoldable(k, register.FoldMax-1, roundTime)
	if len(others) == 0 {
		return nil
	}
	writes := append(make([]register.Folded, 0, 1+len(others)), register.Folded{Order: o})
	for _, w := range others {
		writes = append(writes, register.Folded{Order: w.order})
	}
	ops := c.runFold(context.WithoutCancel(ctx), k, writes, deadline) // the round also serves other clients
	c.turns.handBack(k, others, ops[1:])
	return ops[0]
}

func (c *Coordinator) runFold(ctx context.Context, k key.Key, writes []register.Folded, deadline time.Time) []*register.Operation {
	if err := c.drawVersions(ctx, writes); err != nil {
		return make([]*register.Operation, len(writes)) // each write will meet the error on its own
	}
	f := register.NewFold(writes)
	f.Operation().UseCalendar(c.now)
	p := proposer{Coordinator: c, k: k, op: f.Operation(), deadline: deadline}
	defer p.close()
	_ = p.run(ctx) // after any failure the writes go on alone
	if !c.isSoleReplica(p.set) {
		for _, r := range f.States() {
			c.lineage.Remember(r)
		}
	}
	ops := f.Split()
	if c.events.Folded != nil {
		c.events.Folded(ctx, len(ops), ops[0].Decided())
	}
	return ops
}

// drawVersions gives each write a version above its ID.
func (c *Coordinator) drawVersions(ctx context.Context, writes []register.Folded) (err error) {
	for i := range writes {
		w := &writes[i]
		if err = c.identify(ctx, &w.Order); err != nil {
			return err
		}
		if w.Version, err = c.clock.Stamp(ctx, w.Order.Assignment.Operation.Time); err != nil {
			return err
		}
	}
	return nil
}
