package peer

import (
	"errors"
	"math"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"

	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// roundTrip encodes and decodes e, as if it had been sent to another node.
func roundTrip(t *testing.T, e *wire.Envelope) *wire.Envelope {
	t.Helper()
	b, err := proto.Marshal(e)
	if err != nil {
		t.Fatal(err)
	}
	decoded := &wire.Envelope{}
	if err := proto.Unmarshal(b, decoded); err != nil {
		t.Fatal(err)
	}
	return decoded
}

func stampAt(time register.Time, node ring.NodeID) register.Stamp {
	return register.Stamp{Time: time, Node: node}
}

// fullRecord returns a record with value v and all other fields set.
func fullRecord(v register.Value) *register.Record {
	return &register.Record{
		Ballot: stampAt(9, 1), Version: stampAt(8, 2), Operation: stampAt(7, 3), Kind: register.Data, Value: v,
		History:  []register.HistoryEntry{{Version: stampAt(6, 1), Operation: stampAt(5, 2)}, {Version: stampAt(4, 1), Operation: stampAt(3, math.MaxUint32)}},
		Metadata: []register.Field{{Name: "content-type", Value: "text/plain"}, {Name: "x-meta-a", Value: "\xff"}},
	}
}

func TestMessagesAreEncodedExactly(t *testing.T) {
	inline := register.Value{Length: 3, Sum: 42, Inline: []byte{0, 1, 255}}
	for name, m := range map[string]register.Message{
		"look":                 {To: 2, Epoch: 7, Round: 3, Phase: register.Look},
		"prepare":              {To: 2, Epoch: 7, Round: 3, Phase: register.Prepare, Ballot: stampAt(math.MaxUint64, 4), Unconditional: true},
		"accept, inline value": {To: 2, Epoch: 1, Phase: register.Accept, Record: fullRecord(inline)},
		"accept, staged value": {To: 2, Phase: register.Accept, Record: fullRecord(register.Value{Length: 1 << 20, Sum: 1, Stage: stampAt(3, 4)})},
		"accept, remote value": {To: 2, Phase: register.Accept, Record: fullRecord(register.Value{Length: 9, Sum: 1}), Sources: []ring.NodeID{3, 1}},
		"accept, empty value":  {To: 2, Phase: register.Accept, Record: fullRecord(register.Value{Sum: 1, Inline: []byte{}})},
		"accept, tombstone":    {To: 2, Phase: register.Accept, Record: &register.Record{Kind: register.Tombstone, Ballot: stampAt(1, 1)}},
		"learn":                {To: 2, Phase: register.Learn, Record: fullRecord(inline), Evidence: 99},
		"look with Evidence":   {To: 2, Epoch: 7, Phase: register.Look, Evidence: 98},
		"purge":                {To: 2, Epoch: 7, Phase: register.Purge, Ballot: stampAt(5, 4), Evidence: 97},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := decodeAsk(roundTrip(t, &wire.Envelope{Ask: encodeAsk(&m)}).GetAsk(), 2)
			if diff := cmp.Diff(m, got); err != nil || diff != "" {
				t.Errorf("%v\n%s", err, diff)
			}
		})
	}
}

func TestAnswersCarryNoValues(t *testing.T) {
	value := register.Value{Length: 3, Sum: 42}
	shown := *fullRecord(value)
	shown.History, shown.Metadata = nil, nil
	for name, a := range map[string]register.Answer{
		"refused":  {Reply: register.Refused, Bound: stampAt(5, 6)},
		"stale":    {Reply: register.Stale, Epoch: 12},
		"shown":    {Reply: register.Shown, Floor: 77, Record: shown, Proven: true},
		"evidence": {Reply: register.Shown, Floor: 77, Record: *fullRecord(value), Clock: 88},
		"promised": {Reply: register.Promised, Record: register.Record{Kind: register.Tombstone, Ballot: stampAt(1, 1)}, Damaged: true},
		"damaged":  {Reply: register.Promised, Damaged: true, Bound: stampAt(5, 6), Floor: 3},
		"none":     {Reply: register.Promised, Floor: 3},
		"accepted": {Reply: register.Accepted},
	} {
		t.Run(name, func(t *testing.T) {
			full := a
			if a.Reply == register.Shown {
				full.Record = *fullRecord(value)
			}
			if a.Record.Kind == register.Data {
				full.Record.Value.Inline, full.Record.Value.Stage = []byte("abc"), stampAt(1, 2)
			}
			got, err := decodeAnswer(roundTrip(t, &wire.Envelope{Answer: encodeAnswer(&full)}).GetAnswer())
			if diff := cmp.Diff(a, got); err != nil || diff != "" {
				t.Errorf("%v\n%s", err, diff)
			}
		})
	}
}

func TestDigestAndListRequestsAreEncodedExactly(t *testing.T) {
	req := inventory.DigestRequest{Epoch: 3, Depth: 2, Indexes: []int{0, 7, 1023}}
	if got, err := decodeDigestRequest(roundTrip(t, &wire.Envelope{Inquiry: encodeDigestRequest(&req)}).GetInquiry()); err != nil || !cmp.Equal(req, got) {
		t.Errorf("%v\n%s", err, cmp.Diff(req, got))
	}
	listing := inventory.ListRequest{Epoch: 3, Partition: 7, Leaves: []int{0, 255}, Slice: 1, Slices: 4}
	if got, err := decodeListRequest(roundTrip(t, &wire.Envelope{Listing: encodeListRequest(&listing)}).GetListing()); err != nil || !cmp.Equal(listing, got) {
		t.Errorf("%v\n%s", err, cmp.Diff(listing, got))
	}
	entries := inventory.Entries{Epoch: 4, TooLarge: true, Suspect: true, Floor: 99, List: []inventory.Entry{
		{Key: "a\xff", Ballot: stampAt(5, 6), Kind: register.Data, Length: 7}, {Key: "b", Ballot: stampAt(8, 9), Kind: register.Tombstone, Damaged: true},
	}}
	if got, err := decodeEntries(roundTrip(t, &wire.Envelope{Entries: encodeEntries(&entries)}).GetEntries()); err != nil || !cmp.Equal(entries, got) {
		t.Errorf("%v\n%s", err, cmp.Diff(entries, got))
	}
}

func TestOrdersAreEncodedExactly(t *testing.T) {
	for name, o := range map[string]register.Order{
		"put": {
			Assignment: register.Assignment{Operation: stampAt(7, 1), MaxBallot: register.LastBallot(99), SentBefore: true}, Clock: 66,
			Change: register.Change{Kind: register.Data, Metadata: fullRecord(register.Value{}).Metadata},
			Value:  register.Value{Length: 2, Sum: 3, Inline: []byte("ab")},
		},
		"put of an empty value": {
			Assignment: register.Assignment{Operation: stampAt(7, 1)}, Change: register.Change{Kind: register.Data},
		},
		"put of a staged value": {
			Assignment: register.Assignment{Operation: stampAt(7, 1)}, Change: register.Change{Kind: register.Data}, Value: register.Value{Length: 1 << 20, Stage: stampAt(6, 1)},
		},
		"delete with conditions": {
			Assignment: register.Assignment{Operation: stampAt(7, 1)},
			Change: register.Change{Kind: register.Tombstone, Condition: register.Condition{
				IfMatch: register.Tags{Sent: true, Versions: []register.Stamp{stampAt(1, 2), stampAt(3, 4)}}, IfNoneMatch: register.Tags{Sent: true, Any: true},
			}},
		},
		"a condition that nothing meets": {
			Assignment: register.Assignment{Operation: stampAt(7, 1)},
			Change:     register.Change{Kind: register.Tombstone, Condition: register.Condition{IfMatch: register.Tags{Sent: true}}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := roundTrip(t, &wire.Envelope{Order: encodeOrder(&o, 5)}).GetOrder()
			got, err := decodeOrder(w)
			if diff := cmp.Diff(o, got); err != nil || diff != "" || w.GetStart() != 5 {
				t.Errorf("error %v, incarnation number %d (want 5)\n%s", err, w.GetStart(), diff)
			}
		})
	}
}

func TestReportsAreEncodedExactly(t *testing.T) {
	for name, r := range map[string]register.Report{
		"done":    {Outcome: register.Outcome{Version: stampAt(4, 2), Replaced: true, Written: 7}, Changed: true, Sent: true},
		"lost":    {Sent: true, Undeterminable: true, Clock: 77, Err: &register.UnknownError{Cause: register.ErrFull}},
		"refused": {Err: register.ErrPrecondition},
		"zero":    {},
	} {
		t.Run(name, func(t *testing.T) {
			got := decodeReport(roundTrip(t, &wire.Envelope{Report: encodeReport(&r)}).GetReport())
			if diff := cmp.Diff(r, got, cmp.Comparer(func(a, b error) bool { return a == b || a != nil && b != nil && a.Error() == b.Error() })); diff != "" {
				t.Error(diff)
			}
		})
	}
}

func TestMalformedMessagesAreRefused(t *testing.T) {
	record := encodeRecord(fullRecord(register.Value{Length: 3, Inline: []byte("abc")}))
	none := encodeRecord(&register.Record{})
	for name, err := range map[string]error{
		"no message":               errOf(decodeAsk(nil, 1)),
		"an unknown phase":         errOf(decodeAsk(&wire.Ask{Phase: 9}, 1)),
		"a local-only phase":       errOf(decodeAsk(&wire.Ask{Phase: uint32(register.Unlink)}, 1)),
		"accept without a record":  errOf(decodeAsk(&wire.Ask{Phase: uint32(register.Accept)}, 1)),
		"look with a record":       errOf(decodeAsk(&wire.Ask{Phase: uint32(register.Look), Record: record}, 1)),
		"half a record":            errOf(decodeAsk(&wire.Ask{Phase: uint32(register.Learn), Record: &wire.Record{Fields: record.GetFields()[:20]}}, 1)),
		"bytes after the record":   errOf(decodeAsk(&wire.Ask{Phase: uint32(register.Learn), Record: &wire.Record{Fields: append(none.GetFields(), 0)}}, 1)),
		"a value too short":        errOf(decodeAsk(&wire.Ask{Phase: uint32(register.Learn), Record: &wire.Record{Fields: record.GetFields(), Inline: []byte("a")}}, 1)),
		"too many sources":         errOf(decodeAsk(&wire.Ask{Phase: uint32(register.Look), Sources: make([]uint32, ring.NodesMax+1)}, 1)),
		"no answer":                errOf(decodeAnswer(nil)),
		"an unknown answer":        errOf(decodeAnswer(&wire.Answer{Reply: 77})),
		"answer with a bad record": errOf(decodeAnswer(&wire.Answer{Reply: uint32(register.Shown), Record: []byte{1}})),
		"no order":                 errOf(decodeOrder(nil)),
		"order without a change":   errOf(decodeOrder(&wire.Order{Change: none})),
		"a version without a node": errOf(decodeOrder(&wire.Order{Change: record, IfMatch: &wire.Tags{Times: []uint64{1}}})),
		"a negative value length":  errOf(decodeValue(&wire.Value{Length: -1})),
		"an empty key":             errOf(decodeKey(nil)),
		"an oversized key":         errOf(decodeKey(make([]byte, key.Max+1))),
		"an oversized request":     errOf(decodeDigestRequest(&wire.Inquiry{Places: make([]uint32, digestsMax+1)})),
		"no digests":               errOf(decodeDigests(nil)),
		"too many digests":         errOf(decodeDigests(&wire.Digests{Values: make([]uint64, digestsMax+1)})),
		"too many leaves":          errOf(decodeListRequest(&wire.Listing{Leaves: make([]uint32, leavesMax+1)})),
		"no entries":               errOf(decodeEntries(nil)),
		"too many entries":         errOf(decodeEntries(&wire.Entries{Entries: make([]*wire.Entry, entriesMax+1)})),
		"an entry without a key":   errOf(decodeEntries(&wire.Entries{Entries: []*wire.Entry{{}}})),
		"an entry of unknown kind": errOf(decodeEntries(&wire.Entries{Entries: []*wire.Entry{{Key: []byte("k"), Kind: 3}}})),
	} {
		if !errors.Is(err, errMalformed) {
			t.Errorf("%s: got %v, want errMalformed", name, err)
		}
	}
}

func errOf[T any](_ T, err error) error { return err }

// FuzzEnvelope decodes arbitrary bytes as an envelope. No decoder may panic. An Ask or Order that decodes successfully
// must survive another round trip unchanged.
func FuzzEnvelope(f *testing.F) {
	record := fullRecord(register.Value{Length: 3, Inline: []byte("abc")})
	order := register.Order{Change: register.Change{Kind: register.Data}, Value: record.Value}
	for _, e := range []*wire.Envelope{
		{Id: 1, Kind: wire.Kind_ASK, Key: []byte("k"), Ask: encodeAsk(&register.Message{Phase: register.Accept, Record: record, Sources: []ring.NodeID{3}})},
		{Id: 2, Kind: wire.Kind_CARRY, Key: []byte("k"), Order: encodeOrder(&order, 1)},
		{Id: 3, Kind: wire.Kind_READ, Copy: &wire.Copy{Record: encodeRecord(record)}},
		{Id: 4, Kind: wire.Kind_ASK, Answer: encodeAnswer(&register.Answer{Reply: register.Shown, Record: *record})},
		{Id: 5, Kind: wire.Kind_ASK, Fault: encodeFault(&register.QuorumError{Cause: register.ErrFull})},
		{Id: 6, Kind: wire.Kind_UNSTAGE, Unstage: encodeValue(&register.Value{Length: 9, Stage: stampAt(1, 2)})},
	} {
		b, err := proto.Marshal(e)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		e := &wire.Envelope{}
		if proto.Unmarshal(b, e) != nil {
			return
		}
		if m, err := decodeAsk(e.GetAsk(), 1); err == nil {
			again, err := decodeAsk(roundTrip(t, &wire.Envelope{Ask: encodeAsk(&m)}).GetAsk(), 1)
			if diff := cmp.Diff(m, again); err != nil || diff != "" {
				t.Errorf("%v\n%s", err, diff)
			}
		}
		if o, err := decodeOrder(e.GetOrder()); err == nil {
			again, err := decodeOrder(encodeOrder(&o, 1))
			if diff := cmp.Diff(o, again); err != nil || diff != "" {
				t.Errorf("%v\n%s", err, diff)
			}
		}
		if a, err := decodeAnswer(e.GetAnswer()); err == nil {
			encodeAnswer(&a)
		}
		if err := decodeFault(e.GetFault()); err != nil {
			encodeFault(err)
			_ = err.Error()
		}
		_, _ = decodeDigestRequest(e.GetInquiry())
		_, _ = decodeDigests(e.GetDigests())
		_, _ = decodeListRequest(e.GetListing())
		_, _ = decodeEntries(e.GetEntries())
		decodeReport(e.GetReport())
		_, _ = decodeValue(e.GetUnstage())
		_, _ = decodeKey(e.GetKey())
		_, _, _ = (&Peer{peers: New(Config{})}).decodeInlineCopy(e.GetCopy())
	})
}
