package repair

import (
	"slices"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

const (
	digestBatchSize = 256 // partitions, or groups of leaves, in one request for digests
	keyBatchSize    = 64  // keys that a Comparison collects before it examines them
)

// A Comparison compares this node's copies with another node's. A partition's keys are divided into leaves, and its
// leaves form groups. Each partition, group and leaf has a digest, which is a hash of its copies. The Comparison
// compares the digests of partitions, then of groups, then of leaves. Where a leaf differs, both nodes list its
// entries, one per key.
//
// A Comparison reads no clock and sends nothing. The caller asks Step what to do next, does that, and reports the
// result. The comment on each ComparisonStep names the method that takes the result.
type Comparison struct {
	parts         []int        // partitions that both nodes hold
	bothWays      map[int]bool // partitions where keys are examined even if this node's copy is the newer one
	begun         bool         // the partitions' digests have been compared
	awaited       bool         // the wait for writes in flight is over
	pendingParts  []int        // partitions that differ and are still to be examined
	pendingGroups []int        // groups of leaves that differ and are still to be examined
	leaves        int          // number of leaves in a partition, once leaves have been compared
	listings      []inventory.ListRequest
	listed        *Listing  // a listing whose lacking keys are still to be copied in bulk
	keys          []key.Key // keys that are still to be examined
	partOf        []int     // partOf[i] is the partition of keys[i]

	divergent    map[int]bool  // partitions with leaves that differ
	lacking      map[int]int   // number of keys listed as newer at the other node, by partition
	incomplete   map[int]bool  // partitions where this node may still lack something that the other one has
	floor        register.Time // the other node may have purged tombstones up to this time
	firstRelease bool          // the other node runs the first release; see Compare
	result       Round
	// stopIfFull ends the comparison once this node's disk is full. Rounds go on, as they may find deletes that free space.
	stopIfFull bool
	firstErr   error // first error from repairing a key
}

// A ComparisonStep is what a Comparison has to do next.
type ComparisonStep uint8

const (
	AskDigests  ComparisonStep = iota // run DigestRequest() on the peer, then locally, and call Compare
	AwaitWrites                       // wait a moment for writes that are under way, and call Awaited
	AskEntries                        // run ListRequest() on the peer, then locally, and call Listed
	CopyLeaves                        // run a BulkCopy of Listing(), and call Copied
	ExamineKeys                       // repair this node's copies of Keys(), and call Examined
	ComparisonDone
)

// NewComparison starts a comparison of partitions that both nodes hold. Normally it examines only keys whose copy is
// newer at the other node. For the partitions in bothWays, it also examines keys whose local copy is newer.
func NewComparison(parts []int, bothWays map[int]bool) *Comparison {
	return &Comparison{
		parts: parts, bothWays: bothWays, divergent: map[int]bool{}, lacking: map[int]int{}, incomplete: map[int]bool{}, result: Round{Partitions: len(parts)},
	}
}

// Step returns what to do next. It goes depth first: it follows known differences down to their keys before it looks
// for more. That way, a difference is still current when its keys are examined.
func (c *Comparison) Step() ComparisonStep {
	switch {
	case !c.begun:
		return AskDigests
	case len(c.pendingParts) > 0 && !c.awaited:
		return AwaitWrites
	case c.listed != nil:
		return CopyLeaves
	case len(c.keys) >= keyBatchSize:
		return ExamineKeys
	case len(c.listings) > 0:
		return AskEntries
	case len(c.pendingGroups) > 0 || len(c.pendingParts) > 0:
		return AskDigests
	case len(c.keys) > 0:
		return ExamineKeys
	}
	return ComparisonDone
}

// DigestRequest returns the next request for digests. Successive requests narrow down the differences: first to
// partitions, then to groups of leaves, then to single leaves.
func (c *Comparison) DigestRequest() inventory.DigestRequest {
	switch {
	case !c.begun:
		return inventory.DigestRequest{Indexes: c.parts}
	case len(c.pendingGroups) > 0:
		return inventory.DigestRequest{Depth: 2, Indexes: nextBatch(c.pendingGroups)}
	}
	return inventory.DigestRequest{Depth: 1, Indexes: nextBatch(c.pendingParts)}
}

// nextBatch returns the next batch to compare: at most the first digestBatchSize elements.
func nextBatch(indexes []int) []int { return indexes[:min(len(indexes), digestBatchSize)] }

// Compare compares both nodes' answers to DigestRequest. The last argument is the other node's floor. A node's floor is
// the time up to which it refuses ballots and may have purged tombstones.
//
// A floor of 0 means that the other node runs the first release of estorajed. After sending its digests, such a node
// may still acknowledge writes addressed to an earlier replica set. The digests do not cover those writes. So a
// comparison with such a node never proves that this node's copies are complete.
func (c *Comparison) Compare(local, remote []uint64, floor register.Time) {
	c.floor = max(c.floor, floor)
	if floor == 0 {
		c.firstRelease = true
	}
	switch {
	case !c.begun:
		c.comparePartitions(local, remote)
	case len(c.pendingGroups) > 0:
		c.compareLeaves(local, remote)
	default:
		c.compareGroups(local, remote)
	}
}

func (c *Comparison) comparePartitions(local, remote []uint64) {
	for i, p := range c.parts {
		if local[i] != remote[i] {
			c.pendingParts = append(c.pendingParts, p)
		}
	}
	c.begun = true
}

// Awaited ends the wait for writes that were under way.
func (c *Comparison) Awaited() { c.awaited = true }

func (c *Comparison) compareGroups(local, remote []uint64) {
	batch := nextBatch(c.pendingParts)
	c.pendingParts = c.pendingParts[len(batch):]
	for i, p := range batch {
		for group := range inventory.Fanout {
			if local[i*inventory.Fanout+group] != remote[i*inventory.Fanout+group] {
				c.pendingGroups = append(c.pendingGroups, p*inventory.Fanout+group)
			}
		}
	}
}

func (c *Comparison) compareLeaves(local, remote []uint64) {
	batch := nextBatch(c.pendingGroups)
	c.pendingGroups = c.pendingGroups[len(batch):]
	leavesPerGroup := len(local) / len(batch)
	c.leaves = leavesPerGroup * inventory.Fanout
	for i, place := range batch {
		part, group := place/inventory.Fanout, place%inventory.Fanout
		for leaf := range leavesPerGroup {
			digest := remote[i*leavesPerGroup+leaf]
			if local[i*leavesPerGroup+leaf] == digest {
				continue
			}
			c.divergent[part] = true
			if digest != 0 || c.bothWays[part] { // there is nothing to pull from an empty leaf
				c.queueLeaf(part, group*leavesPerGroup+leaf)
			}
		}
	}
	c.result.Divergent = len(c.divergent)
}

// queueLeaf queues a differing leaf for listing, batched with other leaves of its partition.
func (c *Comparison) queueLeaf(part, leaf int) {
	if n := len(c.listings); n > 0 && c.listings[n-1].Partition == part {
		c.listings[n-1].Leaves = append(c.listings[n-1].Leaves, leaf)
		return
	}
	c.listings = append(c.listings, inventory.ListRequest{Partition: part, Leaves: []int{leaf}})
}

// ListRequest returns the next request for entries.
func (c *Comparison) ListRequest() inventory.ListRequest { return c.listings[0] }

// Listed compares both nodes' answers to ListRequest.
func (c *Comparison) Listed(local, remote inventory.Entries) {
	l := c.listings[0]
	c.listings = c.listings[1:]
	c.floor = max(c.floor, remote.Floor)
	c.incomplete[l.Partition] = c.incomplete[l.Partition] || remote.Suspect
	if local.TooLarge || remote.TooLarge {
		if l.Slices >= slicesMax {
			c.incomplete[l.Partition] = true
			c.result.Failed++ // not expected: a leaf split slicesMax ways still has too many keys for one answer
			return
		}
		halves := l.Halves()
		c.listings = append(halves[:], c.listings...)
		return
	}
	lacking, newerHere, damaged := differences(local.List, remote.List)
	c.incomplete[l.Partition] = c.incomplete[l.Partition] || damaged
	if len(lacking) > 0 && l.Slices == 0 && !local.Suspect && !remote.Suspect { // only whole, sound leaves have a digest
		c.listed = &Listing{Epoch: remote.Epoch, Partition: l.Partition, Leaves: c.leaves, Entries: remote.List, Lacking: lacking}
	} else {
		c.queueKeys(l.Partition, lacking)
	}
	c.lacking[l.Partition] += len(lacking)
	c.result.Lacking += len(lacking)
	if c.bothWays[l.Partition] {
		c.queueKeys(l.Partition, newerHere)
	}
}

// Listing returns the listing to copy in bulk.
func (c *Comparison) Listing() Listing { return *c.listed }

// Copied takes the result of BulkCopy.Learned. The other lacking keys are examined one by one.
func (c *Comparison) Copied(learned []key.Key) {
	c.result.Updated += len(learned)
	c.queueKeys(c.listed.Partition, slices.DeleteFunc(c.listed.Lacking, func(k key.Key) bool {
		_, found := slices.BinarySearch(learned, k)
		return found
	}))
	c.listed = nil
}

func (c *Comparison) queueKeys(part int, keys []key.Key) {
	for _, k := range keys {
		c.keys, c.partOf = append(c.keys, k), append(c.partOf, part)
	}
}

// Keys returns the keys whose local copies may need repair.
func (c *Comparison) Keys() []key.Key { return c.keys }

// Examined records the outcome of repairing each key, in the order of Keys().
func (c *Comparison) Examined(results []Result) {
	for i, result := range results {
		switch result {
		case Updated:
			c.result.Updated++
		case Settled:
			c.result.Settled++
		case Failed:
			c.incomplete[c.partOf[i]] = true
			c.result.Failed++
		}
	}
	c.keys, c.partOf = nil, nil
}

// Complete returns the partitions in which this node now has all of the other node's records. Before relying on the
// result, the caller must raise this node's floor to the returned floor. The other node may have purged tombstones
// up to that time, and only the floor stops delayed writes from bringing the deleted keys back.
func (c *Comparison) Complete() (parts []int, floor register.Time) {
	if c.firstRelease {
		return nil, c.floor
	}
	return c.pulled(), c.floor
}

// pulled returns the partitions in which this node now has all records that the other node showed. No move may rest on
// this result; see Complete.
func (c *Comparison) pulled() (parts []int) {
	for _, p := range c.parts {
		if !c.incomplete[p] {
			parts = append(parts, p)
		}
	}
	return parts
}

// nothingToPull returns the partitions that differ although the other node listed no newer record for them.
func (c *Comparison) nothingToPull() map[int]bool {
	parts := map[int]bool{}
	for p := range c.divergent {
		if c.lacking[p] == 0 {
			parts[p] = true
		}
	}
	return parts
}

// combineDigests combines the digests of several leaves into one.
func combineDigests(leaves []uint64) (sum uint64) {
	for _, l := range leaves {
		sum ^= l
	}
	return sum
}
