package node

import (
	"context"
	"io"

	"github.com/estorajed/estorajed/internal/cluster/peer"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
	"github.com/estorajed/estorajed/internal/replication/repair"
	"github.com/estorajed/estorajed/internal/replication/replica"
)

// localHandler implements peer.Local. It uses this node's replica, coordinator and ring table to serve requests from
// peers.
type localHandler struct {
	*replica.Replica
	coord *coordinator.Coordinator
	node  *Node
}

func (l localHandler) Execute(ctx context.Context, k key.Key, o register.Order) register.Report {
	return l.coord.Execute(ctx, k, o)
}

func (l localHandler) Get(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
	return l.coord.Get(ctx, k)
}

func (l localHandler) State() health.Report { return l.node.report() }

func (l localHandler) Table() []byte {
	b, err := l.node.table().Encode()
	if err != nil {
		return nil // a table in use can always be encoded
	}
	return b
}

func (l localHandler) Digests(_ context.Context, from ring.NodeID, req inventory.DigestRequest) (inventory.Digests, error) {
	return l.node.digests(from, req), nil
}

// digests answers a node's request for this node's digests. For partitions that move to this node, the answer includes
// the number of keys received so far.
func (n *Node) digests(from ring.NodeID, req inventory.DigestRequest) inventory.Digests {
	p := n.parts.Load()
	d := p.repair.Digests(from, req)
	for i := range d.Moves {
		d.Moves[i].Keys = p.store.Tally(d.Moves[i].Partition).Keys
	}
	return d
}

func (l localHandler) List(ctx context.Context, req inventory.ListRequest) (inventory.Entries, error) {
	return l.node.parts.Load().repair.List(ctx, req)
}

// onPeerState handles a peer's reported state: it merges the peer's hybrid logical clock into this node's, and checks
// whether the peer has a newer ring table. The merge fails if the peer's clock is too far ahead. onPeerState ignores
// that error: the clock stays unchanged, and this node refuses messages that carry such a time.
func (n *Node) onPeerState(s health.Report) {
	if parts := n.parts.Load(); parts != nil {
		_ = parts.replica.Merge(s.Clock)
		n.onPeerEpoch(s.Epoch)
		if s.SlowSync > 0 {
			parts.replica.NoteSlowPeer()
		}
	}
}

// peerFor returns the connection to another node, or nil if that node is not a member.
func (n *Node) peerFor(id ring.NodeID) coordinator.Peer {
	parts := n.parts.Load()
	if parts == nil {
		return nil
	}
	if observed, ok := parts.observedPeers.Load(id); ok {
		return observed.(coordinator.Peer)
	}
	p := parts.peers.To(id)
	if p == nil {
		return nil
	}
	observed, _ := parts.observedPeers.LoadOrStore(id, n.observer.Peer(p))
	return observed.(coordinator.Peer)
}

// linkTo describes the way to another node. It is zero if that node is not a member.
func (n *Node) linkTo(id ring.NodeID) health.Link {
	if p := n.peerFor(id); p != nil {
		return p.Link()
	}
	return health.Link{}
}

// fetch reads another node's copy of a value.
func (n *Node) fetch(ctx context.Context, from ring.NodeID, k key.Key, _ register.Stamp) (register.Record, io.ReadCloser, error) {
	p := n.peerFor(from)
	if p == nil {
		return register.Record{}, nil, register.ErrUnreachable
	}
	rec, body, err := p.Read(ctx, k)
	if body == nil {
		return rec, nil, err
	}
	return rec, fetchedValue{body, &n.faultState}, err
}

// repairPeer adapts a peer connection to repair.Peer.
type repairPeer struct {
	coordinator.Peer
	conn *peer.Peer
}

// repairPeerFor returns the connection to another node, or nil if that node is not a member.
func (n *Node) repairPeerFor(id ring.NodeID) repair.Peer {
	observed, conn := n.peerFor(id), n.parts.Load().peers.To(id)
	if observed == nil || conn == nil {
		return nil
	}
	return repairPeer{observed, conn}
}

func (p repairPeer) Digests(ctx context.Context, req inventory.DigestRequest) (inventory.Digests, error) {
	return p.conn.Digests(ctx, req)
}

func (p repairPeer) List(ctx context.Context, l inventory.ListRequest) (inventory.Entries, error) {
	return p.conn.List(ctx, l)
}

// notePeerLoss makes events tell the parts when the connection to a peer ends.
func (p *parts) notePeerLoss(events peer.Events) peer.Events {
	observe := events.Down
	events.Down = func(node ring.NodeID, reason string, cause error) {
		p.compareAfterLoss()
		p.hub.ConnectionEnded()
		if observe != nil {
			observe(node, reason, cause)
		}
	}
	return events
}
