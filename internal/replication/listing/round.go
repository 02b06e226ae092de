package listing

import (
	"errors"
	"maps"
	"slices"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// spareEntries are asked for beyond the need, so that a few tombstones or an uneven spread cost no second round.
const spareEntries = 16

// A Round collects the nodes' answers for one range of keys, under one ring table.
type Round struct {
	cursor  *Cursor
	table   *ring.Table
	hash    func(key.Key) uint64
	held    map[ring.NodeID]int // how many partitions each node holds
	answers []*answer           // those that count
	refused map[ring.NodeID]error
	stale   bool
}

// An answer is one node's scan, under the round's table.
type answer struct {
	node     ring.NodeID
	entries  []inventory.Summary // those that the merge has not passed yet
	end      string
	abstains map[int]bool
	suspect  map[inventory.LeafID]bool
	indexed  map[inventory.LeafID]bool
}

var (
	errOlderTable = errors.New("it has an older ring table")
	errNewerTable = errors.New("it has a newer ring table than the node that was asked")
	errBadAnswer  = errors.New("its answer names a partition or a leaf that does not exist")
)

// NewRound begins the next round, or repeats one that failed. The cursor must not be Done.
func (c *Cursor) NewRound(table *ring.Table, hash func(key.Key) uint64) *Round {
	r := &Round{cursor: c, table: table, hash: hash, held: map[ring.NodeID]int{}, refused: map[ring.NodeID]error{}}
	for _, set := range table.Sets {
		for node := range set.Members() {
			r.held[node]++
		}
	}
	return r
}

// Nodes returns the nodes to ask, sorted.
func (r *Round) Nodes() []ring.NodeID { return slices.Sorted(maps.Keys(r.held)) }

// Request returns what to ask a node. The table's epoch goes with it.
func (r *Round) Request(node ring.NodeID) inventory.ScanRequest {
	c := r.cursor
	request := inventory.ScanRequest{Prefix: c.query.Prefix, From: max(c.from, c.ranges[0]), Delimiter: c.query.Delimiter}
	want := min(max(c.left, c.batch), inventory.ScanEntriesMax)
	if c.query.Delimiter == "" {
		// Without folders, which begin at the query's prefix, the scan can end with the range. A node then has only its
		// share of the keys, so it is asked for that share plus a quarter.
		request.Prefix = c.ranges[0]
		want = min(want, want*r.held[node]/len(r.table.Sets)*5/4)
	}
	request.Limit = min(want+spareEntries, inventory.ScanEntriesMax)
	return request
}

// Add records a node's answer, or why it gave none. Call it at most once for each node.
func (r *Round) Add(node ring.NodeID, a inventory.ScanAnswer, err error) {
	switch {
	case err != nil:
	case a.Epoch < r.table.Epoch:
		r.stale, err = true, errOlderTable
	case a.Epoch > r.table.Epoch:
		r.stale, err = true, errNewerTable
	case slices.ContainsFunc(a.Suspect, r.isUnknownLeaf):
		err = errBadAnswer
	}
	if err != nil {
		r.refused[node] = err
		return
	}
	r.answers = append(r.answers, &answer{node: node, entries: a.Entries, end: a.End, abstains: setOf(a.Abstains), suspect: setOf(a.Suspect), indexed: setOf(a.Indexed)})
}

func (r *Round) isUnknownLeaf(l inventory.LeafID) bool {
	return l.Partition < 0 || l.Partition >= len(r.table.Sets) || l.Leaf < 0 || l.Leaf >= inventory.LeafCount
}

func setOf[T comparable](list []T) map[T]bool {
	if len(list) == 0 {
		return nil
	}
	set := make(map[T]bool, len(list))
	for _, element := range list {
		set[element] = true
	}
	return set
}

// Stale reports whether a node has answered with another ring table. If the round fails, a later one may succeed.
func (r *Round) Stale() bool { return r.stale }

// Covered reports whether the answers suffice to Decide.
func (r *Round) Covered() bool {
	_, found, _ := r.findGap()
	return !found
}

// findGap returns the first leaf that has too few votes. The leaf number is wholePartition if that holds for all leaves.
//
// A suspect leaf without a quorum is no gap if all its replicas have answered. Waiting would not help then, and a sole
// replica never clears such a leaf. But keys may be lost, which mayLackKeys reports. None is lost if the sole replica
// still names them all; they are then read, and listed as damaged.
func (r *Round) findGap() (gap inventory.LeafID, found, mayLackKeys bool) {
	for p := range r.table.Sets {
		if whole := (inventory.LeafID{Partition: p, Leaf: wholePartition}); !r.hasQuorum(whole) {
			return whole, true, false
		}
	}
	for _, a := range r.answers {
		for leaf := range a.suspect {
			switch {
			case r.hasQuorum(leaf):
			case a.indexed[leaf] && r.isSoleReplica(a.node, leaf.Partition):
			case r.allAnswered(leaf.Partition):
				mayLackKeys = true
			case !found || leaf.Partition < gap.Partition || leaf.Partition == gap.Partition && leaf.Leaf < gap.Leaf:
				gap, found = leaf, true
			}
		}
	}
	return gap, found, mayLackKeys
}

// wholePartition is a leaf number that is never suspect.
const wholePartition = -1

func (r *Round) hasQuorum(leaf inventory.LeafID) bool {
	votes := r.table.Sets[leaf.Partition].Votes()
	for _, a := range r.answers {
		if !a.abstains[leaf.Partition] && !a.suspect[leaf] {
			votes.Ack(a.node)
		}
	}
	return votes.Verdict() == ring.Won
}

func (r *Round) isSoleReplica(node ring.NodeID, partition int) bool {
	set := r.table.Sets[partition]
	return register.HasSingleReplica(set) && set.Holds(node)
}

func (r *Round) allAnswered(partition int) bool {
	for node := range r.table.Sets[partition].Members() {
		if a := r.answerOf(node); a == nil || a.abstains[partition] {
			return false
		}
	}
	return true
}

// answerOf returns the node's answer, or nil if it has none that counts.
func (r *Round) answerOf(node ring.NodeID) *answer {
	for _, a := range r.answers {
		if a.node == node {
			return a
		}
	}
	return nil
}
