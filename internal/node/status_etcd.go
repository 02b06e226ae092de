package node

import (
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/peer"
	"github.com/estorajed/estorajed/internal/ring"
)

// Etcd is the state of etcd, as seen by the answering node.
type Etcd struct {
	IsVoter   bool    `json:"votes"` // the answering node is a voter
	Voters    []Voter `json:"voters"`
	HasLeader bool    `json:"has_leader"`
	Connected bool    `json:"connected"` // the answering node has a working watch on etcd
	Problem   string  `json:"trouble,omitempty"`
	Revision  int64   `json:"revision"`
	Bytes     int64   `json:"bytes"`
}

// A Voter is a node that runs a member of etcd.
type Voter struct {
	Name    string `json:"name"`
	Healthy bool   `json:"healthy"`
	Leader  bool   `json:"leader,omitempty"`
	Former  bool   `json:"former,omitempty"` // the node is gone for good; a successor may have its name
}

// etcdStatus describes etcd. reports has the members that are up; it and view are nil while the cluster is forming.
// Heartbeats miss a dead voter sooner than the polls of its etcd do.
func (n *Node) etcdStatus(view *cluster.View, reports map[ring.NodeID]peer.State) Etcd {
	status := n.cluster.Status()
	e := Etcd{IsVoter: status.IsVoter, HasLeader: status.HasLeader, Connected: status.Connected, Voters: []Voter{}, Revision: status.Revision, Bytes: status.Size}
	for _, v := range status.Voters {
		voter := Voter{Name: v.Name, Healthy: v.Healthy}
		if view != nil && n.serving() {
			_, m, err := nodeIntentFor(&cluster.Intent{}, view.Members, v.Name)
			_, up := reports[m.Node]
			voter.Healthy = v.Healthy && up
			voter.Former = !voter.Healthy && (err != nil || !m.Votes())
		}
		voter.Leader = v.Leader && voter.Healthy
		e.Voters = append(e.Voters, voter)
	}
	return e
}
