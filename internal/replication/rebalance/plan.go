package rebalance

import (
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
)

const (
	replanInterval = 10 * time.Second // minimum time before replanning, unless the members change
	replanFactor   = 20               // if planning took time d, the next plan waits at least replanFactor*d
)

// A plan is the target placement of the partitions. It is recomputed when the members change. It is also recomputed
// when the ring table changes, since another node may have started moves from a different plan. Replanning is safe,
// because each new plan builds on the moves that were already started. Planning a large ring takes seconds, so
// replanning after a table change is rate-limited.
type plan struct {
	table    *ring.Table // nil if the members allow no valid placement
	err      error       // why table is nil
	members  []ring.Member
	replicas int
	epoch    uint64    // epoch of the table that the plan was computed from
	replanAt time.Time // earliest time to recompute the plan, unless the members change
}

func (p *plan) update(v *View, now time.Time) {
	var members []ring.Member
	for _, m := range v.Members {
		members = append(members, m.Member)
	}
	if slices.Equal(members, p.members) && p.replicas == v.Replicas && (p.epoch == v.Table.Epoch || now.Before(p.replanAt)) {
		return
	}
	began := time.Now()
	p.members, p.replicas, p.epoch = members, v.Replicas, v.Table.Epoch
	p.table, p.err = ring.Plan(v.Table, members, v.Replicas)
	p.replanAt = now.Add(max(replanInterval, replanFactor*time.Since(began)))
}

// publishInterval returns the minimum interval between published tables, for a ring with the given number of
// partitions.
func publishInterval(partitions int) time.Duration {
	return stepInterval * time.Duration(max(1, partitions/largeRingSize))
}

// MinDuration returns a lower bound on the time that one node needs for the given number of moves. It counts only the
// time to publish ring tables, not the time to copy data.
func MinDuration(moves, partitions int) time.Duration {
	// Each batch of moves takes two tables: one starts it, and another ends it.
	return time.Duration(moves/maxConcurrentMoves+1) * 2 * publishInterval(partitions)
}
