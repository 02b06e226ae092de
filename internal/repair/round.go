package repair

import (
	"slices"

	"github.com/estorajed/estorajed/internal/inventory"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
)

// A Comparison compares this node's copies with another node's, from the digests down to the entries. It reads no clock
// and sends nothing: the caller asks Step what to do next, does it, and reports the result through the method listed
// for that ComparisonStep.
type Comparison struct {
	parts    []int        // partitions that both nodes hold
	bothWays map[int]bool // partitions where keys are examined even if this node's copy is the newer one
	begun    bool         // the partitions' digests have been compared
	awaited  bool         // the wait for writes in flight is over
	waiting  []int        // partitions that differ and are still to be examined
	places   []int        // groups of leaves that differ and are still to be examined
	listings []inventory.Listing
	keys     []key.Key // keys that are still to be examined
	partOf   []int     // partOf[i] is the partition of keys[i]

	divergent map[int]bool  // partitions with leaves that differ
	lacking   map[int]int   // number of keys listed as newer at the other node, by partition
	unsure    map[int]bool  // partitions where this node may still lack something that the other one has
	floor     register.Time // highest floor that the other node reported; see Compare
	result    Round
	failure   error // first error from repairing a key
}

// A ComparisonStep is what a Comparison has to do next.
type ComparisonStep uint8

const (
	AskDigests  ComparisonStep = iota // run Inquiry() on the peer, then locally, and call Compare
	AwaitWrites                       // wait a moment for writes that are under way, and call Awaited
	AskEntries                        // run Listing() on the peer, then locally, and call Listed
	ExamineKeys                       // repair this node's copies of Keys(), and call Examined
	ComparisonDone
)

// NewComparison starts a comparison of partitions that both nodes hold. Normally it examines only keys whose copy is
// newer at the other node. For the partitions in bothWays, it also examines keys whose local copy is newer.
func NewComparison(parts []int, bothWays map[int]bool) *Comparison {
	return &Comparison{
		parts: parts, bothWays: bothWays, divergent: map[int]bool{}, lacking: map[int]int{}, unsure: map[int]bool{}, result: Round{Partitions: len(parts)},
	}
}

// Step returns what to do next. It goes depth first, so that a difference is still current when its keys are examined.
func (c *Comparison) Step() ComparisonStep {
	switch {
	case !c.begun:
		return AskDigests
	case len(c.waiting) > 0 && !c.awaited:
		return AwaitWrites
	case len(c.keys) >= enoughKeys:
		return ExamineKeys
	case len(c.listings) > 0:
		return AskEntries
	case len(c.places) > 0 || len(c.waiting) > 0:
		return AskDigests
	case len(c.keys) > 0:
		return ExamineKeys
	}
	return ComparisonDone
}

// Inquiry returns the next request for digests. Successive requests narrow down the differences: first to partitions,
// then to groups of leaves, then to single leaves.
func (c *Comparison) Inquiry() inventory.Inquiry {
	switch {
	case !c.begun:
		return inventory.Inquiry{Places: c.parts}
	case len(c.places) > 0:
		return inventory.Inquiry{Depth: 2, Places: chunk(c.places)}
	}
	return inventory.Inquiry{Depth: 1, Places: chunk(c.waiting)}
}

// chunk returns the next batch to compare: at most the first placesAtOnce elements.
func chunk(places []int) []int { return places[:min(len(places), placesAtOnce)] }

// Compare compares both nodes' answers to Inquiry. It also takes the other node's floor: the time below which that node
// may have purged tombstones. A floor of 0 identifies a node that runs the first release of estorajed. Such a node may
// still acknowledge writes from an earlier epoch after it has sent its digests. So a comparison with such a node never
// proves that this node's copies are complete.
func (c *Comparison) Compare(own, theirs []uint64, floor register.Time) {
	c.floor = max(c.floor, floor)
	if floor == 0 {
		for _, p := range c.parts {
			c.unsure[p] = true
		}
	}
	switch {
	case !c.begun:
		c.partitions(own, theirs)
	case len(c.places) > 0:
		c.leaves(own, theirs)
	default:
		c.groups(own, theirs)
	}
}

func (c *Comparison) partitions(own, theirs []uint64) {
	for i, p := range c.parts {
		if own[i] != theirs[i] {
			c.waiting = append(c.waiting, p)
		}
	}
	c.begun = true
}

// Awaited ends the wait for writes that were under way.
func (c *Comparison) Awaited() { c.awaited = true }

func (c *Comparison) groups(own, theirs []uint64) {
	now := chunk(c.waiting)
	c.waiting = c.waiting[len(now):]
	for i, p := range now {
		for group := range inventory.Fan {
			if own[i*inventory.Fan+group] != theirs[i*inventory.Fan+group] {
				c.places = append(c.places, p*inventory.Fan+group)
			}
		}
	}
}

func (c *Comparison) leaves(own, theirs []uint64) {
	now := chunk(c.places)
	c.places = c.places[len(now):]
	each := len(own) / len(now)
	for i, at := range now {
		part, group := at/inventory.Fan, at%inventory.Fan
		for leaf := range each {
			if own[i*each+leaf] != theirs[i*each+leaf] {
				c.differ(part, group*each+leaf)
			}
		}
	}
}

// differ queues a differing leaf for listing, batched with other leaves of its partition.
func (c *Comparison) differ(part, leaf int) {
	if !c.divergent[part] {
		c.divergent[part] = true
		c.result.Divergent++
	}
	if n := len(c.listings); n > 0 && c.listings[n-1].Partition == part {
		c.listings[n-1].Leaves = append(c.listings[n-1].Leaves, leaf)
		return
	}
	c.listings = append(c.listings, inventory.Listing{Partition: part, Leaves: []int{leaf}})
}

// Listing returns the next request for entries.
func (c *Comparison) Listing() inventory.Listing { return c.listings[0] }

// Listed compares both nodes' answers to Listing.
func (c *Comparison) Listed(own, theirs inventory.Entries) {
	l := c.listings[0]
	c.listings = c.listings[1:]
	c.floor = max(c.floor, theirs.Floor)
	c.unsure[l.Partition] = c.unsure[l.Partition] || theirs.Doubted
	if own.Cut || theirs.Cut {
		if l.Slices >= slicesMax {
			c.unsure[l.Partition] = true
			c.result.Failed++ // a listing split this finely cannot overflow, so one node answered wrongly
			return
		}
		halves := l.Halves()
		c.listings = append(halves[:], c.listings...)
		return
	}
	lacking, newerHere, damaged := differences(own.List, theirs.List)
	c.unsure[l.Partition] = c.unsure[l.Partition] || damaged
	c.examine(l.Partition, lacking)
	c.lacking[l.Partition] += len(lacking)
	c.result.Lacking += len(lacking)
	if c.bothWays[l.Partition] {
		c.examine(l.Partition, newerHere)
	}
}

func (c *Comparison) examine(part int, keys []key.Key) {
	for _, k := range keys {
		c.keys, c.partOf = append(c.keys, k), append(c.partOf, part)
	}
}

// differences returns the keys whose copy is newer at the other node (lacking), and those whose copy is newer at this
// node (newerHere). It skips this node's damaged copies, which are repaired in mend.go. The boolean result reports
// whether either node has a damaged copy, which may hide a difference.
func differences(own, theirs []inventory.Entry) (lacking, newerHere []key.Key, damaged bool) {
	type ballots struct {
		own, theirs register.Stamp
		damaged     bool
	}
	seen := make(map[key.Key]ballots, len(own))
	for _, e := range own {
		b := seen[e.Key]
		b.damaged = b.damaged || e.Damaged
		if b.own.Less(e.Ballot) {
			b.own = e.Ballot
		}
		seen[e.Key] = b
	}
	for _, e := range theirs {
		b := seen[e.Key]
		if b.theirs.Less(e.Ballot) {
			b.theirs = e.Ballot
		}
		damaged = damaged || e.Damaged
		seen[e.Key] = b
	}
	for k, b := range seen {
		switch {
		case b.damaged:
			damaged = true
		case b.own.Less(b.theirs):
			lacking = append(lacking, k)
		case b.theirs.Less(b.own):
			newerHere = append(newerHere, k)
		}
	}
	slices.Sort(lacking) // the order of the entries must not matter
	slices.Sort(newerHere)
	return lacking, newerHere, damaged
}

// Keys returns the keys whose local copies may need repair.
func (c *Comparison) Keys() []key.Key { return c.keys }

// Examined records the outcome of repairing each key, in the order of Keys().
func (c *Comparison) Examined(results []Result) {
	for i, result := range results {
		switch result {
		case Taught:
			c.result.Taught++
		case Settled:
			c.result.Settled++
		case Failed:
			c.unsure[c.partOf[i]] = true
			c.result.Failed++
		}
	}
	c.keys, c.partOf = nil, nil
}

// Complete returns the partitions in which this node now has all of the other node's records. The other node may have
// purged tombstones below the returned floor. So before relying on the result, the caller must raise this node's floor
// to match.
func (c *Comparison) Complete() (parts []int, floor register.Time) {
	for _, p := range c.parts {
		if !c.unsure[p] {
			parts = append(parts, p)
		}
	}
	return parts, c.floor
}

// nothingToPull returns the differing partitions in which the other node has no record that this node needs.
func (c *Comparison) nothingToPull() map[int]bool {
	list := map[int]bool{}
	for p := range c.divergent {
		if c.lacking[p] == 0 {
			list[p] = true
		}
	}
	return list
}

// fold combines the digests of several leaves into one.
func fold(leaves []uint64) (sum uint64) {
	for _, l := range leaves {
		sum ^= l
	}
	return sum
}
