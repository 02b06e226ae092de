package node

import (
	"github.com/estorajed/estorajed/internal/api/apitypes"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/peer"
	"github.com/estorajed/estorajed/internal/ring"
)

// etcdStatus describes etcd. reports has the members that are up; it and view are nil while the cluster is forming.
// Heartbeats miss a dead voter sooner than the polls of its etcd do.
func (n *Node) etcdStatus(view *cluster.View, reports map[ring.NodeID]peer.State) apitypes.Etcd {
	status := n.cluster.Status()
	e := apitypes.Etcd{IsVoter: status.IsVoter, HasLeader: status.HasLeader, Connected: status.Connected, Voters: []apitypes.Voter{}, Revision: status.Revision, Bytes: status.Size}
	for _, a := range status.Alarms {
		e.Alarms = append(e.Alarms, a.String())
	}
	for _, v := range status.Voters {
		v.Healthy = v.Healthy && !v.Damaged
		voter := apitypes.Voter{Name: v.Name, Healthy: v.Healthy}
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
