package rebalance

import (
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/ring"
)

// A plan is the target placement of the partitions. It is recomputed when the members change. It is also recomputed
// periodically during moves, since another node may follow a different plan. Replanning is safe, because each new plan
// builds on the moves that were already started. Planning a large ring takes seconds, so periodic replanning is
// rate-limited.
type plan struct {
	table    *ring.Table // nil if the members allow no valid placement
	failure  error       // why table is nil
	members  []ring.Member
	replicas int
	epoch    uint64    // epoch of the table that the plan was computed from
	due      time.Time // earliest time to recompute the plan for unchanged members
}

func (p *plan) update(v *View, now time.Time) {
	var members []ring.Member
	for _, m := range v.Members {
		members = append(members, m.Member)
	}
	if slices.Equal(members, p.members) && p.replicas == v.Replicas && (p.epoch == v.Table.Epoch || now.Before(p.due)) {
		return
	}
	began := time.Now()
	p.members, p.replicas, p.epoch = members, v.Replicas, v.Table.Epoch
	p.table, p.failure = ring.Plan(v.Table, members, v.Replicas)
	p.due = now.Add(max(planPause, planShare*time.Since(began)))
}

// pause returns the minimum interval between published tables, for a ring with the given number of partitions.
func pause(partitions int) time.Duration { return period * time.Duration(max(1, partitions/sizeShare)) }

// Duration returns a lower bound on the time that one node needs for the given number of moves. It counts only the time
// to publish ring tables, not the time to copy data.
func Duration(moves, partitions int) time.Duration {
	return time.Duration(moves/movesAtOnce+1) * 2 * pause(partitions) // one table starts a batch, another ends it
}

// A tally tracks the progress of a rebalancing.
type tally struct {
	left      int       // partitions that are not where they should be
	most      int       // highest value of tally.left since it was last 0
	began     time.Time // when tally.left reached that highest value
	changed   time.Time // when the table last changed, or when tally.left was last 0
	completed uint64    // number of completed moves
	takenBack uint64
	counted   time.Time
}

func (t *tally) count(left int, held bool, now time.Time) {
	if held {
		t.began = t.began.Add(now.Sub(t.counted)) // exclude time spent paused or canceled from the estimate
	}
	t.counted = now
	if left == 0 {
		t.changed, t.most = now, 0
	}
	if left > t.most {
		t.most, t.began = left, now
	}
	t.left = left
}

// end estimates the remaining time from the pace so far. It returns 0 if there is no progress to estimate from.
func (t *tally) end(now time.Time) time.Duration {
	if t.most == t.left {
		return 0
	}
	return now.Sub(t.began) / time.Duration(t.most-t.left) * time.Duration(t.left)
}
