package node

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/base/release"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/store/datadir"
)

// loadStoredView loads the view from the data directory: the cluster's settings, members and ring table. It returns nil
// if this node has never been in a cluster.
func (n *Node) loadStoredView() (*cluster.View, error) {
	if n.identity.Node == 0 {
		return nil, nil
	}
	view := &cluster.View{}
	if found, err := datadir.Load(n.config.Directory, datadir.ViewFile, view); !found {
		return nil, err
	}
	if view.Settings.Cluster != n.identity.Cluster {
		return nil, n.config.Directory.Errorf(
			"belongs to cluster %s, but its file %s belongs to cluster %s: restore the whole directory from a single backup, or give an empty directory",
			n.identity.Cluster, datadir.ViewFile, view.Settings.Cluster,
		)
	}
	return view, n.checkInitialCluster(view)
}

// checkInitialCluster checks -initialCluster against the cluster that the directory belongs to. The flag never changes
// the membership of an existing cluster. A mismatch is usually only a warning. If it were an error, no node could
// restart after an edit to -initialCluster. The mismatch is an error only if the flag names a node that was never a
// member, and one of these conditions holds:
//
//   - This node is its cluster's only member. It would keep running alone, although the operator expects a larger
//     cluster.
//   - The flag names none of this node's peers, which suggests the wrong data directory.
func (n *Node) checkInitialCluster(view *cluster.View) error {
	isMember := func(name string) bool {
		return slices.ContainsFunc(view.Members, func(m cluster.Member) bool { return m.Name == name })
	}
	var peers, nonMembers []string
	for _, i := range n.config.InitialCluster {
		switch {
		case i.Name == n.identity.Name:
		case isMember(i.Name):
			peers = append(peers, i.Name)
		case slices.Contains(view.Former, i.Name):
		default:
			nonMembers = append(nonMembers, i.Name)
		}
	}
	given := len(n.config.InitialCluster)
	dropNonMembers := func() {
		n.config.InitialCluster = slices.DeleteFunc(slices.Clone(n.config.InitialCluster), func(i cluster.Initial) bool { return !isMember(i.Name) })
	}
	switch nonMemberNames := strings.Join(nonMembers, ", "); {
	case len(nonMembers) > 0 && n.config.Auto != nil && (len(peers) > 0 || len(view.Members) == 1): // they join by themselves
		dropNonMembers()
	case len(nonMembers) > 0 && len(view.Members) == 1 && n.config.Add:
		return n.config.Directory.Errorf("belongs to a single-node cluster, so it cannot join %s: give an empty directory (-dataPath); to keep the stored keys, copy them from the old cluster to the new one with curl", nonMemberNames)
	case len(nonMembers) > 0 && len(view.Members) == 1:
		return n.config.Directory.Errorf(
			"belongs to a single-node cluster, but -initialCluster names %s, too; nothing was changed. "+
				"Remove the other nodes from this node's -initialCluster. To let them join this node, start them with -add", nonMemberNames,
		)
	case len(nonMembers) > 0 && len(peers) == 0:
		return n.config.Directory.Errorf(
			"belongs to the cluster of %s, and -initialCluster names %s instead of this node's peers: give the data directory of the intended cluster, or correct -initialCluster", memberNames(view.Members), nonMemberNames,
		)
	case len(nonMembers) > 0:
		n.logger.Warn("-initialCluster names nodes that are not members; the membership is unchanged; to add those nodes, start them with -add", "strangers", nonMemberNames, "members", memberNames(view.Members))
		dropNonMembers()
	case given > 0 && given < len(view.Members) && !n.identity.HasPolicy(): // after init and join, nobody edits the list
		n.logger.Warn("-initialCluster names fewer nodes than the cluster has; this node uses the members stored in its data directory", "given", given, "members", len(view.Members))
	}
	return nil
}

func (n *Node) startCluster(ctx context.Context, view *cluster.View) (*cluster.Cluster, error) {
	n.initialMember = n.self()
	c := n.clusterConfig(view)
	c.OnViewChange, c.Self, c.Events = n.onViewChange, n.initialMember, n.observer.ClusterEvents()
	c.OnSuperseded = n.halt
	c.Policy, c.RejoinHint = n.policy, n.rejoinHint()
	return cluster.Start(ctx, c)
}

// clusterConfig returns the configuration for package cluster.
func (n *Node) clusterConfig(view *cluster.View) cluster.Config {
	c, s := n.config, n.config.Settings
	return cluster.Config{
		Network: c.Network, Name: s.Name, Dir: filepath.Join(c.Directory.Path, datadir.EtcdFolder), Bind: c.Bind, Host: c.Host, ClientPort: c.EtcdClientPort, PeerPort: c.EtcdPeerPort,
		Initial: c.InitialCluster, Join: c.Add, Auto: c.Auto, StoredView: view, CheckDatabase: c.CheckDatabase, Certificates: c.Certificates,
		Wanted: cluster.Settings{
			Cluster: n.identity.Cluster, HashSeed: n.identity.HashSeed,
			Partitions: s.Partitions, Replicas: s.Replicas, MaxVoters: s.MaxVoters,
		},
	}
}

// self returns the member record that this node publishes to the cluster.
func (n *Node) self() cluster.Member {
	c := n.config
	scheme := ""
	if c.Certificates != nil {
		scheme = "https"
	}
	return cluster.Member{
		Scheme: scheme, TLS: c.Network != nil, Node: n.identity.Node, Name: n.identity.Name, Directory: n.identity.Directory,
		Host: c.Host, Port: portOf(n.listener), PeerPort: portOf(n.peerListener), EtcdClientPort: c.EtcdClientPort, EtcdPeerPort: c.EtcdPeerPort,
		Zone: c.Zone, Weight: c.Weight, Version: c.Version, Start: n.identity.Start, Level: release.Own,
		Guards: cluster.Guards{Known: true, Tokens: c.Tokens.OfFile() != nil || c.RequireTokens, TLS: c.Certificates != nil && !c.PlainText, ClientCertificates: c.Certificates != nil && c.Mutual},
	}
}

// form waits until this node is a member of a cluster with a ring table, and then builds the node's components.
func (n *Node) form(ctx context.Context) error {
	n.logger.Info("forming the cluster", "name", n.identity.Name, "nodes", max(1, len(n.config.InitialCluster)))
	formed := make(chan struct{})
	go n.logWaiting(formed)
	view, self, err := n.cluster.Form(ctx)
	close(formed)
	if err != nil {
		return err
	}
	if err := n.policy.Save(); err != nil {
		return err
	}
	if id := n.identity; id.Node == 0 {
		id.Partitions, id.Replicas, id.MaxVoters = view.Settings.Partitions, view.Settings.Replicas, view.Settings.MaxVoters
	}
	if err := n.config.Directory.Join(view.Settings.Cluster, view.Settings.HashSeed, self.Node); err != nil {
		return err
	}
	if err := n.config.Directory.Save(datadir.ViewFile, &view); err != nil {
		return err
	}
	return n.build(&view)
}

// The delay before logWaiting's first line, and the interval between later lines.
const (
	waitLogDelay    = 2 * time.Second // a cluster usually forms within this time if all its nodes are up
	waitLogInterval = 5 * time.Second
)

// logWaiting logs which nodes this one waits for, and why, until the done channel is closed.
func (n *Node) logWaiting(done <-chan struct{}) {
	for next := time.After(waitLogDelay); ; next = time.After(waitLogInterval) {
		select {
		case <-done:
			return
		case <-next:
			if reason := n.cluster.Waiting(); reason != "" { // "" means that the node waits only for its own etcd
				n.logger.Warn("the cluster is not formed yet", "why", reason)
			}
		}
	}
}
