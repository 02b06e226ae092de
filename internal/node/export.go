package node

import (
	"context"
	"io"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/listing"
	"github.com/estorajed/estorajed/internal/register"
)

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
