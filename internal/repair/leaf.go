package repair

import (
	"errors"
	"fmt"
	"time"

	"github.com/estorajed/estorajed/internal/inventory"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/ring"
)

// A LeafRepair mends every key that a suspect leaf holds, or should hold according to the other nodes. Then it clears
// the leaf. If there are many keys, it mends them in pieces. It reads no clock and sends nothing: Step tells what to do
// next, and a method for each step takes in the result.
type LeafRepair struct {
	self     ring.NodeID
	set      ring.Set
	began    time.Time
	listings []inventory.Listing // pieces that are still to be mended
	union    *KeyUnion           // collects the listings of the current piece
	keys     []key.Key           // keys to mend in the current piece
	listed   bool                // the field keys is complete
	mended   int
	floor    register.Time // highest floor of the nodes that listed their keys
	raised   bool          // this node's floor has been raised to that highest floor
	over     bool
	err      error
}

// LeafStep is what a LeafRepair has to do next.
type LeafStep uint8

const (
	ListKeys   LeafStep = iota // ask this node and the others for Listing, call Take for each answer, and then Listed
	MendKeys                   // mend Keys, and call Mended
	RaiseFloor                 // raise this node's floor to Floor, durably, and call Raised
	ClearLeaf                  // clear the leaf with the time Began, and call Cleared
	LeafDone
)

// NewLeafRepair begins the repair of a leaf of the node self. now is the time before any node is asked.
func NewLeafRepair(s inventory.Suspect, self ring.NodeID, set ring.Set, now time.Time) *LeafRepair {
	l := &LeafRepair{self: self, set: set, began: now}
	l.begin(inventory.Listing{Epoch: set.Epoch, Partition: s.Partition, Leaves: []int{s.Leaf}})
	return l
}

// begin puts pieces at the front of the queue.
func (l *LeafRepair) begin(pieces ...inventory.Listing) {
	l.listings = append(pieces, l.listings...)
	l.listed = false
	if len(l.listings) > 0 {
		l.union = NewKeyUnion(l.set, l.self)
	}
}

// Step returns what to do next.
func (l *LeafRepair) Step() LeafStep {
	switch {
	case l.over:
		return LeafDone
	case l.listed:
		return MendKeys
	case len(l.listings) > 0:
		return ListKeys
	case !l.raised:
		return RaiseFloor
	}
	return ClearLeaf
}

// Listing returns the entries to ask for.
func (l *LeafRepair) Listing() inventory.Listing { return l.listings[0] }

// Take takes in what a node lists.
func (l *LeafRepair) Take(from ring.NodeID, e inventory.Entries) error { return l.union.Take(from, e) }

// Enough tells whether enough nodes have listed their keys. More listings do no harm.
func (l *LeafRepair) Enough() bool {
	_, _, enough := l.union.Keys()
	return enough
}

// Listed ends the wait for listings. err is why some are missing.
func (l *LeafRepair) Listed(err error) {
	keys, cut, enough := l.union.Keys()
	at := l.listings[0]
	switch {
	case !enough:
		l.end(errors.Join(errTooFew, err))
	case cut && at.Slices >= slicesMax:
		l.end(errCut)
	case cut:
		halves := at.Halves()
		l.listings = l.listings[1:]
		l.begin(halves[:]...)
	default:
		l.keys, l.listed = keys, true
	}
}

// Keys returns the keys to mend.
func (l *LeafRepair) Keys() []key.Key { return l.keys }

// Mended records how many keys could not be mended.
func (l *LeafRepair) Mended(failed int) {
	l.mended += len(l.keys) - failed
	if failed > 0 {
		l.end(fmt.Errorf("%d of %d keys could not be mended", failed, len(l.keys)))
		return
	}
	l.floor = max(l.floor, l.union.Floor())
	l.listings = l.listings[1:]
	l.begin()
}

// Floor returns the floor that this node needs before it answers 'no record'. Other nodes may have purged keys below
// that floor.
func (l *LeafRepair) Floor() register.Time { return l.floor }

// Raised records the result of raising this node's floor.
func (l *LeafRepair) Raised(err error) {
	l.raised = true
	if err != nil {
		l.end(err)
	}
}

// Began returns the time before any node was asked.
func (l *LeafRepair) Began() time.Time { return l.began }

// Cleared records the result of clearing the leaf.
func (l *LeafRepair) Cleared(err error) { l.end(err) }

func (l *LeafRepair) end(err error) { l.over, l.err = true, err }

// Result returns how many keys were mended, and why the leaf was not cleared.
func (l *LeafRepair) Result() (mended int, err error) { return l.mended, l.err }
