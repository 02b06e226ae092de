package repair

import (
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// Only a write's coordinator knows which replica has missed it. This file lets the coordinator say so, and the replica
// act on it.

// Owed returns the nodes for which this node has writes. Those in brief were only late with some answers, and the replay
// takes just a moment. Those in behind must compare their copies, as hints alone may not bring them everything.
//
// A node that cannot be reached counts only while it misses new writes. It gets the older ones from other replicas.
func (r *Repairer) Owed() (brief, behind []ring.NodeID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	isRecent := func(t time.Time) bool { return time.Since(t) <= health.BriefLag }
	for node, q := range r.hints.queues {
		switch {
		case !r.isUp(node) && !isRecent(q.missedAt):
		case q.result.WasDown, !q.began.IsZero() && !isRecent(q.began):
			behind = append(behind, node)
		default:
			brief = append(brief, node)
		}
	}
	for node, lostAt := range r.hintLostAt {
		if isRecent(lostAt) && !slices.Contains(behind, node) { // long enough for heartbeats to tell the node
			behind = append(behind, node)
		}
	}
	return brief, behind
}

// ReportBehind makes Owed name a node for a moment, as if a hint for it were lost.
func (r *Repairer) ReportBehind(node ring.NodeID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.hintLostAt[node] = time.Now()
}

// SetBehind notes whether this node may be missing writes right now. Its copies are incomplete meanwhile, and until a
// comparison that begins afterwards.
func (r *Repairer) SetBehind(behind bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if behind != r.filler.copies.behind {
		r.filler.copies.behind = behind
		r.resetCopies()
	}
}

// FellBehind notes that this node may have missed writes although it kept running. Its copies are incomplete until they
// have been compared again.
func (r *Repairer) FellBehind() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.resetCopies()
}

// resetCopies discards all comparisons. The caller holds r.mu.
func (r *Repairer) resetCopies() {
	r.filler.Update(r.config.Table())
	r.filler.copies.resetAll()
	r.fellBehind = true
}

// Incomplete returns, in ascending order, the partitions that this node holds and whose local copies are not known to
// be complete. It is cheap, does not block, and may be called before Run.
func (r *Repairer) Incomplete() []int {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.filler.Update(r.config.Table())
	return r.filler.copies.incomplete()
}
