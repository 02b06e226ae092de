package journal

import (
	"bytes"
	"errors"
	"iter"
	"reflect"
	"testing"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

func stampOf(n uint64) register.Stamp { return register.Stamp{Time: register.Time(n), Node: 3} }

func sampleEntries() []Entry {
	past := []register.HistoryEntry{{Version: stampOf(1), Operation: stampOf(2)}}
	meta := []register.Field{{Name: register.ContentType, Value: "text/plain"}}
	return []Entry{
		{Kind: Put, Part: 3, Gen: 2, Key: "a/b", Prior: Prior{stampOf(4), register.Tombstone, 0}, Rec: register.Record{
			Ballot: stampOf(9), Version: stampOf(8), Operation: stampOf(7), History: past, Kind: register.Data, Metadata: meta,
			Value: register.Value{Length: 5, Sum: 77, Inline: []byte("hello")},
		}},
		{Kind: Put, Part: 1023, Gen: 1, Key: "\x00\xff", Rec: register.Record{Ballot: stampOf(9), Kind: register.Tombstone, Value: register.Value{Inline: []byte{}}}},
		{Kind: Staged, Part: 0, Gen: 1, Key: key.Key(bytes.Repeat([]byte("k"), key.Max)), Rec: register.Record{
			Ballot: stampOf(9), Kind: register.Data, Value: register.Value{Length: 1 << 20, Sum: 1, Stage: stampOf(5)},
		}},
		{Kind: Discard, Part: 7, Gen: 12},
		{Kind: Ceiling, Ceiling: 1 << 60},
		{Kind: Suspect, Part: 1 << 20, Gen: 1 << 31, Leaf: 255},
		{Kind: ClearSuspect, Part: 3, Gen: 2, Leaf: 255, Delta: 1 << 63, Surplus: Tally{-1, 2, 1 << 40}},
		{Kind: Recheck, Part: 3, Gen: 2, Leaf: 255, Hashes: []uint64{1, 1 << 63}},
	}
}

func entrySeq(entries ...Entry) iter.Seq[*Entry] {
	return func(yield func(*Entry) bool) {
		for i := range entries {
			if !yield(&entries[i]) {
				return
			}
		}
	}
}

func TestBatchRoundTrip(t *testing.T) {
	want := sampleEntries()
	h := Header{At: Position{4, 512}, Durable: Position{4, 512}, PrevSegmentEnd: Position{3, 1024}, Number: 6}
	b := EncodeBatch(nil, 5, h, entrySeq(want...))
	if len(b)%sectorSize != 0 {
		t.Errorf("a batch of %d bytes does not end on a sector boundary", len(b))
	}
	got, size, ok := decodeBatch(b, Position{4, 512}, 5)
	if !ok || size != int64(len(b)) || got.Header != h {
		t.Fatalf("read back %+v, size %d, %v", got, size, ok)
	}
	read := 0
	for e, err := range got.Entries() {
		w := want[read]
		read++
		if n := int64(len(w.append(nil))); n > w.Size() {
			t.Errorf("an entry of kind %d takes %d bytes, more than the %d reserved for it", w.Kind, n, w.Size())
		}
		if err != nil || !reflect.DeepEqual(e, w) {
			t.Errorf("entry of kind %d: %v\n got %+v\nwant %+v", w.Kind, err, e, w)
		}
	}
	if read != len(want) {
		t.Errorf("%d entries were read back, want %d", read, len(want))
	}
	for _, tc := range []struct {
		pos  Position
		salt uint32
	}{{Position{5, 512}, 5}, {Position{4, 1024}, 5}, {Position{4, 512}, 6}} {
		if _, _, ok := decodeBatch(b, tc.pos, tc.salt); ok {
			t.Errorf("a batch was accepted at %v with salt %d; want it rejected, as it was written with another position or salt", tc.pos, tc.salt)
		}
	}
}

func TestEveryFlippedBitOfBatchIsDetected(t *testing.T) {
	all := sampleEntries()
	b := EncodeBatch(nil, 5, Header{At: Position{4, 0}}, entrySeq(all[0], all[3]))
	got, _, _ := decodeBatch(b, Position{4, 0}, 5)
	for i := range (batchHeaderSize + len(got.bytes)) * 8 {
		c := bytes.Clone(b)
		c[i/8] ^= 1 << (i % 8)
		if _, _, ok := decodeBatch(c, Position{4, 0}, 5); ok {
			t.Fatalf("flipping bit %d of byte %d was not detected", i%8, i/8)
		}
	}
}

// segmentOfBatches builds and parses a segment with one batch for each given durable position. It corrupts batch i if
// corrupt[i] is set.
func segmentOfBatches(t *testing.T, id uint64, before Position, corrupt map[int]bool, durable ...Position) Segment {
	t.Helper()
	var b []byte
	for i, d := range durable {
		batch := EncodeBatch(nil, 5, Header{At: Position{id, int64(len(b))}, Durable: d, PrevSegmentEnd: before}, entrySeq(Entry{Kind: Ceiling, Ceiling: 1}))
		if corrupt[i] {
			batch[80] ^= 1
		}
		b = append(b, batch...)
	}
	b = append(b, make([]byte, 3*sectorSize)...)
	s, err := Parse(id, 5, bytes.NewReader(b), int64(len(b)))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestBadBatchIsTornEndOrDamage(t *testing.T) {
	type segs = []Segment
	first := func(corrupt map[int]bool) Segment {
		return segmentOfBatches(t, 1, Position{}, corrupt, Position{1, 0}, Position{1, 512}, Position{1, 1024})
	}
	for _, tc := range []struct {
		name string
		segs segs
		ends []int64 // expected end offset of each segment; nil if Trim must report damage
	}{
		{"all batches are intact", segs{first(nil)}, []int64{1536}},
		{"the last batch is torn", segs{first(map[int]bool{2: true})}, []int64{1024}},
		{"the first of two unsynced batches is torn", segs{segmentOfBatches(t, 1, Position{}, map[int]bool{1: true}, Position{1, 0}, Position{1, 0}, Position{1, 512})}, []int64{512}},
		{"a durable batch in the middle is corrupt", segs{first(map[int]bool{1: true})}, nil},
		{"the durable first batch is corrupt", segs{first(map[int]bool{0: true})}, nil},
		{"the next segment continues where the first ends", segs{first(nil), segmentOfBatches(t, 2, Position{1, 1536}, nil, Position{1, 1536})}, []int64{1536, 512}},
		{"the next segment continues after the corrupt batch", segs{first(map[int]bool{2: true}), segmentOfBatches(t, 2, Position{1, 1536}, nil, Position{1, 1024})}, nil},
		{"the next segment records the corrupt batch as durable", segs{first(map[int]bool{2: true}), segmentOfBatches(t, 2, Position{1, 1024}, nil, Position{1, 1536})}, nil},
		{"a batch dropped by an earlier recovery stays dropped", segs{first(nil), segmentOfBatches(t, 2, Position{1, 1024}, nil, Position{1, 1024})}, []int64{1024, 512}},
		{"a middle segment was skipped by an earlier recovery", segs{first(nil), segmentOfBatches(t, 2, Position{1, 1536}, nil, Position{1, 1536}), segmentOfBatches(t, 3, Position{1, 1536}, nil, Position{1, 1536})}, []int64{1536, 0, 512}},
		{"an empty segment in between", segs{first(nil), segmentOfBatches(t, 2, Position{}, nil), segmentOfBatches(t, 3, Position{2, 0}, nil, Position{2, 0})}, []int64{1536, 0, 512}},
	} {
		err := Trim(tc.segs)
		if tc.ends == nil {
			var damage *Error
			if !errors.As(err, &damage) {
				t.Errorf("%s: %v, want a *journal.Error", tc.name, err)
			}
			continue
		}
		var ends []int64
		for _, s := range tc.segs {
			ends = append(ends, s.End)
			if n := len(s.Chain); n > 0 && s.Chain[n-1].At.Offset >= s.End {
				t.Errorf("%s: segment %d ends at %d with a batch at %d", tc.name, s.ID, s.End, s.Chain[n-1].At.Offset)
			}
		}
		if err != nil || !reflect.DeepEqual(ends, tc.ends) {
			t.Errorf("%s: ends at %v, %v; want %v", tc.name, ends, err, tc.ends)
		}
	}
}

func FuzzEntry(f *testing.F) {
	for _, e := range sampleEntries() {
		f.Add(e.append(nil))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		e, rest, err := decode(b)
		if err != nil {
			return
		}
		decoded, rest2, err := decode(append(e.append(nil), rest...))
		if err != nil || !bytes.Equal(rest, rest2) || !reflect.DeepEqual(e, decoded) {
			t.Errorf("after a round trip the entry is %+v, want %+v (error %v)", decoded, e, err)
		}
	})
}

func FuzzSegment(f *testing.F) {
	f.Add(EncodeBatch(nil, 5, Header{At: Position{1, 0}}, entrySeq(sampleEntries()[0])))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := Parse(1, 5, bytes.NewReader(b), int64(len(b)))
		if err != nil || s.End > s.size {
			t.Errorf("a segment of %d bytes ends at %d: %v", s.size, s.End, err)
		}
	})
}
