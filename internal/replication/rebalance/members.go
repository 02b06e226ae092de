package rebalance

import (
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// This file decides which members cannot hold partitions: those that stay down, are full, or run too old a release.

// replaceMissing marks a node as draining once it has been down for ReplaceAfter. The plan then moves its partitions to
// other nodes. No node is marked if fewer than v.Replicas nodes would remain to hold the copies.
func (r *Rebalancer) replaceMissing(v *View, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range v.Members {
		if wait, ok := r.replaceIn(v, v.Members[i], now); ok && wait < 0 {
			v.Members[i].State, v.Members[i].missing = ring.Draining, true
		}
	}
}

// replaceIn returns how long it is until other nodes take over the copies of a node that is down. ok is false if they
// will not. The caller holds mu.
func (r *Rebalancer) replaceIn(v *View, down Member, now time.Time) (wait time.Duration, ok bool) {
	since, known := r.lastUp[down.ID]
	if r.config.ReplaceAfter == 0 || !known || down.Up || down.State != ring.Active {
		return 0, false
	}
	holders := 0
	for _, m := range v.Members {
		lastUp, known := r.lastUp[m.ID]
		gone := known && !m.Up && now.Sub(lastUp) > min(goneAfter, r.config.ReplaceAfter)
		if m.State == ring.Active && m.Weight > 0 && m.ID != down.ID && !gone {
			holders++
		}
	}
	return r.config.ReplaceAfter - now.Sub(since), holders >= v.Replicas
}

// Missing reports whether a node has been down for so long that other nodes take over its copies.
func (r *Rebalancer) Missing(node ring.NodeID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.member(node).missing
}

// supportsMoves reports whether all nodes run a release that can move partitions. The first release of estorajed
// cannot: a node that runs it could lose acknowledged writes during a move. While such a node is a member, moves in
// progress are rolled back.
func (v *View) supportsMoves() bool {
	return !slices.ContainsFunc(v.Members, func(m Member) bool { return !m.SupportsMoves })
}

// isFull reports whether a node has no room for more partitions. The caller holds mu.
func (r *Rebalancer) isFull(node ring.NodeID, now time.Time) bool {
	since, known := r.lastFull[node]
	return r.member(node).Full || known && now.Sub(since) < fullRetryDelay
}
