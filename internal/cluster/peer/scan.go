package peer

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// Scan reads the peer's index for a list that uses the ring table of the given epoch. If the peer's release has no
// index, Scan sends nothing and returns inventory.ErrScanUnsupported. Its errors do not name the peer.
func (p *Peer) Scan(ctx context.Context, epoch uint64, r inventory.ScanRequest) (inventory.ScanAnswer, error) {
	if s := p.link.Load().session; s != nil && !s.handshake.GetScan() {
		return inventory.ScanAnswer{}, inventory.ErrScanUnsupported
	}
	answer, _, err := p.do(ctx, &wire.Envelope{Kind: wire.Kind_SCAN, ScanRequest: encodeScanRequest(epoch, r)})
	if err != nil {
		return inventory.ScanAnswer{}, err
	}
	a, err := decodeScanAnswer(answer.GetScanAnswer(), r)
	if err != nil {
		return inventory.ScanAnswer{}, p.reportMalformed(err)
	}
	return a, nil
}

func (op *inboundOperation) scan() (*wire.Envelope, error) {
	w := op.envelope.GetScanRequest()
	r, err := decodeScanRequest(w)
	if err != nil {
		return nil, err
	}
	a, err := op.peers.config.Local.Scan(op.ctx, w.GetEpoch(), r)
	if err != nil {
		return nil, err
	}
	if len(a.Suspect) > suspectsMax {
		return nil, fmt.Errorf("it has lost files in %d leaves, which are not repaired yet", len(a.Suspect))
	}
	return &wire.Envelope{ScanAnswer: encodeScanAnswer(&a)}, nil
}

func encodeScanRequest(epoch uint64, r inventory.ScanRequest) *wire.ScanRequest {
	return &wire.ScanRequest{Epoch: epoch, Prefix: []byte(r.Prefix), From: []byte(r.From), Delimiter: []byte(r.Delimiter), Limit: uint32(r.Limit)}
}

// boundMax is the length of the least string above the longest key.
const boundMax = key.Max + 1

func decodeScanRequest(w *wire.ScanRequest) (inventory.ScanRequest, error) {
	if w.GetLimit() < 1 || w.GetLimit() > inventory.ScanEntriesMax {
		return inventory.ScanRequest{}, malformed("the scan's limit is missing or too high")
	}
	if len(w.GetPrefix()) > key.Max || len(w.GetDelimiter()) > key.Max || len(w.GetFrom()) > boundMax {
		return inventory.ScanRequest{}, malformed("the scan's prefix, start or delimiter is longer than a key")
	}
	return inventory.ScanRequest{Prefix: string(w.GetPrefix()), From: string(w.GetFrom()), Delimiter: string(w.GetDelimiter()), Limit: int(w.GetLimit())}, nil
}

func encodeScanAnswer(a *inventory.ScanAnswer) *wire.ScanAnswer {
	n, keyBytes := len(a.Entries), 0
	for i := range a.Entries {
		keyBytes += len(a.Entries[i].Key)
	}
	w := &wire.ScanAnswer{
		Epoch: a.Epoch, End: []byte(a.End), Abstains: toUint32s(a.Abstains),
		Keys: make([]byte, 0, keyBytes), KeyLengths: make([]uint32, n), Kinds: make([]uint32, n),
		BallotTimes: make([]uint64, n), BallotNodes: make([]uint32, n), VersionTimes: make([]uint64, n), VersionNodes: make([]uint32, n),
		Lengths: make([]int64, n), TypeIndexes: make([]uint32, n),
	}
	for _, leaf := range a.Suspect {
		w.Suspect = append(w.Suspect, uint32(leaf.Partition*inventory.LeafCount+leaf.Leaf))
	}
	typeIndexes := map[string]uint32{}
	for i := range a.Entries {
		e := &a.Entries[i]
		typeIndex, known := typeIndexes[e.Type]
		if !known {
			typeIndex = uint32(len(w.Types))
			typeIndexes[e.Type], w.Types = typeIndex, append(w.Types, []byte(e.Type))
		}
		w.Keys, w.KeyLengths[i], w.Kinds[i] = append(w.Keys, e.Key...), uint32(len(e.Key)), uint32(e.Kind)
		w.BallotTimes[i], w.BallotNodes[i] = uint64(e.Ballot.Time), uint32(e.Ballot.Node)
		w.VersionTimes[i], w.VersionNodes[i] = uint64(e.Version.Time), uint32(e.Version.Node)
		w.Lengths[i], w.TypeIndexes[i] = e.Length, typeIndex
		if e.Deadline != 0 {
			if w.Deadlines == nil {
				w.Deadlines = make([]int64, n)
			}
			w.Deadlines[i] = int64(e.Deadline)
		}
		if e.Written != 0 {
			if w.Dates == nil {
				w.Dates = make([]int64, n)
			}
			w.Dates[i] = int64(e.Written)
		}
	}
	return w
}

// decodeScanAnswer also checks that w answers r. The merge relies on the order of the keys, and on an end that advances.
func decodeScanAnswer(w *wire.ScanAnswer, r inventory.ScanRequest) (inventory.ScanAnswer, error) {
	if w == nil || len(w.GetAbstains()) > ring.PartitionsMax || len(w.GetSuspect()) > suspectsMax {
		return inventory.ScanAnswer{}, malformed("the scan is missing or exceeds the limit")
	}
	a := inventory.ScanAnswer{Epoch: w.GetEpoch(), Abstains: toInts(w.GetAbstains()), Scan: inventory.Scan{End: string(w.GetEnd())}}
	if a.End != "" && (a.End <= r.From || len(a.End) > boundMax) {
		return inventory.ScanAnswer{}, malformed("the scan's end is not above its start, or is longer than a key")
	}
	for _, leaf := range w.GetSuspect() {
		a.Suspect = append(a.Suspect, inventory.LeafID{Partition: int(leaf / inventory.LeafCount), Leaf: int(leaf % inventory.LeafCount)})
	}
	var err error
	if a.Entries, err = decodeSummaries(w); err != nil {
		return inventory.ScanAnswer{}, err
	}
	if n := len(a.Entries); n > 0 { // the keys ascend, so the first and the last stand for all
		first, last := string(a.Entries[0].Key), string(a.Entries[n-1].Key)
		if first < r.From || a.End != "" && last >= a.End || !strings.HasPrefix(first, r.Prefix) || !strings.HasPrefix(last, r.Prefix) {
			return inventory.ScanAnswer{}, malformed("the scan has a key outside its range")
		}
	}
	return a, nil
}

func decodeSummaries(w *wire.ScanAnswer) ([]inventory.Summary, error) {
	n := len(w.KeyLengths)
	columns := []int{len(w.Kinds), len(w.BallotTimes), len(w.BallotNodes), len(w.VersionTimes), len(w.VersionNodes), len(w.Lengths), len(w.TypeIndexes)}
	columns = append(columns, cmp.Or(len(w.Deadlines), n), cmp.Or(len(w.Dates), n))
	if n > inventory.ScanEntriesMax || len(w.Types) > n || slices.Min(columns) != n || slices.Max(columns) != n {
		return nil, malformed("the scan's columns differ in length or exceed the limit")
	}
	types := make([]string, len(w.Types))
	for i, t := range w.Types {
		types[i] = string(t)
	}
	entries, keys := make([]inventory.Summary, n), key.Key(w.Keys)
	for i, length := range w.KeyLengths {
		if length < 1 || length > key.Max || int(length) > len(keys) || i > 0 && keys[:length] <= entries[i-1].Key {
			return nil, malformed("a key of the scan has a wrong length or is out of order")
		}
		if w.Kinds[i] > uint32(register.Tombstone) || w.Lengths[i] < 0 || w.TypeIndexes[i] >= uint32(len(types)) {
			return nil, malformed("an entry of the scan has an unknown kind, length or type")
		}
		entries[i] = inventory.Summary{
			Key: keys[:length], Kind: register.Kind(w.Kinds[i]), Length: w.Lengths[i], Type: types[w.TypeIndexes[i]],
			Ballot: decodeStamp(w.BallotTimes[i], w.BallotNodes[i]), Version: decodeStamp(w.VersionTimes[i], w.VersionNodes[i]),
		}
		if len(w.Deadlines) > 0 {
			entries[i].Deadline = register.Deadline(w.Deadlines[i])
		}
		if len(w.Dates) > 0 {
			entries[i].Written = register.Date(w.Dates[i])
		}
		keys = keys[length:]
	}
	if keys != "" {
		return nil, malformed("the scan has more keys than entries")
	}
	return entries, nil
}
