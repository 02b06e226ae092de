package cluster

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/estorajed/estorajed/internal/base/release"
)

// Release returns the number of the member's release. Those up to 0.4 may have only a commit as their Version.
func (m Member) Release() string {
	if m.Level <= release.Versions {
		return fmt.Sprint("0.", int(m.Level))
	}
	number, _, _ := strings.Cut(m.Version, "+")
	return number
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
	return json.Marshal(memberJSON{plainMember(m), m.Level >= release.Moves, m.Level >= release.Expiry})
}

// UnmarshalJSON implements json.Unmarshaler.
func (m *Member) UnmarshalJSON(text []byte) error {
	var j memberJSON
	err := json.Unmarshal(text, &j)
	switch *m = Member(j.plainMember); {
	case m.Level != 0:
	case j.Expiry:
		m.Level = release.Expiry
	case j.Moves:
		m.Level = release.Moves
	default:
		m.Level = release.First
	}
	return err
}
