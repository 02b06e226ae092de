package register

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// A Stamp identifies one event in the cluster: a hybrid time, and the number of the node that generated the stamp.
// Stamps serve as ballots, as versions and as operation IDs. No node generates the same stamp twice. The zero
// Stamp lies below all others.
type Stamp struct {
	Time Time
	Node ring.NodeID
}

// Compare orders stamps by time, then by node.
func (s Stamp) Compare(o Stamp) int {
	if c := cmp.Compare(s.Time, o.Time); c != 0 {
		return c
	}
	return cmp.Compare(s.Node, o.Node)
}

// Less reports whether s lies below o.
func (s Stamp) Less(o Stamp) bool { return s.Compare(o) < 0 }

// IsZero reports whether s is the zero Stamp.
func (s Stamp) IsZero() bool { return s == Stamp{} }

// String writes the stamp as "time-node", with both numbers in hexadecimal. ETags, file footers and logs use this form.
func (s Stamp) String() string {
	b := make([]byte, 0, 26)
	b = strconv.AppendUint(b, uint64(s.Time), 16)
	b = append(b, '-')
	return string(strconv.AppendUint(b, uint64(s.Node), 16))
}

var errStamp = errors.New(`a version is written as two hexadecimal numbers, "time-node"`)

// ParseStamp reads what String wrote.
func ParseStamp(text string) (Stamp, error) {
	left, right, ok := strings.Cut(text, "-")
	if !ok {
		return Stamp{}, fmt.Errorf("%q: %w", text, errStamp)
	}
	t, err := strconv.ParseUint(left, 16, 64)
	if err != nil {
		return Stamp{}, fmt.Errorf("%q: %w", text, errStamp)
	}
	n, err := strconv.ParseUint(right, 16, 32)
	if err != nil {
		return Stamp{}, fmt.Errorf("%q: %w", text, errStamp)
	}
	return Stamp{Time(t), ring.NodeID(n)}, nil
}

// StampSize is the length of a stamp in binary form.
const StampSize = 12

// Append writes the stamp's binary form, StampSize bytes.
func (s Stamp) Append(b []byte) []byte {
	b = binary.LittleEndian.AppendUint64(b, uint64(s.Time))
	return binary.LittleEndian.AppendUint32(b, uint32(s.Node))
}

// DecodeStamp reads what Append wrote; b has at least StampSize bytes.
func DecodeStamp(b []byte) Stamp {
	return Stamp{Time(binary.LittleEndian.Uint64(b)), ring.NodeID(binary.LittleEndian.Uint32(b[8:]))}
}
