package node

import (
	"context"
	"io"

	"github.com/estorajed/estorajed/internal/coordinator"
	"github.com/estorajed/estorajed/internal/inventory"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/peer"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/repair"
	"github.com/estorajed/estorajed/internal/replica"
	"github.com/estorajed/estorajed/internal/ring"
)

// local implements peer.Local. It serves requests from peers using this node's replica, coordinator and ring table.
type local struct {
	*replica.Replica
	coord *coordinator.Coordinator
	node  *Node
}

func (l local) Execute(ctx context.Context, k key.Key, o register.Order) register.Report {
	return l.coord.Execute(ctx, k, o)
}

func (l local) Get(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
	return l.coord.Get(ctx, k)
}

func (l local) State() peer.State {
	name, ready := l.node.reportedState()
	return peer.State{Name: name, Ready: ready, Epoch: l.node.table().Epoch, Clock: l.Replica.Status().Clock}
}

func (l local) Table() []byte {
	b, err := l.node.table().Encode()
	if err != nil {
		return nil // a table in use can always be encoded
	}
	return b
}

func (l local) Digests(_ context.Context, from ring.NodeID, i inventory.Inquiry) (inventory.Digests, error) {
	return l.node.digests(from, i), nil
}

// digests answers a node's request for this node's digests. For partitions that move to this node, the answer includes
// the number of keys received so far.
func (n *Node) digests(from ring.NodeID, i inventory.Inquiry) inventory.Digests {
	p := n.parts.Load()
	d := p.repair.Digests(from, i)
	for at := range d.Moves {
		d.Moves[at].Keys = p.store.Tally(d.Moves[at].Partition).Keys
	}
	return d
}

func (l local) List(ctx context.Context, wanted inventory.Listing) (inventory.Entries, error) {
	return l.node.parts.Load().repair.List(ctx, wanted)
}

// onPeerState handles a peer's reported state: it merges the peer's clock into this node's, and checks whether the peer
// has a newer ring table. A clock that is too far ahead is ignored; messages with such a clock are refused, too.
func (n *Node) onPeerState(s peer.State) {
	if parts := n.parts.Load(); parts != nil {
		_ = parts.replica.Merge(s.Clock)
		n.onPeerEpoch(s.Epoch)
	}
}

// peerAt returns the connection to another node, or nil if that node is not a member.
func (n *Node) peerAt(id ring.NodeID) coordinator.Peer {
	parts := n.parts.Load()
	if parts == nil {
		return nil
	}
	if observed, made := parts.observedPeers.Load(id); made {
		return observed.(coordinator.Peer)
	}
	p := parts.peers.To(id)
	if p == nil {
		return nil
	}
	observed, _ := parts.observedPeers.LoadOrStore(id, n.observer.Peer(p))
	return observed.(coordinator.Peer)
}

// fetch reads another node's copy of a value.
func (n *Node) fetch(ctx context.Context, from ring.NodeID, k key.Key, _ register.Stamp) (register.Record, io.ReadCloser, error) {
	p := n.peerAt(from)
	if p == nil {
		return register.Record{}, nil, register.ErrUnreachable
	}
	return p.Read(ctx, k)
}

// repairPeer adapts a peer connection to repair.Peer.
type repairPeer struct {
	coordinator.Peer
	wire *peer.Peer
}

// repairPeerAt returns the connection to another node, or nil if that node is not a member.
func (n *Node) repairPeerAt(id ring.NodeID) repair.Peer {
	observed, wire := n.peerAt(id), n.parts.Load().peers.To(id)
	if observed == nil || wire == nil {
		return nil
	}
	return repairPeer{observed, wire}
}

func (d repairPeer) Digests(ctx context.Context, i inventory.Inquiry) (inventory.Digests, error) {
	return d.wire.Digests(ctx, i)
}

func (d repairPeer) List(ctx context.Context, l inventory.Listing) (inventory.Entries, error) {
	return d.wire.List(ctx, l)
}
