package cluster

import (
	"encoding/json"

	"github.com/estorajed/estorajed/internal/ring"
)

// A View is a snapshot of the cluster state that the nodes have agreed on. Each node keeps its latest View on disk, so
// that it can serve requests after a restart even if etcd has no quorum.
type View struct {
	Settings      Settings
	Members       []Member // sorted by node number
	Table         *ring.Table
	TableRevision int64         // etcd revision at which Table was written
	Former        []string      // names of the nodes that were removed; -initialCluster may still list them
	Expelled      []ring.NodeID // numbers of the nodes that were removed or replaced
}

// A viewJSON is the JSON form of a View. Other releases read it, so it must not change.
type viewJSON struct {
	Settings Settings      `json:"settings"`
	Members  []Member      `json:"members"`
	Table    []byte        `json:"table"` // encoded by ring.Table.Encode
	Revision int64         `json:"table_revision"`
	Former   []string      `json:"former,omitempty"`
	Expelled []ring.NodeID `json:"expelled,omitempty"`
}

func (v *View) MarshalJSON() ([]byte, error) {
	table, err := v.Table.Encode()
	if err != nil {
		return nil, err
	}
	return json.Marshal(viewJSON{v.Settings, v.Members, table, v.TableRevision, v.Former, v.Expelled})
}

func (v *View) UnmarshalJSON(text []byte) error {
	var t viewJSON
	if err := json.Unmarshal(text, &t); err != nil {
		return err
	}
	table, err := ring.Decode(t.Table)
	*v = View{t.Settings, t.Members, table, t.Revision, t.Former, t.Expelled}
	return err
}
