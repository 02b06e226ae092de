// Package index keeps the keys of a store in sorted order. It is derived from the key files, and can be built anew from
// them at any time.
//
// The index is a small log-structured merge tree (O'Neil and others, 1996). A Table collects new entries in memory.
// Each checkpoint writes the table as a Run: a sorted, immutable file that covers a range of journal segments. The
// journal restores the table after a crash. Merges keep the number of runs small. A View reads runs and tables as one
// sequence, in which the newest source wins for each key.
//
// There is no manifest. The runs in the Folder are valid if they form a chain from segment 0 to the saved checkpoint.
// A release without an index ignores the folder, and its first checkpoint breaks the chain.
//
// The package starts no goroutines and reads no clock. Package store decides when to write, merge, check and rebuild.
package index

import (
	"encoding/binary"
	"errors"
	"math"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// An Entry is what the index knows of one key. An entry of kind None says that the record was removed. It hides the
// key's entries in older sources.
type Entry struct {
	inventory.Summary
	Part int
	Gen  uint32 // the partition's generation when the record was accepted
}

// EntryOf returns the entry for a record.
func EntryOf(k key.Key, rec *register.Record, part int, gen uint32) Entry {
	return Entry{Part: part, Gen: gen, Summary: inventory.SummaryOf(k, rec)}
}

// Unknown returns the entry for a key whose record cannot be told. It has no ballot, so it never counts as a vote.
func Unknown(k key.Key, part int, gen uint32) Entry {
	return Entry{Part: part, Gen: gen, Summary: inventory.Summary{Key: k, Kind: register.Data}}
}

// An encoded entry lacks the key:
//
//	flags and kind | partition | generation | ballot | [version] | [expiry] | [date] | length | type
//
// Stamps have a fixed size, and the other numbers are varints. The type takes the remaining bytes.
const (
	kindMask    = 0x0f
	flagVersion = 0x10 // the version differs from the ballot
	flagExpires = 0x20
	flagWritten = 0x40

	typeBytesMax   = 8 << 10 // as much as a record's metadata field may hold
	fieldsBytesMax = 1 + 2*register.StampSize + 5*binary.MaxVarintLen64
)

// ErrDamaged means that a run cannot be read, or does not hold what was written.
var ErrDamaged = errors.New("a file of the index is damaged")

var errMalformed = errors.New("its contents are malformed")

func (e *Entry) append(b []byte) []byte {
	flags := byte(e.Kind)
	if e.Version != e.Ballot {
		flags |= flagVersion
	}
	if e.Deadline != 0 {
		flags |= flagExpires
	}
	if e.Written != 0 {
		flags |= flagWritten
	}
	b = append(b, flags)
	b = binary.AppendUvarint(b, uint64(e.Part))
	b = binary.AppendUvarint(b, uint64(e.Gen))
	b = e.Ballot.Append(b)
	if flags&flagVersion != 0 {
		b = e.Version.Append(b)
	}
	if flags&flagExpires != 0 {
		b = binary.AppendUvarint(b, uint64(e.Deadline))
	}
	if flags&flagWritten != 0 {
		b = binary.AppendUvarint(b, uint64(e.Written))
	}
	b = binary.AppendUvarint(b, uint64(e.Length))
	return append(b, e.Type[:min(len(e.Type), typeBytesMax)]...)
}

// decode sets all fields but Key and Type. It returns the type's bytes, so that a merge allocates nothing.
func (e *Entry) decode(b []byte) (mediaType []byte, err error) {
	d := decoder{rest: b}
	flags := byte(d.number(kindMask | flagVersion | flagExpires | flagWritten))
	e.Kind = register.Kind(flags & kindMask)
	e.Part, e.Gen = int(d.number(math.MaxInt32)), uint32(d.number(math.MaxUint32))
	e.Ballot = d.stamp()
	e.Version, e.Deadline, e.Written = e.Ballot, 0, 0
	if flags&flagVersion != 0 {
		e.Version = d.stamp()
	}
	if flags&flagExpires != 0 {
		e.Deadline = register.Deadline(d.number(math.MaxInt64))
	}
	if flags&flagWritten != 0 {
		e.Written = register.Date(d.number(math.MaxInt64))
	}
	e.Length = int64(d.number(math.MaxInt64))
	if d.failed || e.Kind != register.None && e.Kind != register.Data && e.Kind != register.Tombstone {
		return nil, errMalformed
	}
	return d.rest, nil
}

// A decoder takes fields from the front of a slice. After a failure, its results mean nothing.
type decoder struct {
	rest   []byte
	failed bool
}

func (d *decoder) number(limit uint64) uint64 {
	n, width := binary.Uvarint(d.rest)
	if width <= 0 || n > limit {
		d.failed = true
		return 0
	}
	d.rest = d.rest[width:]
	return n
}

func (d *decoder) take(n int) []byte {
	if n > len(d.rest) {
		d.failed = true
		return nil
	}
	b := d.rest[:n]
	d.rest = d.rest[n:]
	return b
}

func (d *decoder) stamp() register.Stamp {
	if b := d.take(register.StampSize); b != nil {
		return register.DecodeStamp(b)
	}
	return register.Stamp{}
}
