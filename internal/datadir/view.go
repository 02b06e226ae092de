package datadir

import (
	"encoding/json"

	"github.com/estorajed/estorajed/internal/ring"
)

// A View is this node's latest copy of the agreed cluster state. A stored View lets the node serve requests after a
// restart even if etcd has no quorum. Its fields are those of cluster.View, so that the two types are convertible.
// Settings and Member are type parameters, because this package and package cluster do not import each other.
type View[Settings, Member any] struct {
	Settings      Settings
	Members       []Member
	Table         *ring.Table
	TableRevision int64
	Former        []string
	Expelled      []ring.NodeID
}

// A viewJSON is the JSON form of a View.
type viewJSON[Settings, Member any] struct {
	Settings Settings      `json:"settings"`
	Members  []Member      `json:"members"`
	Table    []byte        `json:"table"` // encoded by ring.Table.Encode
	Revision int64         `json:"table_revision"`
	Former   []string      `json:"former,omitempty"`
	Expelled []ring.NodeID `json:"expelled,omitempty"`
}

func (v *View[Settings, Member]) MarshalJSON() ([]byte, error) {
	table, err := v.Table.Encode()
	if err != nil {
		return nil, err
	}
	return json.Marshal(viewJSON[Settings, Member]{v.Settings, v.Members, table, v.TableRevision, v.Former, v.Expelled})
}

func (v *View[Settings, Member]) UnmarshalJSON(text []byte) error {
	var t viewJSON[Settings, Member]
	if err := json.Unmarshal(text, &t); err != nil {
		return err
	}
	table, err := ring.Decode(t.Table)
	*v = View[Settings, Member]{t.Settings, t.Members, table, t.Revision, t.Former, t.Expelled}
	return err
}
