package virtual

import (
	"context"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
	"github.com/estorajed/estorajed/internal/replication/repair"
	"github.com/estorajed/estorajed/internal/replication/replica"
	"github.com/estorajed/estorajed/internal/store"
)

// checkedStore wraps a store and checks an invariant on every Put. Records with the same key and ballot must have the
// same version at all replicas.
type checkedStore struct {
	*store.Store
	node *incarnation
}

func (s checkedStore) Put(ctx context.Context, k key.Key, epoch uint64, rec register.Record) error {
	s.node.checkProposal(k, &rec)
	err := s.Store.Put(ctx, k, epoch, rec)
	if err == nil {
		s.node.chain.Expirer.Stored(k, &rec)
	}
	return err
}

// checkProposal fails the run if rec.Ballot was already used for k with a different version.
func (w *world) checkProposal(k key.Key, rec *register.Record) {
	w.mu.Lock()
	prev, ok := w.proposed[proposal{k, rec.Ballot}]
	w.proposed[proposal{k, rec.Ballot}] = rec.Version
	w.mu.Unlock()
	if ok && prev != rec.Version {
		w.fail("%s: ballot %v is used for two different versions, %v and %v", k, rec.Ballot, prev, rec.Version)
	}
}

// A proposal identifies one Paxos round by its key and ballot.
type proposal struct {
	key    key.Key
	ballot register.Stamp
}

func (in *incarnation) coordinatorEvents() coordinator.Events {
	c := in.counts
	return coordinator.Events{
		Overloaded: func(context.Context, string) { c.inc("coordinator: overloaded") },
		Waited:     func(context.Context, time.Duration) { c.inc("coordinator: waited") },
		Folded: func(_ context.Context, _ int, succeeded bool) {
			if succeeded {
				c.inc("coordinator: folds")
			} else {
				c.inc("coordinator: folds split")
			}
		},
		Forwarded: func(context.Context, ring.NodeID, string) { c.inc("coordinator: forwarded") },
		TakenOver: func(context.Context, ring.NodeID, ring.NodeID, error) { c.inc("coordinator: takeovers") },
		Hedged:    func(context.Context, ring.NodeID) { c.inc("coordinator: hedges") },
		Conflict:  func(context.Context, ring.NodeID, register.Phase, register.Stamp) { c.inc("coordinator: conflicts") },
		Settle:    func(context.Context, register.Stamp) { c.inc("coordinator: settled") },
	}
}

func (in *incarnation) replicaEvents() replica.Events {
	return replica.Events{
		Fetched: func(_ context.Context, _ ring.NodeID, _ int64, _ time.Duration, err error) {
			if err == nil {
				in.counts.inc("fetched from others")
			}
		},
		CeilingRaised: func(register.Time, time.Duration, bool, error) { in.counts.inc("ceilings") },
	}
}

func (in *incarnation) repairEvents() repair.Events {
	return repair.Events{
		Hinted: func(ring.NodeID, bool) { in.counts.inc("repair: hints") },
		Key: func(_ context.Context, _ key.Key, _ repair.Cause, result repair.Result, _ int64, _ error) {
			in.counts.inc("repair: " + string(result))
		},
		Purging: func(context.Context, key.Key, error) { in.counts.inc("repair: purges sent") },
	}
}
