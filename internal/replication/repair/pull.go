package repair

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// exchangeLists gets the next entries from both nodes and passes them to c.
func (r *Repairer) exchangeLists(ctx context.Context, node ring.NodeID, c *Comparison) error {
	l := c.ListRequest()
	l.Epoch = r.config.Table().Sets[l.Partition].Epoch
	remote, err := r.peerEntries(ctx, node, l)
	if err != nil {
		return err
	}
	local := inventory.Entries{Epoch: l.Epoch}
	if !remote.TooLarge {
		if local, err = r.localEntries(ctx, l); err != nil {
			return err
		}
	}
	if remote.Epoch != l.Epoch || local.Epoch != l.Epoch {
		return errStaleEpoch
	}
	c.Listed(local, remote)
	if !r.acquireTokens(ctx, amount{keys: float64(len(local.List)+len(remote.List)) / entriesPerKeyToken}) {
		return ctx.Err()
	}
	return nil
}

func (r *Repairer) peerEntries(ctx context.Context, node ring.NodeID, l inventory.ListRequest) (inventory.Entries, error) {
	peer := r.config.Peer(node)
	if peer == nil {
		return inventory.Entries{}, register.ErrUnreachable
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	e, err := peer.List(ctx, l)
	if err == nil && r.config.Events.Listed != nil {
		r.config.Events.Listed(node, len(e.List))
	}
	return e, err
}

// differences returns the keys whose copy is newer at the other node (lacking), and those whose copy is newer at this
// node (newerHere). It skips this node's damaged copies, which are repaired in damaged.go. The boolean result reports
// whether either node has a damaged copy, which may hide a difference.
func differences(local, remote []inventory.Entry) (lacking, newerHere []key.Key, damaged bool) {
	type ballots struct {
		local, remote register.Stamp
		damaged       bool
	}
	seen := make(map[key.Key]ballots, len(local))
	for _, e := range local {
		b := seen[e.Key]
		b.damaged = b.damaged || e.Damaged
		if b.local.Less(e.Ballot) {
			b.local = e.Ballot
		}
		seen[e.Key] = b
	}
	for _, e := range remote {
		b := seen[e.Key]
		if b.remote.Less(e.Ballot) {
			b.remote = e.Ballot
		}
		damaged = damaged || e.Damaged
		seen[e.Key] = b
	}
	for k, b := range seen {
		switch {
		case b.damaged:
			damaged = true
		case b.local.Less(b.remote):
			lacking = append(lacking, k)
		case b.remote.Less(b.local):
			newerHere = append(newerHere, k)
		}
	}
	slices.Sort(lacking) // the order of the entries must not matter
	slices.Sort(newerHere)
	return lacking, newerHere, damaged
}

// pull checks and repairs this node's copies of the keys. A copy needs repair if it lags behind, or if it holds a newer
// state that Paxos never chose. The results are in the order of the keys.
func (r *Repairer) pull(ctx context.Context, keys []key.Key) (results []Result, firstErr error) {
	results, errs := make([]Result, len(keys)), make([]error, len(keys))
	var g errgroup.Group
	g.SetLimit(copyConcurrency)
	for i, k := range keys {
		g.Go(func() error {
			results[i] = Failed
			errs[i] = r.runKeyRepair(ctx, k, CauseRound, func(ctx context.Context) (Result, int64, error) {
				result, bytes, err := r.repairCopy(ctx, k, r.config.Node, 0)
				results[i] = result
				return result, bytes, err
			})
			return nil
		})
	}
	_ = g.Wait()
	return results, cmp.Or(errs...)
}

// cannotStore reports whether the repair of this node's copy failed because of this node's own disk.
func cannotStore(err error) bool {
	_, elsewhere := errors.AsType[*register.QuorumError](err)
	return !elsewhere && errors.Is(err, register.ErrFull)
}
