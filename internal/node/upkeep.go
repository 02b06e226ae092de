package node

import (
	"context"

	"github.com/estorajed/estorajed/internal/model/apitypes"
)

// record implements api.Config.Record.
func (n *Node) record(ctx context.Context, r apitypes.Record) error {
	return n.cluster.UpdateUpkeep(ctx, func(u apitypes.Upkeep) apitypes.Upkeep { return u.With(r, n.now()) })
}

// upkeep is zero while the node is forming its cluster.
func (n *Node) upkeep() apitypes.Upkeep {
	if view := n.view.Load(); view != nil {
		return view.Upkeep
	}
	return apitypes.Upkeep{}
}

// backupWarning returns a warning if the latest backup was made on the machine of a node that is to leave.
func (n *Node) backupWarning(node string) string {
	if b := n.upkeep().Backup; b == nil || !b.OnNode || b.Host != node {
		return ""
	}
	return "warning: " + node + " makes the backups: turn them on at another machine, and copy the old ones there"
}

// restoreProblem says that clients are kept out, or returns "".
func (n *Node) restoreProblem() string {
	if !n.policy.Restoring() {
		return ""
	}
	return "clients get 503 until 'estorajed recover BACKUP' has loaded a backup"
}
