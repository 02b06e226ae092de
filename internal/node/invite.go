package node

import (
	"slices"

	"github.com/estorajed/estorajed/internal/access/invite"
	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/cluster"
)

func (n *Node) newInviter() *invite.Inviter {
	return invite.New(invite.Config{
		Name: n.identity.Name, Address: n.Address(), Members: n.membersForInvitation, Policy: n.policy, Pin: n.caPin, Probe: cluster.Probe, Now: n.now,
		ReadCA: func() ([]byte, []byte, error) { return security.ReadCA(n.config.CAFolder) },
		OnMade: func(name string) { n.logger.Info("made an invitation", "name", name) },
		OnUsed: func(name, host string) {
			n.logger.Info("a machine has used an invitation, and has the CA's key", "name", name, "host", host)
		},
	})
}

func (n *Node) membersForInvitation() (members []invite.Member, former []string) {
	view := n.view.Load()
	reports, voters := n.reports(view), n.cluster.Status().Voters
	for _, m := range view.Members {
		_, isUp := reports[m.Node]
		members = append(members, invite.Member{
			Name: m.Name, Directory: m.Directory, Host: m.Host, Port: m.Port, PeerPort: m.PeerPort, EtcdClientPort: m.EtcdClientPort, EtcdPeerPort: m.EtcdPeerPort,
			Up: isUp, Votes: slices.ContainsFunc(voters, func(v cluster.Voter) bool { return v.Name == m.Name && v.Healthy }),
		})
	}
	return members, view.Former
}

// caPin returns apitypes.Status.CA.
func (n *Node) caPin() string {
	if n.config.CAFolder == "" {
		return ""
	}
	return n.config.Certificates.Pin()
}
