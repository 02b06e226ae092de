package index

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
	"sync"
)

// chunkSize is the size of a table's blocks of memory, in bytes. The largest entry fits into one.
const chunkSize = 32 << 10

// A Table holds new entries in memory, in the order of their arrival. Add only copies bytes, and readers do the
// sorting. The table refers to none of the caller's memory.
//
// The caller's lock must guard Add, Bytes and Snapshot. A Snapshot needs no lock.
type Table struct {
	chunks    chunks
	used      int      // bytes used in the last chunk
	positions []uint32 // where each entry starts in chunks, oldest first

	mu      sync.Mutex // guards the fields below
	sorted  []uint32   // of the newest entry for each key among the first 'covered' entries; replaced, never changed
	covered int
}

// chunks holds entries as: length of the key (2 bytes), length of the encoded entry (2 bytes), key, encoded entry.
type chunks [][]byte

func (c chunks) at(position uint32) (key, value []byte) {
	b := c[position/chunkSize][position%chunkSize:]
	keyEnd := 4 + int(binary.LittleEndian.Uint16(b))
	return b[4:keyEnd], b[keyEnd : keyEnd+int(binary.LittleEndian.Uint16(b[2:]))]
}

func (c chunks) compare(position uint32, target []byte) int {
	k, _ := c.at(position)
	return bytes.Compare(k, target)
}

// Add appends an entry. It replaces the earlier entries of its key.
func (t *Table) Add(e *Entry) {
	if len(t.chunks) == 0 || t.used+4+len(e.Key)+fieldsBytesMax+min(len(e.Type), typeBytesMax) > chunkSize {
		t.chunks, t.used = append(t.chunks, make([]byte, chunkSize)), 0
	}
	last := len(t.chunks) - 1
	b := e.append(append(t.chunks[last][t.used:t.used+4], e.Key...))
	binary.LittleEndian.PutUint16(b, uint16(len(e.Key)))
	binary.LittleEndian.PutUint16(b[2:], uint16(len(b)-4-len(e.Key)))
	t.positions = append(t.positions, uint32(last*chunkSize+t.used))
	t.used += len(b)
}

// Bytes returns the memory that the entries take.
func (t *Table) Bytes() int64 { return int64(len(t.chunks)) * chunkSize }

// A Snapshot holds the entries that a Table had at one moment.
type Snapshot struct {
	table     *Table
	chunks    chunks
	positions []uint32
}

// Snapshot takes constant time.
func (t *Table) Snapshot() Snapshot { return Snapshot{t, t.chunks, t.positions} }

// Sorted holds the newest entry for each key of a Snapshot, in key order.
type Sorted struct {
	chunks    chunks
	positions []uint32
}

// Sort sorts the snapshot. If a table's snapshots are sorted in the order of their age, each call sorts only the new
// entries.
func (s Snapshot) Sort() Sorted {
	t := s.table
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.covered > len(s.positions) {
		return Sorted{s.chunks, s.chunks.insert(nil, s.positions)}
	}
	if t.covered < len(s.positions) {
		t.sorted, t.covered = s.chunks.insert(t.sorted, s.positions[t.covered:]), len(s.positions)
	}
	return Sorted{s.chunks, t.sorted}
}

// insert returns a sorted list of positions in which the added entries replace the older ones of the same keys.
func (c chunks) insert(sorted, added []uint32) []uint32 {
	added = slices.Clone(added)
	compareKeys := func(a, b uint32) int {
		k, _ := c.at(b)
		return c.compare(a, k)
	}
	slices.SortFunc(added, func(a, b uint32) int { return cmp.Or(compareKeys(a, b), cmp.Compare(b, a)) }) // newest first
	added = slices.CompactFunc(added, func(a, b uint32) bool { return compareKeys(a, b) == 0 })
	result := make([]uint32, 0, len(sorted)+len(added))
	for _, position := range added {
		i, found := slices.BinarySearchFunc(sorted, position, compareKeys)
		result = append(append(result, sorted[:i]...), position)
		if found {
			i++
		}
		sorted = sorted[i:]
	}
	return append(result, sorted...)
}

// A tableCursor is the cursor of a sorted table. Its first position is the current one.
type tableCursor Sorted

func (c *tableCursor) seek(target []byte) (key, value []byte, err error) {
	i, _ := slices.BinarySearchFunc(c.positions, target, c.chunks.compare)
	return c.skip(i)
}

func (c *tableCursor) next() (key, value []byte, err error) { return c.skip(1) }

func (c *tableCursor) skip(n int) (key, value []byte, err error) {
	if c.positions = c.positions[n:]; len(c.positions) > 0 {
		key, value = c.chunks.at(c.positions[0])
	}
	return key, value, nil
}
