package register

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// Kind tells whether a record holds a value, a tombstone or nothing.
type Kind uint8

// The zero Kind means no record at all. A tombstone is the record that a delete leaves behind. The protocol treats None
// and Tombstone as different states.
const (
	None Kind = iota
	Data
	Tombstone
)

func (k Kind) String() string {
	return [...]string{"none", "value", "tombstone"}[k]
}

// HistoryDepth is how many replaced states a record remembers.
const HistoryDepth = 8

// InlineMax is the longest value, in bytes, that is sent and journalled inside its record. Longer values are staged:
// uploaded to the replicas ahead of their record, into files of their own.
const InlineMax = 64 << 10

// StageTTL is how long a staged value waits at a replica for its accept message. StageTTL is longer than the
// coordinator's time limit for any operation. Safety does not depend on StageTTL: an accept that comes too late finds
// no bytes and is refused.
const StageTTL = 2 * time.Minute

// WriteTimeMax is the longest time for which a coordinator waits for the answers to an accept.
const WriteTimeMax = 12 * time.Second

// TransferTimeMax is how long a replica may go on with a message whose long value it has yet to get. It is only a last
// resort: many values may share a slow link, and a transfer that stalls ends by itself.
func TransferTimeMax(length int64) time.Duration {
	const slowestRate = 32 << 10 // bytes a second
	return 10*time.Minute + time.Duration(length/slowestRate)*time.Second
}

// A HistoryEntry identifies an earlier state of a key by its version and by the operation that wrote it.
type HistoryEntry struct {
	Version   Stamp
	Operation Stamp
}

// A Field is one piece of metadata that the client gave with a value. Names are lower case.
type Field struct {
	Name  string
	Value string
}

// ContentType is the name of the metadata field that holds the value's media type.
const ContentType = "content-type"

// A Value describes a value's bytes. The protocol handles this description only; the bytes travel separately.
type Value struct {
	Length int64
	Sum    uint64 // xxhash64 of all bytes
	Inline []byte // the bytes, if Length <= InlineMax and this node has them; immutable once set
	// Stage is the ID under which each replica keeps the staged bytes until the record is accepted. Inline values do
	// not use it.
	Stage Stamp
}

// A Record is what one replica has accepted for one key. The zero Record means 'no record'.
type Record struct {
	Ballot    Stamp          // ballot at which the record was accepted
	Version   Stamp          // ballot of its first proposal, or a little less in a Fold; clients see it as the ETag
	Operation Stamp          // unique ID of the write, assigned by the node that received it from the client
	History   []HistoryEntry // the states that this record replaced, newest first; at most HistoryDepth
	Kind      Kind
	Metadata  []Field
	Value     Value
}

// Present reports whether the key has a value.
func (r *Record) Present() bool { return r.Kind == Data }

// MediaType is the content type that came with the value, or "".
func (r *Record) MediaType() string { return r.Field(ContentType) }

// Field returns the value of a field of the metadata, or "".
func (r *Record) Field(name string) string {
	for _, f := range r.Metadata {
		if f.Name == name {
			return f.Value
		}
	}
	return ""
}

// Limits of a record's encoded fields. Decoding fails if a record exceeds them.
const (
	metadataMax = 64      // fields
	fieldMax    = 8 << 10 // bytes of one name or value
)

// AppendFields writes all of r except the value's bytes and Value.Stage. Journal, key file and wire share this form.
func (r *Record) AppendFields(b []byte) []byte {
	b = slices.Grow(b, r.fieldsSizeMax())
	b = append(b, byte(r.Kind))
	b = r.Ballot.Append(b)
	b = r.Version.Append(b)
	b = r.Operation.Append(b)
	b = binary.AppendUvarint(b, uint64(len(r.History)))
	for _, p := range r.History {
		b = p.Version.Append(b)
		b = p.Operation.Append(b)
	}
	b = binary.AppendUvarint(b, uint64(len(r.Metadata)))
	for _, f := range r.Metadata {
		b = appendString(b, f.Name)
		b = appendString(b, f.Value)
	}
	b = binary.AppendUvarint(b, uint64(r.Value.Length))
	return binary.LittleEndian.AppendUint64(b, r.Value.Sum)
}

// fieldsSizeMax returns an upper bound on the number of bytes that AppendFields appends.
func (r *Record) fieldsSizeMax() int {
	const numbersMax = 32 // the kind, two counts, and the value's length and checksum
	n := numbersMax + (3+2*len(r.History))*StampSize
	for _, f := range r.Metadata {
		n += 2*binary.MaxVarintLen32 + len(f.Name) + len(f.Value)
	}
	return n
}

var errMalformedFields = errors.New("record fields are malformed")

// DecodeFields reads what AppendFields wrote and also returns the remaining bytes.
func DecodeFields(b []byte) (Record, []byte, error) {
	d := decoder{rest: b}
	r := Record{Kind: Kind(d.byte()), Ballot: d.stamp(), Version: d.stamp(), Operation: d.stamp()}
	if n := d.count(HistoryDepth); n > 0 {
		r.History = make([]HistoryEntry, n)
		for i := range r.History {
			r.History[i] = HistoryEntry{d.stamp(), d.stamp()}
		}
	}
	if n := d.count(metadataMax); n > 0 {
		r.Metadata = make([]Field, n)
		for i := range r.Metadata {
			r.Metadata[i] = Field{d.string(), d.string()}
		}
	}
	r.Value.Length = int64(d.uvarint())
	r.Value.Sum = d.uint64()
	if d.bad || r.Kind > Tombstone || r.Value.Length < 0 {
		return Record{}, nil, fmt.Errorf("%w (%d bytes)", errMalformedFields, len(b))
	}
	return r, d.rest, nil
}

func appendString(b []byte, s string) []byte {
	b = binary.AppendUvarint(b, uint64(len(s)))
	return append(b, s...)
}

// A decoder takes fields off the front of decoder.rest. After the first missing or invalid field, decoder.bad is set
// and all further fields are zero.
type decoder struct {
	rest []byte
	bad  bool
}

func (d *decoder) take(n int) []byte {
	if d.bad || len(d.rest) < n {
		d.bad = true
		return nil
	}
	b := d.rest[:n]
	d.rest = d.rest[n:]
	return b
}

func (d *decoder) byte() byte {
	if b := d.take(1); b != nil {
		return b[0]
	}
	return 0
}

func (d *decoder) uint64() uint64 {
	if b := d.take(8); b != nil {
		return binary.LittleEndian.Uint64(b)
	}
	return 0
}

func (d *decoder) uint32() uint32 {
	if b := d.take(4); b != nil {
		return binary.LittleEndian.Uint32(b)
	}
	return 0
}

func (d *decoder) stamp() Stamp { return Stamp{Time(d.uint64()), ring.NodeID(d.uint32())} }

func (d *decoder) uvarint() uint64 {
	v, n := binary.Uvarint(d.rest)
	if n <= 0 {
		d.bad = true
		return 0
	}
	d.take(n)
	return v
}

func (d *decoder) count(limit uint64) int {
	n := d.uvarint()
	if n > limit {
		d.bad = true
		return 0
	}
	return int(n)
}

func (d *decoder) string() string {
	n := d.count(fieldMax)
	return string(d.take(n))
}
