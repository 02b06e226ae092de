package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/datadir"
	"github.com/estorajed/estorajed/internal/ring"
)

// Rescue recovers a cluster whose etcd has permanently lost its majority, or is stuck with an alarm. It removes the
// nodes named in "lost", whose disks are gone.
// Rescue works on the data directory of a stopped node, and creates a new etcd from the cluster state
// stored there. If confirmed is false, this is a dry run. In either case, the result describes the data that is lost
// with the removed nodes.
func Rescue(ctx context.Context, c Config, lost []string, confirmed bool) (ring.Loss, error) {
	n := &Node{config: c, logger: c.Logger, identity: c.Directory.Identity}
	if n.identity == nil || n.identity.Node == 0 {
		return ring.Loss{}, c.Directory.Errorf("has never been in a cluster: nothing was changed")
	}
	view := &cluster.View{}
	if found, err := datadir.Load(c.Directory, datadir.ViewFile, view); !found {
		return ring.Loss{}, errors.Join(err, c.Directory.Errorf("does not know its cluster: nothing was changed"))
	}
	for _, name := range lost {
		i := slices.IndexFunc(view.Members, func(m cluster.Member) bool { return m.Name == name })
		if i < 0 || name == n.identity.Name {
			return ring.Loss{}, fmt.Errorf("%.64q is not another node of this cluster; its nodes are %s; nothing was changed", name, memberNames(view.Members))
		}
	}
	config := n.clusterConfig(nil)
	quorate, alarm := view.Quorate(lost, n.identity.Name), cluster.HasAlarm(config.Dir)
	if len(lost) == 0 && !alarm {
		return ring.Loss{}, errors.New("name the nodes whose disks are lost; without names, rescue works only on a voter whose etcd has an alarm, and this node's has none; nothing was changed")
	}
	if quorate && !alarm {
		return ring.Loss{}, fmt.Errorf("etcd can go on without %s, so no rescue is needed: start this node, and then use 'estorajed forget'; nothing was changed", strings.Join(lost, " and "))
	}
	for _, m := range view.Members {
		if slices.Contains(lost, m.Name) && peerPortOpen(ctx, m) {
			return ring.Loss{}, fmt.Errorf("%s may still be running, because its peer port on %s accepts connections: stop that node permanently first; nothing was changed", m.Name, m.Host)
		}
		// The old etcd has its quorum, and must not run beside the new one.
		if quorate && m.Node != n.identity.Node && peerPortOpen(ctx, m) {
			return ring.Loss{}, fmt.Errorf("%s may still be running, because its peer port on %s accepts connections: stop all nodes first; nothing was changed", m.Name, m.Host)
		}
	}
	after, loss := view.Without(lost)
	if !confirmed {
		return loss, nil
	}
	i := slices.IndexFunc(after.Members, func(m cluster.Member) bool { return m.Node == n.identity.Node })
	self := &after.Members[i]
	self.Host, self.EtcdClientPort, self.EtcdPeerPort = c.Host, c.EtcdClientPort, c.EtcdPeerPort
	if err := cluster.Rescue(ctx, config, after); err != nil {
		return loss, err
	}
	return loss, c.Directory.Save(datadir.ViewFile, after)
}

// peerPortOpen reports whether a node's peer port accepts connections.
func peerPortOpen(ctx context.Context, m cluster.Member) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", peerAddressOf(m))
	if err == nil {
		conn.Close()
	}
	return err == nil
}
