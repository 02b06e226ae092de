package index

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"
	"slices"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
)

// A run is a B+ tree that is written once, from the leaves up. A reader holds one block for each level, so its memory
// depends neither on the number of keys nor on their length.
//
//	run:     block ... | footer | size of the footer (4 bytes) | magic
//	block:   record ... | checksum
//	record:  bytes shared with the previous key | size of the rest | size of the value | rest of the key | value
//	footer:  varints (see footer.append) | checksum
//
// At level 0, a record's value is an encoded Entry. Above, a record holds a child's last key, and the child's extent.
// Each checksum is seeded with the store's salt and the offset, so a misplaced block or another store's run fails it.
const (
	magic        = "estorajed index 2\n"
	undatedMagic = "estorajed index 1\n" // up to release 0.4; its entries lack only the date
	trailerSize  = 4 + len(magic)

	blockBytes     = 4 << 10 // a block ends with the record that reaches this size
	blockBytesMax  = 16 << 10
	footerBytesMax = 64 << 20
	levelsMax      = 32 // a full block of the upper levels has at least 4 children
)

var (
	errChecksum = errors.New("a checksum does not match")
	errFormat   = errors.New("it is cut off, or has an unknown format")
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func checksum(salt uint32, offset int64, b []byte) uint32 {
	return crc32.Update(salt^uint32(offset)^uint32(offset>>32), castagnoli, b)
}

// An extent is the place of a block or footer in a run, with its checksum.
type extent struct{ offset, size int64 }

func (e extent) append(b []byte) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(b, uint64(e.offset)), uint64(e.size))
}

func (d *decoder) extent() extent {
	return extent{int64(d.number(math.MaxInt64 / 2)), int64(d.number(blockBytesMax))}
}

// A Checkpoint identifies the state of the store at the start of a journal segment.
type Checkpoint struct {
	Segment     uint64
	Fingerprint uint64 // tells apart two histories that reach the same segment, as after a partial restore
}

// Meta describes a run.
type Meta struct {
	From uint64     // the first segment that the run covers
	To   Checkpoint // where the run ends
	// Unverified lists the leaves whose entries awaited a comparison with the digest when the run was written.
	Unverified []inventory.LeafID
	// Indexed lists the suspect leaves whose entries are complete, because they are older than the loss of files. The
	// footer has each of them twice in a row, so earlier releases take them for unverified.
	Indexed []inventory.LeafID
}

type footer struct {
	Meta
	entries int64
	levels  int // 0 if the run is empty
	root    extent
}

func (f *footer) append(b []byte) []byte {
	for _, n := range []uint64{f.From, f.To.Segment, f.To.Fingerprint, uint64(f.entries), uint64(f.levels)} {
		b = binary.AppendUvarint(b, n)
	}
	b = f.root.append(b)
	leaves := slices.Clone(f.Unverified)
	for _, id := range f.Indexed {
		leaves = append(leaves, id, id)
	}
	for _, id := range leaves {
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(id.Partition)), uint64(id.Leaf))
	}
	return b
}

func (f *footer) decode(b []byte) error {
	d := decoder{rest: b}
	f.From, f.To = d.number(math.MaxUint64), Checkpoint{d.number(math.MaxUint64), d.number(math.MaxUint64)}
	f.entries, f.levels, f.root = int64(d.number(math.MaxInt64)), int(d.number(levelsMax)), d.extent()
	for len(d.rest) > 0 && !d.failed {
		id := inventory.LeafID{Partition: int(d.number(math.MaxInt32)), Leaf: int(d.number(math.MaxInt32))}
		if last := len(f.Unverified) - 1; last >= 0 && f.Unverified[last] == id {
			f.Unverified, f.Indexed = f.Unverified[:last], append(f.Indexed, id)
		} else {
			f.Unverified = append(f.Unverified, id)
		}
	}
	if d.failed {
		return errMalformed
	}
	return nil
}

// A blockWriter collects the records of one block.
type blockWriter struct {
	buf     []byte
	lastKey []byte
}

func (w *blockWriter) add(k, value []byte) {
	shared := 0
	for len(w.buf) > 0 && shared < min(len(k), len(w.lastKey)) && k[shared] == w.lastKey[shared] {
		shared++
	}
	for _, n := range [...]int{shared, len(k) - shared, len(value)} {
		w.buf = binary.AppendUvarint(w.buf, uint64(n))
	}
	w.buf = append(append(w.buf, k[shared:]...), value...)
	w.lastKey = append(w.lastKey[:shared], k[shared:]...)
}

// A blockReader goes through the records of one block.
type blockReader struct {
	buf        []byte // the block, kept for reuse
	rest       []byte // the records after the current one
	key, value []byte // the current record; the key is empty before the first
}

// next moves to the following record, which must exist.
func (r *blockReader) next() error {
	d := decoder{rest: r.rest}
	shared := int(d.number(uint64(len(r.key))))
	keyBytes, valueBytes := int(d.number(uint64(key.Max-shared))), int(d.number(blockBytesMax))
	suffix, value := d.take(keyBytes), d.take(valueBytes)
	if d.failed || len(suffix) == 0 || shared < len(r.key) && suffix[0] <= r.key[shared] { // keys must ascend
		return errMalformed
	}
	r.key, r.value, r.rest = append(r.key[:shared], suffix...), value, d.rest
	return nil
}
