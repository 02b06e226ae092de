package journal

import (
	"encoding/binary"
	"hash/crc32"
	"iter"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// The journal is written in batches. Each has a header, entries, and zero padding up to the next sector. Recovery
// applies a batch atomically.
const (
	batchMagic      = 0x316a6265 // "ebj1"
	batchHeaderSize = 72
	// Batches begin at sector boundaries, so that a new batch never shares a sector with a durable one. Otherwise a
	// torn write of the new batch could damage the durable one.
	sectorSize = 512
)

// A Position is a byte offset in one segment (file) of the journal.
type Position struct {
	Segment uint64
	Offset  int64
}

func (p Position) before(q Position) bool {
	return p.Segment < q.Segment || p.Segment == q.Segment && p.Offset < q.Offset
}

// offsetBits is the width of the offset in a log sequence number; segments are shorter than 2^32 bytes. The upper 32
// bits of a log sequence number hold the segment number. At one new segment per second, segment numbers last for over a
// century.
const offsetBits = 32

// LSN returns the log sequence number of p. A later position has a higher number.
func (p Position) LSN() uint64 { return p.Segment<<offsetBits | uint64(p.Offset) }

// A Header records a batch's position, and how far the journal had been synced when the batch was written.
type Header struct {
	At             Position
	Durable        Position // everything before this position had been synced
	PrevSegmentEnd Position // where the valid part of the previous segment ends
	Number         uint64   // sequence number of the batch; numbering begins again at each process start
}

// EncodeBatch writes a batch of entries into buf[:0]. The checksum is seeded with the store's random salt and covers
// the batch's position. Clients do not know the salt, so they cannot store a value that recovery would mistake for a
// batch.
func EncodeBatch(buf []byte, salt uint32, h Header, entries iter.Seq[*Entry]) []byte {
	var zero [sectorSize]byte
	b := append(buf[:0], zero[:batchHeaderSize]...)
	count := 0
	for e := range entries {
		b = e.append(b)
		count++
	}
	le := binary.LittleEndian
	le.PutUint32(b[0:], batchMagic)
	le.PutUint64(b[8:], h.At.Segment)
	le.PutUint64(b[64:], uint64(h.At.Offset))
	le.PutUint32(b[16:], uint32(len(b)-batchHeaderSize))
	le.PutUint32(b[20:], uint32(count))
	le.PutUint64(b[24:], h.Durable.Segment)
	le.PutUint64(b[32:], uint64(h.Durable.Offset))
	le.PutUint64(b[40:], h.PrevSegmentEnd.Segment)
	le.PutUint64(b[48:], uint64(h.PrevSegmentEnd.Offset))
	le.PutUint64(b[56:], h.Number)
	le.PutUint32(b[4:], crc32.Update(salt, castagnoli, b[8:]))
	if rem := len(b) % sectorSize; rem > 0 {
		b = append(b, zero[:sectorSize-rem]...)
	}
	return b
}

// batchLength returns the length of the batch that begins with the header b. It returns false if b is not a header
// written for position pos.
func batchLength(b []byte, pos Position) (int64, bool) {
	le := binary.LittleEndian
	if len(b) < batchHeaderSize || le.Uint32(b) != batchMagic || le.Uint64(b[8:]) != pos.Segment || le.Uint64(b[64:]) != uint64(pos.Offset) {
		return 0, false
	}
	return batchHeaderSize + int64(le.Uint32(b[16:])), true
}

// decodeBatch reads the batch at the start of b. size includes the padding. ok is false if b holds no complete batch
// written for position pos.
func decodeBatch(b []byte, pos Position, salt uint32) (batch Batch, size int64, ok bool) {
	le := binary.LittleEndian
	length, ok := batchLength(b, pos)
	if !ok || length > int64(len(b)) || le.Uint32(b[4:]) != crc32.Update(salt, castagnoli, b[8:length]) {
		return Batch{}, 0, false
	}
	h := Header{
		At:             pos,
		Durable:        Position{le.Uint64(b[24:]), int64(le.Uint64(b[32:]))},
		PrevSegmentEnd: Position{le.Uint64(b[40:]), int64(le.Uint64(b[48:]))},
		Number:         le.Uint64(b[56:]),
	}
	size = (length + sectorSize - 1) / sectorSize * sectorSize
	return Batch{h, int(le.Uint32(b[20:])), b[batchHeaderSize:length]}, size, true
}

// A Batch holds the header and the encoded entries of one batch read from a segment file.
type Batch struct {
	Header
	count int // number of entries
	bytes []byte
}

// Entries yields the batch's entries. At the first malformed entry, it yields an error and stops.
func (b *Batch) Entries() iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		rest := b.bytes
		for range b.count {
			var e Entry
			var err error
			if e, rest, err = decode(rest); !yield(e, err) || err != nil {
				return
			}
		}
	}
}
