package cluster

import (
	"encoding/json"
	"fmt"
	"strings"
)

// A Level says what a member's release can do. Each level includes the lower ones. A feature that needs all members
// gets a new level.
type Level int

// Up to LevelVersions, level N is release 0.N.
const (
	LevelFirst    Level = iota + 1
	LevelMoves          // partitions move, and nodes join and leave
	LevelExpiry         // keys expire, and clients wait for changes
	LevelVersions       // earlier versions are kept, and hidden from lists and streams

	OwnLevel = LevelVersions // of this release
)

// Release returns the number of the member's release. Those before 0.4 have only a commit as their Version.
func (m Member) Release() string {
	if m.Level < LevelVersions {
		return fmt.Sprint("0.", int(m.Level))
	}
	release, _, _ := strings.Cut(m.Version, "+")
	return release
}

// memberJSON adds the flags that releases before 0.4 read and write in place of a level.
type memberJSON struct {
	plainMember
	Moves  bool `json:"moves,omitempty"`
	Expiry bool `json:"expiry,omitempty"`
}

type plainMember Member // without its methods

// MarshalJSON implements json.Marshaler.
func (m Member) MarshalJSON() ([]byte, error) {
	return json.Marshal(memberJSON{plainMember(m), m.Level >= LevelMoves, m.Level >= LevelExpiry})
}

// UnmarshalJSON implements json.Unmarshaler.
func (m *Member) UnmarshalJSON(text []byte) error {
	var j memberJSON
	err := json.Unmarshal(text, &j)
	switch *m = Member(j.plainMember); {
	case m.Level != 0:
	case j.Expiry:
		m.Level = LevelExpiry
	case j.Moves:
		m.Level = LevelMoves
	default:
		m.Level = LevelFirst
	}
	return err
}
