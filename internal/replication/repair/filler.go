package repair

import (
	"maps"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
)

const (
	fillsPerRing   = 128                    // one fill takes at most this fraction of the ring's partitions
	fillBackoffMin = 250 * time.Millisecond // delay before a failed fill is repeated; doubles up to fillBackoffMax
	fillBackoffMax = 15 * time.Second
)

// A Filler decides how this node completes its copies: after a start, after it was cut off, and when partitions move to
// it. It hands out fills. A fill is a Comparison of a few partitions with one of their current holders. Several fills
// may run at once, but no two share a partition, so each record is copied once.
//
// A Filler reads no clock and is not safe for concurrent use.
type Filler struct {
	table      *ring.Table
	moves      Verification
	copies     completeness
	claimed    map[int]bool // partitions of the running fills
	retries    map[source]fillRetry
	lastPicked map[ring.NodeID]int    // for each node, the value of picks when Next last picked that node
	picks      int                    // number of times that Next has picked a node
	isFar      func(ring.NodeID) bool // such a source is picked last; may be nil
}

// A source is a holder from which a partition can be filled.
type source struct {
	node ring.NodeID
	part int
}

// A fillRetry notes that the latest fill from a source did not succeed.
type fillRetry struct {
	due     time.Time
	backoff time.Duration
	err     error // nil if no step failed, as when the source's copy is damaged
}

// A Fill is one task that a Filler has handed out.
type Fill struct {
	Source ring.NodeID
	Parts  []int
	// NeedsFloor means that the caller must raise this node's floor before it calls Filler.Compared. A node that only
	// missed some writes has taken part in every purge, so its own floor is high enough.
	NeedsFloor bool

	table *ring.Table // the ring table when the fill began
	began uint64      // see completeness.noteCompared
}

// NewFiller returns the Filler of a node that has just started. Call Update before any other method.
func NewFiller(node ring.NodeID) *Filler {
	return &Filler{
		moves: NewVerification(node), copies: completeness{node: node},
		claimed: map[int]bool{}, retries: map[source]fillRetry{}, lastPicked: map[ring.NodeID]int{},
	}
}

// Update follows the ring table. It costs nothing if the table is the same as before.
func (f *Filler) Update(t *ring.Table) {
	if t == f.table {
		return
	}
	f.table = t
	f.moves.UpdateMoves(t)
	f.copies.update(t)
}

// Next claims the partitions of the next fill. Sources take turns, so that a node whose comparisons keep failing cannot
// block the others. Next returns false if there is nothing to do now. The caller ends each fill with Ended.
func (f *Filler) Next(now time.Time, isUp func(ring.NodeID) bool) (Fill, bool) {
	maps.DeleteFunc(f.retries, func(s source, _ fillRetry) bool { return !f.needs(s) || !isUp(s.node) })
	partsByNode, partsMax := map[ring.NodeID][]int{}, max(len(f.table.Sets)/fillsPerRing, 1)
	for part, set := range f.table.Sets {
		for _, node := range set.Current {
			s := source{node, part}
			if f.needs(s) && len(partsByNode[node]) < partsMax && !f.claimed[part] && isUp(node) && !f.retries[s].due.After(now) {
				partsByNode[node] = append(partsByNode[node], part)
			}
		}
	}
	if len(partsByNode) == 0 {
		return Fill{}, false
	}
	nodes := slices.Sorted(maps.Keys(partsByNode))
	if f.isFar != nil && slices.ContainsFunc(nodes, func(node ring.NodeID) bool { return !f.isFar(node) }) {
		nodes = slices.DeleteFunc(nodes, f.isFar)
	}
	node := slices.MinFunc(nodes, func(a, b ring.NodeID) int { return f.lastPicked[a] - f.lastPicked[b] })
	f.picks++
	f.lastPicked[node] = f.picks
	fill := Fill{Source: node, Parts: partsByNode[node], table: f.table, began: f.copies.resets}
	for _, part := range fill.Parts {
		f.claimed[part] = true
		fill.NeedsFloor = fill.NeedsFloor || f.moves.needs(node, part) || f.copies.copies[part].joined
	}
	return fill, true
}

func (f *Filler) needs(s source) bool {
	lc := &f.copies.copies[s.part]
	return lc.needs(s.node) && !lc.cutOff || f.moves.needs(s.node, s.part)
}

// Compared records the result of a fill's comparison, which must have reached ComparisonDone. See Fill.NeedsFloor.
func (f *Filler) Compared(fill Fill, c *Comparison) {
	for _, part := range c.pulled() {
		f.copies.noteCompared(fill.Source, part, fill.began)
	}
	if parts, _ := c.Complete(); fill.NeedsFloor {
		for _, part := range parts {
			f.moves.Compared(fill.Source, part, fill.table.Sets[part].Epoch)
		}
	}
}

// Ended releases a fill's partitions. Those that still need the same source are tried again later; err says why.
func (f *Filler) Ended(now time.Time, fill Fill, err error) {
	for _, part := range fill.Parts {
		delete(f.claimed, part)
		s := source{fill.Source, part}
		if !f.needs(s) || f.table.Sets[part].Epoch != fill.table.Sets[part].Epoch {
			delete(f.retries, s)
			continue
		}
		backoff := min(max(2*f.retries[s].backoff, fillBackoffMin), fillBackoffMax)
		f.retries[s] = fillRetry{due: now.Add(backoff), backoff: backoff, err: err}
	}
}

// Complete is Verification.Complete.
func (f *Filler) Complete(part int) (epoch uint64, complete bool) { return f.moves.Complete(part) }

// pending reports whether a fill of the partition is running or about to run. Rounds leave such a partition alone.
// They take over if its fills fail.
func (f *Filler) pending(part int, isUp func(ring.NodeID) bool) bool {
	return f.claimed[part] || slices.ContainsFunc(f.table.Sets[part].Current, func(node ring.NodeID) bool {
		s := source{node, part}
		return f.needs(s) && isUp(node) && f.retries[s].due.IsZero()
	})
}

// anyPending reports whether any partition is pending.
func (f *Filler) anyPending(isUp func(ring.NodeID) bool) bool {
	for part := range f.table.Sets {
		if f.pending(part, isUp) {
			return true
		}
	}
	return false
}

// obstacle returns the error of a failed fill that has not succeeded since, or "" if there is none.
func (f *Filler) obstacle() string {
	var latest fillRetry
	for s, retry := range f.retries {
		if retry.err != nil && f.needs(s) && retry.due.After(latest.due) {
			latest = retry
		}
	}
	if latest.err == nil {
		return ""
	}
	return latest.err.Error()
}
