package cluster

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/estorajed/estorajed/internal/model/apitypes"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/estorajed/estorajed/internal/model/ring"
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
	// Names has the names that the expelled nodes had. It lacks the nodes that an older release has expelled.
	Names map[ring.NodeID]string
	// Forgotten names the nodes that 'forget' or 'rescue' has given up since a node was last removed on purpose. The
	// cluster did not choose to shrink, so their copies count as missing until other nodes hold them.
	Forgotten []string
	Rescue    RescueID // of the latest rescue; zero if there was none
	Upkeep    apitypes.Upkeep
}

// A RescueID tells the etcd that a rescue has made from all others.
type RescueID struct {
	Epoch uint64 `json:"epoch"` // of its first ring table
	Time  int64  `json:"time"`  // in Unix nanoseconds
}

// Unreplaced returns the forgotten nodes that have no successor of the same name.
func (v *View) Unreplaced() []string {
	return slices.DeleteFunc(slices.Clone(v.Forgotten), func(name string) bool {
		return slices.ContainsFunc(v.Members, func(m Member) bool { return m.Name == name })
	})
}

// Counts reports whether a member belongs to the majority that saves a change of the policy, and to the majority that
// a starting node asks. These two must overlap. A node that has joined counts once it holds a partition. Until then it
// stores no writes, and it may never start again.
func (v *View) Counts(m Member) bool { return !m.Joined || v.Table.HasNode(m.Node) }

// NameOf names a node in a message. The name of a node that is no longer a member may belong to its successor by now.
func (v *View) NameOf(node ring.NodeID) string {
	for _, m := range v.Members {
		if m.Node == node {
			return m.Name
		}
	}
	switch {
	case v.Names[node] != "":
		return "the former " + v.Names[node]
	case slices.Contains(v.Expelled, node):
		return "a former node"
	}
	return "an unknown node"
}

// expel records that a member is gone for good. It does not modify what v shares with other views.
func (v *View) expel(m Member) {
	names := map[ring.NodeID]string{m.Node: m.Name}
	maps.Copy(names, v.Names)
	v.Expelled, v.Names = insertSorted(v.Expelled, m.Node), names
}

// putExpelled returns the changes that store the expelled nodes in etcd.
func (v *View) putExpelled() []clientv3.Op {
	return []clientv3.Op{
		clientv3.OpPut(expelledKey, mustMarshal(v.Expelled)), clientv3.OpPut(namesKey, mustMarshal(v.Names)),
		clientv3.OpPut(forgottenKey, mustMarshal(v.Forgotten)),
	}
}

// A viewJSON is the JSON form of a View. Other releases read it, so fields may only be added.
type viewJSON struct {
	Settings  Settings               `json:"settings"`
	Members   []Member               `json:"members"`
	Table     []byte                 `json:"table"` // encoded by ring.Table.Encode
	Revision  int64                  `json:"table_revision"`
	Former    []string               `json:"former,omitempty"`
	Expelled  []ring.NodeID          `json:"expelled,omitempty"`
	Names     map[ring.NodeID]string `json:"names,omitempty"`
	Forgotten []string               `json:"forgotten,omitempty"`
	Rescue    RescueID               `json:"rescue,omitzero"`
	Upkeep    apitypes.Upkeep        `json:"upkeep,omitzero"`
}

func (v *View) MarshalJSON() ([]byte, error) {
	table, err := v.Table.Encode()
	if err != nil {
		return nil, err
	}
	return json.Marshal(viewJSON{v.Settings, v.Members, table, v.TableRevision, v.Former, v.Expelled, v.Names, v.Forgotten, v.Rescue, v.Upkeep})
}

func (v *View) UnmarshalJSON(text []byte) error {
	var t viewJSON
	if err := json.Unmarshal(text, &t); err != nil {
		return err
	}
	table, err := ring.Decode(t.Table)
	*v = View{t.Settings, t.Members, table, t.Revision, t.Former, t.Expelled, t.Names, t.Forgotten, t.Rescue, t.Upkeep}
	return err
}
