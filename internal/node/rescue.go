package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"syscall"

	"github.com/estorajed/estorajed/internal/base/socket"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/store/datadir"
)

// Rescue recovers a cluster whose etcd has permanently lost its majority, or is damaged. It removes the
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
	config, quorate := n.clusterConfig(nil), view.Quorate(lost, n.identity.Name)
	for _, m := range view.Members {
		isLost := slices.Contains(lost, m.Name)
		if m.Node == n.identity.Node || !isLost && !quorate {
			continue
		}
		// The old etcd may have its quorum, and must not run beside the new one. Silence may be a cut, so it proves nothing.
		err := socket.Knock(ctx, peerAddressOf(m), probeTimeout)
		dns, _ := errors.AsType[*net.DNSError](err)
		switch {
		case err == nil && isLost:
			return ring.Loss{}, fmt.Errorf("%s may still be running, because its peer port on %s accepts connections: stop that node permanently first; nothing was changed", m.Name, m.Host)
		case err == nil:
			return ring.Loss{}, fmt.Errorf("%s may still be running, because its peer port on %s accepts connections: stop all nodes first; "+
				"but if etcd has a leader, no rescue is needed, and 'estorajed status' has the command; nothing was changed", m.Name, m.Host)
		case !isLost && !errors.Is(err, syscall.ECONNREFUSED) && (dns == nil || !dns.IsNotFound): // a stopped container has no name
			return ring.Loss{}, fmt.Errorf("%s may still be running, because its machine does not answer (%s): bring that up with the node stopped, "+
				"or name it if its disk is lost; nothing was changed", m.Name, cluster.ExplainUnreachable(err))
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

// Rejoin makes a stopped node do without its etcd's files.
func Rejoin(c Config) error {
	n := &Node{config: c, identity: c.Directory.Identity}
	if view := datadir.Peek[cluster.View](c.Directory.Path, datadir.ViewFile); n.identity == nil || view == nil || len(view.Members) < 2 {
		return c.Directory.Errorf("knows no other node whose etcd it could use: leave out -rejoin; nothing was changed")
	}
	return cluster.Rejoin(n.clusterConfig(nil))
}
