package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/base/socket"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/cluster/peer"
	"github.com/estorajed/estorajed/internal/store/datadir"
)

// A node that starts at a new address has either moved, or is a clone: its directory is a copy of one that is still in
// use. The files cannot tell the two apart, so the node looks for the original before it takes any part in the cluster.
// It asks at its old address. And its peers do not answer the rollback check while they are connected to the original.
// A clone has then changed nothing: it has not started etcd, and no peer has accepted its higher start number.

const (
	// cloneTimeout is how long a peer may stay connected to a process that has died. Heartbeats end that much sooner.
	cloneTimeout = 10 * time.Second
	// registrationTimeout is the longest wait at startup for etcd to record new addresses.
	registrationTimeout = 15 * time.Second
)

func peerAddressOf(m cluster.Member) string {
	return net.JoinHostPort(m.Host, strconv.Itoa(m.PeerPort))
}

// ownAddresses returns this node's peer address as it is now, and as the stored view has it.
func (n *Node) ownAddresses() (present, registered string) {
	registered, _ = n.peerAddress(n.identity.Node)
	return peerAddressOf(n.initialMember), registered
}

// checkOldAddress returns a *cluster.RefusalError if this node has a new address, and still runs at the old one.
func (n *Node) checkOldAddress(ctx context.Context) error {
	present, old := n.ownAddresses()
	if present == old {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if _, err := n.parts.Load().peers.Recall(ctx, n.identity.Node, old); errors.Is(err, peer.ErrRunning) {
		return n.cloneError("it answers at " + old)
	}
	return nil
}

func (n *Node) cloneError(evidence string) error {
	return &cluster.RefusalError{Reason: fmt.Sprintf(
		"%s is already running (%s), so this data directory is a clone, and the running node keeps its place: to add a node, start it with -add, another -name and an empty directory; to move %[1]s, stop it first, and copy its directory afterwards",
		n.identity.Name, evidence,
	)}
}

// candidateAddresses returns the addresses to try for the peer m, which may have moved. The hosts come from the stored
// view and from -initialCluster. Each host is combined with m's stored port and with this node's peer port. An address
// that m has announced comes first.
func (n *Node) candidateAddresses(m cluster.Member) (list []string) {
	present, old := n.ownAddresses()
	add := func(address string) {
		if address != present && !slices.Contains(list, address) {
			list = append(list, address)
		}
	}
	if announced, moved := n.cluster.Locate(m); moved {
		add(peerAddressOf(announced))
	}
	if peerAddressOf(m) == present { // the two nodes may have swapped addresses
		add(old)
	}
	hosts := []string{m.Host}
	for _, i := range n.config.InitialCluster {
		if i.Name == m.Name {
			hosts = append(hosts, i.Host)
		}
	}
	for _, port := range []int{m.PeerPort, n.initialMember.PeerPort} {
		for _, host := range hosts {
			add(net.JoinHostPort(host, strconv.Itoa(port)))
		}
	}
	return list
}

// awaitRegistration waits until etcd has the addresses of the nodes that have moved. Sessions use only those addresses,
// so the first requests would fail.
func (n *Node) awaitRegistration(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, registrationTimeout)
	defer cancel()
	for len(n.view.Load().Members) > 1 && len(n.cluster.Unregistered()) > 0 && sleep.For(ctx, probeRetryDelay) == nil {
	}
}

// recallAddresses lets a node start while DNS is dead.
func recallAddresses(ctx context.Context, c Config) {
	socket.AwaitName(ctx, c.Bind) // first, because a port is bound only once, and the stored address may be outdated
	if stored := datadir.Peek[map[string][]netip.Addr](c.Directory.Path, datadir.AddressesFile); stored != nil {
		socket.Remember(*stored)
	}
}

// keepAddresses stores the addresses of host names when they change. After a failure, the next turn tries again.
func keepAddresses(ctx context.Context, d *datadir.Dir) {
	var written map[string][]netip.Addr
	for {
		if now := socket.Addresses(); !maps.EqualFunc(now, written, slices.Equal) && d.Save(datadir.AddressesFile, now) == nil {
			written = now
		}
		if ctx.Err() != nil {
			return
		}
		_ = sleep.For(ctx, time.Second) // a stop gets one more turn
	}
}
