package repair

import (
	"errors"
	"fmt"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// A LeafRepair repairs a suspect leaf. A leaf is a group of keys, with one hash in the partition's digest. The leaf is
// suspect if that hash does not match this node's files. The LeafRepair repairs every key that this node or another
// replica lists for the leaf. Then it marks the leaf as healthy (ClearLeaf). A leaf with many keys is processed in
// pieces, so that a node can list all keys of a piece in one answer.
//
// A LeafRepair reads no clock and sends nothing. The caller asks Step what to do next, does it, and reports the result
// through the method listed for that LeafStep.
type LeafRepair struct {
	self        ring.NodeID
	set         ring.Set
	began       time.Time
	listings    []inventory.ListRequest // pieces that are still to be repaired
	union       *KeyUnion               // collects the listings of the current piece
	keys        []key.Key               // keys to repair in the current piece
	listed      bool                    // all keys of the current piece are known
	repaired    int
	floor       register.Time // highest floor of the nodes that listed their keys; see Floor
	floorRaised bool          // this node's floor has been raised to LeafRepair.floor
	done        bool
	err         error
}

// LeafStep is what a LeafRepair has to do next.
type LeafStep uint8

const (
	ListKeys   LeafStep = iota // send ListRequest() to every replica, call AddListing for each answer, then call Listed
	RepairKeys                 // repair Keys(), and call Repaired
	RaiseFloor                 // durably raise this node's floor to Floor(), and call Raised
	ClearLeaf                  // pass Began() to Store.ClearSuspect, and call Cleared
	LeafDone
)

// NewLeafRepair starts the repair of leaf s on this node, whose ID is self. The argument now is the repair's start
// time. The caller must take it from the clock before asking any node for keys.
func NewLeafRepair(s inventory.LeafID, self ring.NodeID, set ring.Set, now time.Time) *LeafRepair {
	l := &LeafRepair{self: self, set: set, began: now}
	l.pushPieces(inventory.ListRequest{Epoch: set.Epoch, Partition: s.Partition, Leaves: []int{s.Leaf}})
	return l
}

// pushPieces puts pieces at the front of the queue.
func (l *LeafRepair) pushPieces(pieces ...inventory.ListRequest) {
	l.listings = append(pieces, l.listings...)
	l.listed = false
	if len(l.listings) > 0 {
		l.union = NewKeyUnion(l.set, l.self)
	}
}

// Step returns what to do next.
func (l *LeafRepair) Step() LeafStep {
	switch {
	case l.done:
		return LeafDone
	case l.listed:
		return RepairKeys
	case len(l.listings) > 0:
		return ListKeys
	case !l.floorRaised:
		return RaiseFloor
	}
	return ClearLeaf
}

// ListRequest returns the request for the keys of the current piece.
func (l *LeafRepair) ListRequest() inventory.ListRequest { return l.listings[0] }

// AddListing records one node's listing.
func (l *LeafRepair) AddListing(from ring.NodeID, e inventory.Entries) error {
	return l.union.AddListing(from, e)
}

// Enough reports whether enough nodes have listed their keys. More listings do no harm.
func (l *LeafRepair) Enough() bool {
	_, _, enough := l.union.Keys()
	return enough
}

// Listed evaluates the listings. Call it when no more are expected. If any listings are missing, err gives the reason.
func (l *LeafRepair) Listed(err error) {
	keys, truncated, enough := l.union.Keys()
	piece := l.listings[0]
	switch {
	case !enough:
		l.end(errors.Join(errTooFewReplicas, err))
	case truncated && piece.Slices >= slicesMax:
		l.end(errTruncated)
	case truncated:
		halves := piece.Halves()
		l.listings = l.listings[1:]
		l.pushPieces(halves[:]...)
	default:
		l.keys, l.listed = keys, true
	}
}

// Keys returns the keys to repair.
func (l *LeafRepair) Keys() []key.Key { return l.keys }

// Repaired ends the RepairKeys step. Its argument is the number of keys that could not be repaired.
func (l *LeafRepair) Repaired(failed int) {
	l.repaired += len(l.keys) - failed
	if failed > 0 {
		l.end(fmt.Errorf("%d of %d keys could not be repaired", failed, len(l.keys)))
		return
	}
	l.floor = max(l.floor, l.union.Floor())
	l.listings = l.listings[1:]
	l.pushPieces()
}

// Floor returns the highest floor of the nodes that listed their keys. A floor is a time. A node refuses ballots at or
// below its floor, and may have purged tombstones up to that time. Once a tombstone is purged, only the floor stops a
// delayed write from bringing a deleted value back. Suppose that this node lost a tombstone, and the other nodes have
// since purged it. Repair cannot restore that tombstone. So this node must raise its own floor to the returned time
// before it marks the leaf as healthy.
func (l *LeafRepair) Floor() register.Time { return l.floor }

// Raised records the result of raising this node's floor.
func (l *LeafRepair) Raised(err error) {
	l.floorRaised = true
	if err != nil {
		l.end(err)
	}
}

// Began returns the repair's start time, taken before any node was asked.
func (l *LeafRepair) Began() time.Time { return l.began }

// Cleared records the result of Store.ClearSuspect.
func (l *LeafRepair) Cleared(err error) { l.end(err) }

func (l *LeafRepair) end(err error) { l.done, l.err = true, err }

// Result returns how many keys were repaired, and an error if the leaf is still suspect.
func (l *LeafRepair) Result() (repaired int, err error) { return l.repaired, l.err }
