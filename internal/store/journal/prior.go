package journal

import (
	"encoding/binary"

	"github.com/estorajed/estorajed/internal/model/register"
)

// A Prior describes the old record that a new record replaces. With a Prior, the store can remove the old record from
// the partition's digest. A digest is a list of hashes that summarize a partition's records.
type Prior struct {
	Ballot register.Stamp
	Kind   register.Kind
	Length int64
}

// PriorOf returns the Prior that describes rec.
func PriorOf(rec *register.Record) Prior {
	return Prior{rec.Ballot, rec.Kind, rec.Value.Length}
}

// flagBit is the bit that Append sets in the encoded Kind if its flag argument is true.
const flagBit = 0x80

// Append appends the encoded Prior and a flag, whose meaning the caller defines.
func (p Prior) Append(b []byte, flag bool) []byte {
	b = p.Ballot.Append(b)
	kind := byte(p.Kind)
	if flag {
		kind |= flagBit
	}
	b = append(b, kind)
	return binary.AppendUvarint(b, uint64(p.Length))
}

// DecodePrior decodes what Append wrote.
func DecodePrior(b []byte) (p Prior, flag bool, rest []byte, err error) {
	if len(b) < register.StampSize+1 {
		return p, false, nil, errMalformed
	}
	p.Ballot, b = register.DecodeStamp(b), b[register.StampSize:]
	p.Kind, flag = register.Kind(b[0]&^flagBit), b[0]&flagBit != 0
	length, rest, err := takeUvarint(b[1:])
	p.Length = int64(length)
	return p, flag, rest, err
}

// A Tally counts records.
type Tally struct {
	Keys       int64 // keys with a value
	Tombstones int64
	Bytes      int64 // total size of the values
}

// Count adds a record to the tally if sign is +1, and subtracts the record if sign is -1.
func (t *Tally) Count(kind register.Kind, length, sign int64) {
	switch kind {
	case register.Data:
		t.Keys += sign
		t.Bytes += sign * length
	case register.Tombstone:
		t.Tombstones += sign
	}
}

// Subtract subtracts o from t.
func (t *Tally) Subtract(o Tally) {
	t.Keys -= o.Keys
	t.Tombstones -= o.Tombstones
	t.Bytes -= o.Bytes
}
