package repair

import (
	"slices"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// A completeness tracks which of this node's partitions are known to have every chosen record. It serves reports to the
// operator, and tells the Filler what to copy. Moves do not rest on it; they rest on Verification.
//
// A partition becomes incomplete at startup, and when this node joins it or may have missed writes. So does a
// partition in which this node is cut off from a majority of the current holders. Every chosen record is on such a
// majority. So the partition is complete again once later comparisons cover a majority of the current holders. This
// node counts if it is one of them.
type completeness struct {
	node   ring.NodeID
	copies []localCopy // by partition
	resets uint64      // number of times that a partition's comparisons were discarded
	behind bool        // see Repairer.SetBehind
}

// A localCopy is this node's copy of one partition. It is the zero value if the node does not hold the partition.
type localCopy struct {
	set        ring.Set
	held       bool
	incomplete bool
	joined     bool          // the copy began empty, and has not been complete since
	cutOff     bool          // a majority is unreachable, so no comparison can count now
	resetAt    uint64        // value of completeness.resets when compared was last discarded
	compared   []ring.NodeID // current holders whose records this node has, including itself
}

// update follows a new ring table. A complete copy stays complete while the node stays among the holders.
func (c *completeness) update(t *ring.Table) {
	if c.copies == nil {
		c.copies = make([]localCopy, len(t.Sets))
	}
	for part, s := range t.Sets {
		lc := &c.copies[part]
		wasHeld, changed := lc.held, lc.set.Epoch != s.Epoch
		lc.set, lc.held = s, true
		switch {
		case !s.Holds(c.node):
			*lc = localCopy{}
		case wasHeld && !changed:
		case s.Joins(c.node):
			lc.joined = true
			c.reset(lc)
		case !wasHeld || lc.incomplete:
			c.reset(lc) // a holder that was compared under the earlier set may have received older records since
		}
	}
}

// noteCutOff resets the partitions in which a majority can write without this node. It reports whether one of them was
// complete.
func (c *completeness) noteCutOff(isUp func(ring.NodeID) bool) (fellBehind bool) {
	for part := range c.copies {
		lc, unreachable := &c.copies[part], 0
		for _, node := range lc.set.Current {
			if node != c.node && !isUp(node) {
				unreachable++
			}
		}
		if lc.cutOff = unreachable > len(lc.set.Current)/2; lc.cutOff {
			fellBehind = fellBehind || !lc.incomplete
			c.reset(lc)
		}
	}
	return fellBehind
}

// resetAll makes all partitions incomplete in which this node can miss a write.
func (c *completeness) resetAll() {
	for part := range c.copies {
		if c.copies[part].canMissWrites() {
			c.reset(&c.copies[part])
		}
	}
}

// canMissWrites reports whether the other holders may form a quorum. A majority of one or two needs all.
func (lc *localCopy) canMissWrites() bool { return len(lc.set.Current) > 2 || len(lc.set.Next) > 0 }

func (c *completeness) reset(lc *localCopy) {
	c.resets++
	lc.incomplete, lc.resetAt, lc.compared = true, c.resets, nil
	lc.count(c.node)
}

// noteCompared notes that this node has all of a peer's records of a partition. began is the value of c.resets when the
// comparison began.
func (c *completeness) noteCompared(node ring.NodeID, part int, began uint64) {
	if lc := &c.copies[part]; began >= lc.resetAt {
		lc.count(node)
	}
}

func (lc *localCopy) count(node ring.NodeID) {
	if !lc.needs(node) {
		return
	}
	if lc.compared = append(lc.compared, node); len(lc.compared) > len(lc.set.Current)/2 {
		lc.incomplete, lc.joined, lc.compared = false, false, nil
	}
}

// needs reports whether a comparison with the node would bring the copy closer to complete.
func (lc *localCopy) needs(node ring.NodeID) bool {
	return lc.incomplete && slices.Contains(lc.set.Current, node) && !slices.Contains(lc.compared, node)
}

// incomplete returns the incomplete partitions in ascending order.
func (c *completeness) incomplete() (parts []int) {
	for part := range c.copies {
		if lc := &c.copies[part]; lc.incomplete || c.behind && lc.canMissWrites() {
			parts = append(parts, part)
		}
	}
	return parts
}

// catchingUp reports whether this node is a current holder of an incomplete partition.
func (c *completeness) catchingUp() bool {
	for part := range c.copies {
		if lc := &c.copies[part]; lc.incomplete && !lc.set.Joins(c.node) {
			return true
		}
	}
	return false
}
