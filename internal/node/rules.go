package node

import (
	"context"

	"github.com/estorajed/estorajed/internal/feature/chain"
	"github.com/estorajed/estorajed/internal/feature/expiry"
	"github.com/estorajed/estorajed/internal/feature/quota"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

// initChain builds the rules of a write, which the API needs before the node knows its cluster. The functions below are
// called only once n.parts is set.
func (n *Node) initChain() {
	n.clock = &expiry.Clock{Own: n.wall, Standalone: func() bool { return n.parts.Load() != nil && len(n.view.Load().Members) == 1 }}
	n.rules.Store(n.policy.Rules())
	n.chain = chain.New(chain.Config{
		Keys: readiness{n}, Rules: n.rules.Load, MembersBelow: n.membersBelow, Observe: n.observer.Keys, OnDamaged: n.observer.ReplacedDamaged, OnLoss: n.noteLoss,
		Quota: quota.Config{
			// These lists are not a client's, so they stay out of the metrics.
			List: listing.New(n.listingConfig()).List, Read: n.readForDelete, Share: n.share, IsEvictor: n.leads,
			Now: func() register.Time { return n.parts.Load().replica.ClockReport().Now },
		},
		Expiry: expiry.Config{
			Clock: n.clock, Sweeps: n.sweeps,
			OnEnd: func(ctx context.Context, k key.Key, version register.Stamp, end expiry.End) {
				if _, isAudited := n.rules.Load().Audit.For(k); isAudited && !k.IsHidden() {
					n.observer.AuditEnd(ctx, k, version, end)
				}
			},
			Scan: func(r inventory.ScanRequest) (inventory.Scan, error) { return n.parts.Load().store.Scan(r) },
		},
	})
}

// warnOfLargeQuotas warns if this node's share of all quotas does not fit on its disk.
func (n *Node) warnOfLargeQuotas() {
	parts := n.parts.Load()
	if parts == nil {
		return
	}
	var sum float64
	for _, r := range n.rules.Load().Quota {
		sum += float64(r.Value.Bytes)
	}
	if needed, size := sum*n.share(), parts.store.Status().Usage.Size; size > 0 && needed > float64(size) {
		n.logger.Warn("the quotas are larger than the disk, so one prefix can take the disk space of the others",
			"share_of_quotas", rules.FormatBytes(int64(min(needed, 1<<62))), "disk", rules.FormatBytes(size))
	}
}

// share implements quota.Config.Share.
func (n *Node) share() float64 {
	held, _ := countPartitions(n.table())
	return float64(held[n.identity.Node]) / float64(len(n.table().Sets))
}

// prefixStatuses describes each prefix that has a rule, and the other keys.
func (n *Node) prefixStatuses() (list []apitypes.Prefix) {
	table := n.rules.Load()
	for _, s := range n.chain.Ledger.Status() {
		p := apitypes.Prefix{
			Prefix: s.Prefix, Path: rules.Escape(s.Prefix), Counted: s.Counted, Keys: s.Keys, Bytes: s.Bytes,
			Quota: s.Quota.Bytes, Evict: s.Quota.Evict, QuotaUsed: s.QuotaUsed,
			Hits: s.Requests[quota.Hit], Misses: s.Requests[quota.Miss], Refused: s.Requests[quota.Refused], Evictions: s.Evictions,
		}
		expire, _ := table.Expire.For(key.Key(s.Prefix))
		p.ExpireSeconds, p.Renew = expire.Value.TTL.Seconds(), expire.Value.Renew
		p.KeepSeconds = table.KeepFor(key.Key(s.Prefix)).Seconds()
		_, p.Public = table.Public.For(key.Key(s.Prefix))
		_, p.Audit = table.Audit.For(key.Key(s.Prefix))
		list = append(list, p)
	}
	return list
}
