package node

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/datadir"
)

// A storedView is the on-disk form of a cluster.View.
type storedView = datadir.View[cluster.Settings, cluster.Member]

// loadStoredView loads the stored view. It returns nil if this node has never been in a cluster.
func (n *Node) loadStoredView() (*cluster.View, error) {
	if n.identity.Node == 0 {
		return nil, nil
	}
	known := &cluster.View{}
	if found, err := datadir.Load(n.config.Directory, datadir.ViewFile, (*storedView)(known)); !found {
		return nil, err
	}
	if known.Settings.Cluster != n.identity.Cluster {
		return nil, n.config.Directory.Errorf(
			"belongs to cluster %s, but its file %s belongs to cluster %s: restore the whole directory from a single backup, or give an empty directory",
			n.identity.Cluster, datadir.ViewFile, known.Settings.Cluster,
		)
	}
	return known, n.checkInitialCluster(known)
}

// checkInitialCluster checks -initialCluster against the cluster that the directory belongs to. The flag never changes the
// membership of an existing cluster. A mismatch is usually only a warning. If it were an error, no node could restart
// after an edit to -initialCluster. A list that names unknown nodes is an error in only two cases. In the first, this
// node is a single-node cluster, and would silently keep running alone. In the second, the list names no other current
// member, which suggests the wrong data directory.
func (n *Node) checkInitialCluster(known *cluster.View) error {
	member := func(name string) bool {
		return slices.ContainsFunc(known.Members, func(m cluster.Member) bool { return m.Name == name })
	}
	var fellows, strangers []string
	for _, i := range n.config.InitialCluster {
		switch {
		case i.Name == n.identity.Name:
		case member(i.Name):
			fellows = append(fellows, i.Name)
		case slices.Contains(known.Former, i.Name):
		default:
			strangers = append(strangers, i.Name)
		}
	}
	given := len(n.config.InitialCluster)
	switch more := strings.Join(strangers, ", "); {
	case len(strangers) > 0 && len(known.Members) == 1 && n.config.Add:
		return n.config.Directory.Errorf("belongs to a single-node cluster, so it cannot join %s: give an empty directory (-dataPath), and copy the keys with curl", more)
	case len(strangers) > 0 && len(known.Members) == 1:
		return n.config.Directory.Errorf(
			"belongs to a single-node cluster, but -initialCluster names %s, too; nothing was changed. "+
				"Remove the other nodes from this node's -initialCluster. To let them join this node, start them with -add", more,
		)
	case len(strangers) > 0 && len(fellows) == 0:
		return n.config.Directory.Errorf(
			"belongs to the cluster of %s, and -initialCluster names %s instead of this node's peers: give the data directory of the intended cluster, or correct -initialCluster", names(known.Members), more,
		)
	case len(strangers) > 0:
		n.logger.Warn("-initialCluster names nodes that are not members; the membership is unchanged; to add those nodes, start them with -add", "strangers", more, "members", names(known.Members))
		n.config.InitialCluster = slices.DeleteFunc(slices.Clone(n.config.InitialCluster), func(i cluster.Initial) bool { return !member(i.Name) })
	case given > 0 && given < len(known.Members):
		n.logger.Warn("-initialCluster names fewer nodes than the cluster has; this node uses the members stored in its data directory", "given", given, "members", len(known.Members))
	}
	return nil
}

func (n *Node) startCluster(ctx context.Context, known *cluster.View) (*cluster.Cluster, error) {
	n.initialMember = n.self()
	c := n.clusterConfig(known)
	c.Changed, c.Self, c.Events = n.onViewChange, n.initialMember, n.observer.ClusterEvents()
	return cluster.Start(ctx, c)
}

// clusterConfig returns the configuration for package cluster.
func (n *Node) clusterConfig(known *cluster.View) cluster.Config {
	c, s := n.config, n.config.Settings
	return cluster.Config{
		Network: c.Network, Name: s.Name, Dir: filepath.Join(c.Directory.Path, datadir.EtcdFolder), Bind: c.Bind, Host: c.Host, ClientPort: c.EtcdClientPort, PeerPort: c.EtcdPeerPort,
		Initial: c.InitialCluster, Join: c.Add, Known: known, Check: c.CheckDatabase,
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
		Zone: c.Zone, Weight: c.Weight, Version: c.Version, Start: n.identity.Start, Moves: true,
	}
}

// form waits until this node is a member of a cluster with a ring table, and then builds all parts.
func (n *Node) form(ctx context.Context) error {
	n.logger.Info("forming the cluster", "name", n.identity.Name, "nodes", max(1, len(n.config.InitialCluster)))
	formed := make(chan struct{})
	go n.logWaiting(formed)
	view, self, err := n.cluster.Form(ctx)
	close(formed)
	if err != nil {
		return err
	}
	if id := n.identity; id.Node == 0 {
		id.Partitions, id.Replicas, id.MaxVoters = view.Settings.Partitions, view.Settings.Replicas, view.Settings.MaxVoters
	}
	if err := n.config.Directory.Join(view.Settings.Cluster, view.Settings.HashSeed, self.Node); err != nil {
		return err
	}
	if err := n.config.Directory.Save(datadir.ViewFile, (*storedView)(&view)); err != nil {
		return err
	}
	return n.build(&view)
}

// The delay before logWaiting's first line, and the interval between later lines.
const (
	tellFirst = 2 * time.Second // a cluster usually forms within this time if all its nodes are up
	tellEvery = 5 * time.Second
)

// logWaiting logs which nodes this one waits for, and why, until the done channel is closed.
func (n *Node) logWaiting(done <-chan struct{}) {
	for next := time.After(tellFirst); ; next = time.After(tellEvery) {
		select {
		case <-done:
			return
		case <-next:
			if why := n.cluster.Waiting(); why != "" { // "" means that the node waits only for its own etcd
				n.logger.Warn("the cluster is not formed yet", "why", why)
			}
		}
	}
}
