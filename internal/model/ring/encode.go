package ring

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/bits"
	"slices"
)

// The encoded table. All numbers except the checksum are unsigned varints:
//
//	version         1
//	epoch
//	bits            2^bits partitions
//	nodes           how many node numbers follow
//	node ...        ascending; each is stored as its difference from the previous number
//	per partition
//	  holders       len(Set.Current) + 8*len(Set.Next): the counts of current and future holders
//	  age           Table.Epoch minus the partition's Set.Epoch
//	  holder ...    each as an index into the node numbers above, first for Current, then for Next
//	sum             CRC-32C of all that precedes, 4 bytes, little-endian
//
// With 3 replicas, 200 nodes and 1024 partitions, this is about 6 KB. Each table has exactly one encoded form, so equal
// tables encode to equal bytes.
const tableVersion = 1

const sumSize = 4

// Encode returns the binary form of t, for storage and for the wire. It fails if t is invalid, since no node could use
// such a table.
func (t *Table) Encode() ([]byte, error) {
	if err := t.check(); err != nil {
		return nil, err
	}
	nodes := t.nodes()
	if len(nodes) > NodesMax {
		return nil, fmt.Errorf("ring table names %d nodes; at most %d are allowed", len(nodes), NodesMax)
	}
	return t.encode(nodes), nil
}

func (t *Table) encode(nodes []NodeID) []byte {
	b := binary.AppendUvarint(nil, tableVersion)
	b = binary.AppendUvarint(b, t.Epoch)
	b = binary.AppendUvarint(b, uint64(bits.TrailingZeros(uint(len(t.Sets)))))
	b = binary.AppendUvarint(b, uint64(len(nodes)))
	last := NodeID(0)
	for _, n := range nodes {
		b = binary.AppendUvarint(b, uint64(n-last))
		last = n
	}
	for _, s := range t.Sets {
		b = binary.AppendUvarint(b, uint64(len(s.Current)+len(s.Next)<<3))
		b = binary.AppendUvarint(b, t.Epoch-s.Epoch)
		for _, holders := range [][]NodeID{s.Current, s.Next} {
			for _, n := range holders {
				i, _ := slices.BinarySearch(nodes, n)
				b = binary.AppendUvarint(b, uint64(i))
			}
		}
	}
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)))
}

// nodes returns all nodes that t names, ascending.
func (t *Table) nodes() []NodeID {
	seen := map[NodeID]bool{}
	var nodes []NodeID
	for _, s := range t.Sets {
		for n := range s.Members() {
			if !seen[n] {
				seen[n] = true
				nodes = append(nodes, n)
			}
		}
	}
	slices.Sort(nodes)
	return nodes
}

var errTruncated = errors.New("ring table is cut short")

// Decode parses the output of Encode and rejects any other input, so the result is a valid table. It does not retain b.
func Decode(b []byte) (*Table, error) {
	version, n := binary.Uvarint(b)
	if n <= 0 || len(b) < sumSize {
		return nil, errTruncated
	}
	if version != tableVersion {
		return nil, fmt.Errorf("ring table has format version %d; this release supports version %d", version, tableVersion)
	}
	body := b[:len(b)-sumSize]
	if crc32.Checksum(body, crc32.MakeTable(crc32.Castagnoli)) != binary.LittleEndian.Uint32(b[len(body):]) {
		return nil, errors.New("ring table is damaged: its checksum does not match")
	}
	d := decoder{rest: body[n:]}
	t, nodes := d.table()
	if d.err != nil {
		return nil, d.err
	}
	if len(d.rest) > 0 {
		return nil, fmt.Errorf("ring table is followed by %d unexpected bytes", len(d.rest))
	}
	if err := t.check(); err != nil {
		return nil, err
	}
	if !slices.Equal(nodes, t.nodes()) || !bytes.Equal(b, t.encode(nodes)) {
		return nil, errors.New("ring table is not in canonical form")
	}
	return t, nil
}

// A decoder consumes varints from a byte slice. After the first error, err stays set and all further numbers are 0.
type decoder struct {
	rest []byte
	err  error
}

// number reads one number, which must not exceed limit.
func (d *decoder) number(field string, limit uint64) uint64 {
	if d.err != nil {
		return 0
	}
	v, n := binary.Uvarint(d.rest)
	if n <= 0 {
		d.err = errTruncated
		return 0
	}
	d.rest = d.rest[n:]
	if v > limit {
		d.err = fmt.Errorf("ring table: %s is %d; at most %d is allowed", field, v, limit)
		return 0
	}
	return v
}

func (d *decoder) table() (*Table, []NodeID) {
	t := &Table{Epoch: d.number("epoch", 1<<64-1)}
	partitions := 1 << d.number("log2 of partitions", uint64(bits.TrailingZeros(PartitionsMax)))
	nodes := d.nodes()
	if d.err == nil && len(d.rest) < partitions {
		d.err = errTruncated
	}
	if d.err != nil {
		return nil, nil
	}
	t.Sets = make([]Set, partitions)
	for p := range t.Sets {
		holders := d.number("holders", 1<<6-1)
		t.Sets[p].Epoch = t.Epoch - d.number("age of a set", t.Epoch)
		t.Sets[p].Current = d.holders(int(holders&7), nodes)
		t.Sets[p].Next = d.holders(int(holders>>3), nodes)
	}
	return t, nodes
}

func (d *decoder) nodes() []NodeID {
	nodes := make([]NodeID, d.number("nodes", NodesMax))
	if d.err == nil && len(nodes) == 0 {
		d.err = errors.New("ring table names no nodes")
	}
	last := uint64(0)
	for i := range nodes {
		last += d.number("gap between node numbers", 1<<32-1-last)
		nodes[i] = NodeID(last)
	}
	return nodes
}

func (d *decoder) holders(n int, nodes []NodeID) []NodeID {
	if n == 0 || d.err != nil {
		return nil
	}
	holders := make([]NodeID, n)
	for i := range holders {
		holders[i] = nodes[d.number("index of a holder", uint64(len(nodes)-1))]
	}
	return holders
}
