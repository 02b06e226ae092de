package node

import (
	"context"
	"io"

	"github.com/estorajed/estorajed/internal/feature/cas"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/listing"
	"github.com/estorajed/estorajed/internal/store/hang"
)

// List implements /_keys. Like a read, it waits until the node knows that its data directory is not outdated.
func (r readiness) List(ctx context.Context, q listing.Query, yield func(listing.Page) error) error {
	parts, err := r.awaitReady(ctx)
	if err != nil {
		return err
	}
	return parts.lister.List(ctx, q, yield)
}

func (n *Node) listingConfig() listing.Config {
	return listing.Config{Table: n.table, Hash: n.hash, Scan: n.scan, Read: n.readRecord, Name: n.nameOf, OnNewerEpoch: n.onPeerEpoch}
}

// scan asks a node for a range of its index, on behalf of a list that runs here.
func (n *Node) scan(ctx context.Context, id ring.NodeID, epoch uint64, r inventory.ScanRequest) (inventory.ScanAnswer, error) {
	parts := n.parts.Load()
	if id == n.identity.Node {
		if n.refusal.Load() != nil { // a long list may outlast the node's right to answer
			return inventory.ScanAnswer{}, readiness{n}.notReadyError()
		}
		return parts.scanner.Scan(epoch, r)
	}
	conn := parts.peers.To(id)
	if conn == nil {
		return inventory.ScanAnswer{}, register.ErrUnreachable
	}
	return conn.Scan(ctx, epoch, r)
}

func (l localHandler) Scan(_ context.Context, epoch uint64, r inventory.ScanRequest) (inventory.ScanAnswer, error) {
	return l.node.parts.Load().scanner.Scan(epoch, r)
}

// scanIndex reads a range of this node's index, unless the disk hangs.
func (n *Node) scanIndex(r inventory.ScanRequest) (inventory.Scan, error) {
	return hang.Call(n.disk, func() (inventory.Scan, error) { return n.parts.Load().store.Scan(r) }, nil)
}

// readRecord reads a key on which a list found no agreement. The read is not counted as a client's read.
func (n *Node) readRecord(ctx context.Context, k key.Key) (register.Record, error) {
	return cas.ReadRecord(ctx, readiness{n}, k)
}

// Export prepares one export. keyRequests counts this node's clients. The LSN also shows the writes of other nodes'
// clients, whose latency depends on this replica.
func (r readiness) Export(ctx context.Context, keyRequests func() uint64) (*listing.Export, error) {
	parts, err := r.awaitReady(ctx)
	if err != nil {
		return nil, err
	}
	return listing.NewExport(listing.ExportConfig{
		Cluster: r.view.Load().Settings.Cluster, Own: parts.replica.Read, List: parts.lister.List,
		Read: func(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
			return r.Read(ctx, k, false)
		},
		Activity: func() uint64 { return keyRequests() + parts.store.LSN() },
	}), nil
}
