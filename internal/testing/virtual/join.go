package virtual

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/rebalance"
	"github.com/estorajed/estorajed/internal/store/disktest"
)

// maxTableDelay is how late a running node may learn of a new table.
const maxTableDelay = 200 * ms

// join starts the next machine with an empty disk. If the table gives it no partitions, the rebalancers move some to it.
func (w *world) join() *machine {
	m := w.machines[w.members.Add(1)-1]
	m.saved.Store(w.published.Load())
	m.start(disktest.New(rand.New(rand.NewPCG(w.seed, uint64(m.id)))), false, 0)
	return m
}

// runMoves runs the product's rebalancer, and follows the tables that any node publishes.
func (in *incarnation) runMoves(ctx context.Context) error {
	if in.profile.joiners == 0 {
		return nil
	}
	rebalancer := rebalance.New(rebalance.Config{Node: in.id, Name: ring.NodeID.String, View: in.view, AskMoves: in.askMoves, Publish: in.publish})
	in.wg.Go(func() { _ = rebalancer.Run(ctx) })
	for sleep.For(ctx, in.rng.duration(maxTableDelay)) == nil {
		in.waitWhileFrozen(ctx)
		in.adopt(ctx, in.published.Load())
	}
	return nil
}

func (in *incarnation) view() (rebalance.View, bool) {
	v := rebalance.View{Table: in.saved.Load(), Replicas: in.profile.replicas}
	for _, m := range in.machines[:in.members.Load()] {
		up := m == in.machine || in.linkTo(m.id).Up()
		v.Members = append(v.Members, rebalance.Member{Member: ring.Member{ID: m.id, Weight: 1}, Up: up, SupportsMoves: true})
	}
	return v, !in.isFrozen()
}

func (in *incarnation) askMoves(ctx context.Context, node ring.NodeID) (inventory.Digests, error) {
	if node == in.id {
		return in.repair.Digests(node, inventory.DigestRequest{}), nil
	}
	return in.linkTo(node).Digests(ctx, inventory.DigestRequest{})
}

func (in *incarnation) publish(ctx context.Context, prev, next *ring.Table) error {
	if in.waitWhileFrozen(ctx); ctx.Err() != nil || !in.published.CompareAndSwap(prev, next) {
		return errors.New("the table was not published")
	}
	in.counts.inc("tables published")
	return nil
}

// adopt does what node/joining.go does. The node discards a partition before it joins it. It discards one that it has
// left once all running nodes know that. After an error, the next call tries again.
func (in *incarnation) adopt(ctx context.Context, t *ring.Table) {
	allKnow := !slices.ContainsFunc(in.machines, func(m *machine) bool { return m.incarnation.Load() != nil && m.saved.Load() != t })
	for part, s := range t.Sets {
		joins, hasLeft := s.Joins(in.id) && in.store.Generation(part) < s.Epoch, allKnow && !s.Holds(in.id) && !in.store.Empty(part)
		if !joins && !hasLeft {
			continue
		}
		if in.store.Discard(ctx, part, s.Epoch) != nil {
			return
		}
		in.replica.Forget(func(k key.Key) bool { return ring.Partition(hash(k), partitions) == part })
	}
	if ctx.Err() == nil {
		in.saved.Store(t)
	}
}

func (in *incarnation) epoch(k key.Key) uint64 {
	_, part := locate(k)
	return in.partitionEpoch(part)
}

func (in *incarnation) partitionEpoch(part int) uint64 {
	return max(in.saved.Load().Sets[part].Epoch, in.store.Generation(part))
}

// describeMoving describes a join that has not ended. It returns "" if there is none.
func (w *world) describeMoving() string {
	t := w.published.Load()
	if slices.ContainsFunc(t.Sets, func(s ring.Set) bool { return len(s.Next) > 0 }) {
		return fmt.Sprintf("partitions are moving: %+v", t.Sets)
	}
	for _, m := range w.machines[w.profile.nodes:] {
		if !t.HasNode(m.id) {
			return fmt.Sprintf("%v has got no partition", m.id)
		}
	}
	return ""
}
