// Package journal implements the format of the store's write-ahead journal. Entries are grouped into batches, and
// batches into segments. The package opens no files and starts no goroutines.
package journal

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// A Kind says what an entry changes. The numbers are part of the on-disk format. Do not reuse 7: it belongs to an
// obsolete kind, which is not decoded.
type Kind byte

const (
	Put         Kind = 1 // a record, followed by the bytes of its value, if any
	Staged      Kind = 2 // a record whose value is in a synced file in the staging folder
	Discard     Kind = 3 // discards the partition's records; later records carry the new generation number Gen
	Ceiling     Kind = 4 // raises the ceiling: this node promises and accepts only ballots below Entry.Ceiling
	Purge       Kind = 5 // removes the key's record: either a damaged copy, or a tombstone that is safe to drop
	MarkDamaged Kind = 6 // the key's copy, described by Prior, is damaged
	// Recheck follows a Suspect entry (see below), which made a group of keys untrusted until they are rewritten.
	// Recheck lists keys that were rewritten, but whose files then lost that write. These keys become untrusted again.
	Recheck Kind = 9
	// Suspect records that a leaf does not match its key files. A leaf is one hash in a partition's digest, and covers
	// a group of keys. Each of these keys is untrusted until it is rewritten.
	Suspect Kind = 10
	// ClearSuspect records that a suspect leaf was recomputed from its files and is trusted again. Delta corrects the
	// digest, and Surplus corrects the partition's record counts.
	ClearSuspect Kind = 11
)

// An Entry is one change in the journal. Its kind says which fields are used.
type Entry struct {
	Kind    Kind
	Part    int    // the partition
	Gen     uint32 // the partition's generation, which each Discard raises
	Key     key.Key
	Rec     register.Record
	Prior   Prior    // what Rec replaces
	Damaged bool     // Prior describes a copy that cannot be trusted
	Leaf    int      // for Suspect, Recheck and ClearSuspect: the leaf's index in the digest
	Delta   uint64   // for ClearSuspect: XORed into the leaf
	Surplus Tally    // for ClearSuspect: subtracted from the partition's record counts; may be negative
	Hashes  []uint64 // for Recheck: hashes of the keys that are no longer trusted
	Ceiling register.Time
}

// HasKey reports whether the entry is about one key.
func (e *Entry) HasKey() bool {
	return e.Kind == Put || e.Kind == Staged || e.Kind == Purge || e.Kind == MarkDamaged
}

func (e *Entry) append(b []byte) []byte {
	b = append(b, byte(e.Kind))
	if e.Kind == Ceiling {
		return binary.LittleEndian.AppendUint64(b, uint64(e.Ceiling))
	}
	b = binary.AppendUvarint(b, uint64(e.Part))
	b = binary.AppendUvarint(b, uint64(e.Gen))
	switch e.Kind {
	case Discard:
		return b
	case Suspect:
		return binary.AppendUvarint(b, uint64(e.Leaf))
	case ClearSuspect:
		b = binary.AppendUvarint(b, uint64(e.Leaf))
		b = binary.LittleEndian.AppendUint64(b, e.Delta)
		for _, n := range []int64{e.Surplus.Keys, e.Surplus.Tombstones, e.Surplus.Bytes} {
			b = binary.LittleEndian.AppendUint64(b, uint64(n))
		}
		return b
	case Recheck:
		b = binary.AppendUvarint(b, uint64(e.Leaf))
		b = binary.AppendUvarint(b, uint64(len(e.Hashes)))
		for _, hash := range e.Hashes {
			b = binary.LittleEndian.AppendUint64(b, hash)
		}
		return b
	}
	b = binary.AppendUvarint(b, uint64(len(e.Key)))
	b = append(b, e.Key...)
	b = e.Prior.Append(b, e.Damaged)
	if e.Kind == Purge || e.Kind == MarkDamaged {
		return b
	}
	b = e.Rec.AppendFields(b)
	if e.Kind == Staged {
		return e.Rec.Value.Stage.Append(b)
	}
	return append(b, e.Rec.Value.Inline...)
}

// maxEntryOverhead is the maximum overhead of a journal entry in bytes: its size without the key, value and metadata.
const maxEntryOverhead = 320

// Size estimates the space that the entry takes in the journal and in memory, in bytes.
func (e *Entry) Size() int64 {
	n := maxEntryOverhead + len(e.Key) + len(e.Rec.Value.Inline) + 8*len(e.Hashes)
	for _, f := range e.Rec.Metadata {
		n += len(f.Name) + len(f.Value)
	}
	return int64(n)
}

var errMalformed = errors.New("a journal entry is malformed")

// decode reads one entry from the start of b. The entry's inline value points into b; it is not copied.
func decode(b []byte) (e Entry, rest []byte, err error) {
	if len(b) < 1 {
		return Entry{}, nil, errMalformed
	}
	e.Kind, b = Kind(b[0]), b[1:]
	switch e.Kind {
	case Ceiling:
		if len(b) < 8 {
			return Entry{}, nil, errMalformed
		}
		e.Ceiling = register.Time(binary.LittleEndian.Uint64(b))
		return e, b[8:], nil
	case Put, Staged, Discard, Purge, MarkDamaged, Suspect, ClearSuspect, Recheck:
	default:
		return Entry{}, nil, fmt.Errorf("%w: kind %d", errMalformed, e.Kind)
	}
	var part, gen uint64
	if part, b, err = takeUvarint(b); err != nil {
		return Entry{}, nil, err
	}
	if gen, b, err = takeUvarint(b); err != nil {
		return Entry{}, nil, err
	}
	e.Part, e.Gen = int(part), uint32(gen)
	switch e.Kind {
	case Discard:
		return e, b, nil
	case Suspect:
		e.Leaf, b, err = takeLeaf(b)
		return e, b, err
	case ClearSuspect:
		return e.decodeClearSuspect(b)
	case Recheck:
		return e.decodeHashes(b)
	}
	return e.decodeRecord(b)
}

func takeLeaf(b []byte) (leaf int, rest []byte, err error) {
	n, rest, err := takeUvarint(b)
	return int(n), rest, err
}

func (e Entry) decodeClearSuspect(b []byte) (Entry, []byte, error) {
	leaf, b, err := takeLeaf(b)
	if err != nil || len(b) < 4*8 {
		return Entry{}, nil, errMalformed
	}
	e.Leaf, e.Delta = leaf, binary.LittleEndian.Uint64(b)
	for i, n := range []*int64{&e.Surplus.Keys, &e.Surplus.Tombstones, &e.Surplus.Bytes} {
		*n = int64(binary.LittleEndian.Uint64(b[8*(1+i):]))
	}
	return e, b[4*8:], nil
}

func (e Entry) decodeHashes(b []byte) (Entry, []byte, error) {
	leaf, b, err := takeLeaf(b)
	if err != nil {
		return Entry{}, nil, errMalformed
	}
	n, b, err := takeUvarint(b)
	if err != nil || n > uint64(len(b))/8 {
		return Entry{}, nil, errMalformed
	}
	e.Leaf, e.Hashes = leaf, make([]uint64, n)
	for i := range e.Hashes {
		e.Hashes[i], b = binary.LittleEndian.Uint64(b), b[8:]
	}
	return e, b, nil
}

func (e Entry) decodeRecord(b []byte) (Entry, []byte, error) {
	n, b, err := takeUvarint(b)
	if err != nil || n < 1 || n > key.Max || uint64(len(b)) < n {
		return Entry{}, nil, errMalformed
	}
	e.Key, b = key.Key(b[:n]), b[n:]
	if e.Prior, e.Damaged, b, err = DecodePrior(b); err != nil {
		return Entry{}, nil, err
	}
	if e.Kind == Purge || e.Kind == MarkDamaged {
		return e, b, nil
	}
	if e.Rec, b, err = register.DecodeFields(b); err != nil {
		return Entry{}, nil, err
	}
	if e.Kind == Staged {
		if len(b) < register.StampSize {
			return Entry{}, nil, errMalformed
		}
		e.Rec.Value.Stage = register.DecodeStamp(b)
		return e, b[register.StampSize:], nil
	}
	// The length is not checked against register.InlineMax, because the first release could write inline values one
	// byte longer than that limit.
	if int64(len(b)) < e.Rec.Value.Length {
		return Entry{}, nil, errMalformed
	}
	e.Rec.Value.Inline = b[:e.Rec.Value.Length:e.Rec.Value.Length]
	return e, b[e.Rec.Value.Length:], nil
}

func takeUvarint(b []byte) (uint64, []byte, error) {
	v, n := binary.Uvarint(b)
	if n <= 0 {
		return 0, nil, errMalformed
	}
	return v, b[n:], nil
}
