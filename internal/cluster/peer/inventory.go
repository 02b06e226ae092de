package peer

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// The requests in this file let package repair compare the copies of keys that two nodes hold. Digests returns
// hashes that summarize a node's copies, and List returns one entry per key. Each request carries the sender's ring
// epoch. The peer rejects the request if its own ring is older, or if a requested partition's replica set has changed
// since that epoch. A rejection carries the peer's epoch, and neither digests nor entries.

// Digests returns digests of the peer's copies. A large ring has more partitions than fit into one request, so Digests
// may send several requests. If the peer rejects one, Digests returns only the rejection, and no error. The caller
// recognizes a rejection by its Epoch, which differs from req.Epoch.
func (p *Peer) Digests(ctx context.Context, req inventory.DigestRequest) (all inventory.Digests, _ error) {
	if len(req.Indexes) <= digestsMax {
		return p.requestDigests(ctx, req)
	}
	var floors []register.Time
	for indexes := range slices.Chunk(req.Indexes, digestsMax) {
		d, err := p.requestDigests(ctx, inventory.DigestRequest{Epoch: req.Epoch, Depth: req.Depth, Indexes: indexes})
		if err != nil || d.Epoch != req.Epoch {
			return d, err
		}
		d.Values = append(all.Values, d.Values...)
		all, floors = d, append(floors, d.Floor)
	}
	all.Floor = slices.Max(floors)
	if slices.Contains(floors, 0) {
		// The floor is the time up to which the peer may have purged tombstones. A floor of 0 means that the peer runs
		// estorajed's first release. Pass the 0 on, because the caller must treat such a peer's digests as possibly
		// incomplete (see repair.Comparison.Compare).
		all.Floor = 0
	}
	return all, nil
}

func (p *Peer) requestDigests(ctx context.Context, req inventory.DigestRequest) (inventory.Digests, error) {
	answer, _, err := p.do(ctx, &wire.Envelope{Kind: wire.Kind_DIGESTS, Inquiry: encodeDigestRequest(&req)})
	if err != nil {
		return inventory.Digests{}, fmt.Errorf("requesting digests from %v: %w", p.name(), err)
	}
	d, err := decodeDigests(answer.GetDigests())
	if err != nil {
		return inventory.Digests{}, p.reportMalformed(err)
	}
	return d, nil
}

// List returns one entry for each key on the peer that matches the listing request l.
func (p *Peer) List(ctx context.Context, l inventory.ListRequest) (inventory.Entries, error) {
	answer, _, err := p.do(ctx, &wire.Envelope{Kind: wire.Kind_LIST, Listing: encodeListRequest(&l)})
	if err != nil {
		return inventory.Entries{}, fmt.Errorf("listing keys at %v: %w", p.name(), err)
	}
	e, err := decodeEntries(answer.GetEntries())
	if err != nil {
		return inventory.Entries{}, p.reportMalformed(err)
	}
	return e, nil
}

func (op *inboundOperation) digests() (*wire.Envelope, error) {
	req, err := decodeDigestRequest(op.envelope.GetInquiry())
	if err != nil {
		return nil, err
	}
	d, err := op.peers.config.Local.Digests(op.ctx, op.caller(), req)
	if err != nil {
		return nil, err
	}
	return &wire.Envelope{Digests: encodeDigests(&d)}, nil
}

func (op *inboundOperation) list() (*wire.Envelope, error) {
	l, err := decodeListRequest(op.envelope.GetListing())
	if err != nil {
		return nil, err
	}
	e, err := op.peers.config.Local.List(op.ctx, l)
	if err != nil {
		return nil, err
	}
	return &wire.Envelope{Entries: encodeEntries(&e)}, nil
}

func encodeDigestRequest(i *inventory.DigestRequest) *wire.Inquiry {
	return &wire.Inquiry{Epoch: i.Epoch, Depth: uint32(i.Depth), Places: toUint32s(i.Indexes)}
}

func decodeDigestRequest(w *wire.Inquiry) (inventory.DigestRequest, error) {
	if len(w.GetPlaces()) > digestsMax {
		return inventory.DigestRequest{}, malformed("the request asks for more digests than fit in one answer")
	}
	return inventory.DigestRequest{Epoch: w.GetEpoch(), Depth: toInt(w.GetDepth()), Indexes: toInts(w.GetPlaces())}, nil
}

func encodeDigests(d *inventory.Digests) *wire.Digests {
	w := &wire.Digests{
		Epoch: d.Epoch, Values: d.Values, Owed: uint64(d.Owed), CatchingMillis: uint64(d.CatchingUpFor.Milliseconds()), Floor: uint64(d.Floor),
		Obstacle: strings.ToValidUTF8(d.Obstacle, "?"), Busy: d.Load.Busy, SlowdownPercent: uint32(min(math.Ceil(100*d.Load.Slowdown), countMax)),
	}
	for _, m := range d.Moves {
		w.Moves = append(w.Moves, &wire.Move{Partition: uint32(m.Partition), Epoch: m.Epoch, Complete: m.Complete, Keys: uint64(max(0, m.Keys))})
	}
	return w
}

func decodeDigests(w *wire.Digests) (inventory.Digests, error) {
	if w == nil || len(w.GetValues()) > digestsMax {
		return inventory.Digests{}, malformed("the digests are missing or exceed the limit")
	}
	if len(w.GetMoves()) > ring.PartitionsMax {
		return inventory.Digests{}, malformed("the answer lists more moves than there are partitions")
	}
	d := inventory.Digests{
		Epoch: w.GetEpoch(), Values: w.GetValues(), Owed: int(min(w.GetOwed(), countMax, math.MaxInt)),
		CatchingUpFor: time.Duration(min(w.GetCatchingMillis(), countMax)) * time.Millisecond, Floor: register.Time(w.GetFloor()),
		Obstacle: w.GetObstacle(), Load: inventory.Load{Busy: w.GetBusy(), Slowdown: float64(w.GetSlowdownPercent()) / 100},
	}
	for _, m := range w.GetMoves() {
		d.Moves = append(d.Moves, inventory.Move{Partition: toInt(m.GetPartition()), Epoch: m.GetEpoch(), Complete: m.GetComplete(), Keys: int64(min(m.GetKeys(), math.MaxInt64))})
	}
	return d, nil
}

// countMax caps the numbers received from other nodes, so that type conversions do not overflow.
const countMax = 1 << 31

func encodeListRequest(l *inventory.ListRequest) *wire.Listing {
	return &wire.Listing{Epoch: l.Epoch, Partition: uint32(l.Partition), Leaves: toUint32s(l.Leaves), Slice: l.Slice, Slices: l.Slices}
}

func decodeListRequest(w *wire.Listing) (inventory.ListRequest, error) {
	if len(w.GetLeaves()) > leavesMax {
		return inventory.ListRequest{}, malformed("the request lists more leaves than a partition has")
	}
	return inventory.ListRequest{
		Epoch: w.GetEpoch(), Partition: toInt(w.GetPartition()), Leaves: toInts(w.GetLeaves()), Slice: w.GetSlice(), Slices: w.GetSlices(),
	}, nil
}

func encodeEntries(e *inventory.Entries) *wire.Entries {
	w := &wire.Entries{Epoch: e.Epoch, Cut: e.TooLarge, Doubted: e.Suspect, Floor: uint64(e.Floor), Entries: make([]*wire.Entry, len(e.List))}
	for i := range e.List {
		entry := &e.List[i]
		w.Entries[i] = &wire.Entry{
			Key: []byte(entry.Key), BallotTime: uint64(entry.Ballot.Time), BallotNode: uint32(entry.Ballot.Node), Kind: uint32(entry.Kind),
			Length: entry.Length, Damaged: entry.Damaged,
		}
	}
	return w
}

func decodeEntries(w *wire.Entries) (inventory.Entries, error) {
	if w == nil || len(w.GetEntries()) > entriesMax {
		return inventory.Entries{}, malformed("the entries are missing or exceed the limit")
	}
	e := inventory.Entries{
		Epoch: w.GetEpoch(), TooLarge: w.GetCut(), Suspect: w.GetDoubted(), Floor: register.Time(w.GetFloor()), List: make([]inventory.Entry, len(w.GetEntries())),
	}
	for i, entry := range w.GetEntries() {
		k, err := decodeKey(entry.GetKey())
		if err != nil {
			return inventory.Entries{}, err
		}
		if entry.GetKind() > uint32(register.Tombstone) {
			return inventory.Entries{}, malformed("an entry has an unknown kind")
		}
		e.List[i] = inventory.Entry{Key: k, Ballot: decodeStamp(entry.GetBallotTime(), entry.GetBallotNode()), Kind: register.Kind(entry.GetKind()), Length: entry.GetLength(), Damaged: entry.GetDamaged()}
	}
	return e, nil
}

func toUint32s(values []int) []uint32 {
	list := make([]uint32, len(values))
	for i, n := range values {
		list[i] = uint32(n)
	}
	return list
}

func toInts(values []uint32) []int {
	list := make([]int, len(values))
	for i, n := range values {
		list[i] = toInt(n)
	}
	return list
}

// toInt converts a number from another node. The result is never negative, even if int has 32 bits.
func toInt(n uint32) int { return int(min(uint64(n), math.MaxInt)) }
