package node

import (
	"context"

	"github.com/estorajed/estorajed/internal/api/apitypes"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/listing"
	"github.com/estorajed/estorajed/internal/quota"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/rules"
)

// initLedger builds the accounts of the prefixes. The functions below are called only once n.parts is set.
func (n *Node) initLedger() {
	n.ledger = quota.New(quota.Config{
		// These lists are not a client's, so they stay out of the metrics.
		List: listing.New(n.listingConfig()).List, Read: n.readForDelete, Share: n.share, Sweeps: n.leads,
		Delete: func(ctx context.Context, k key.Key, version register.Stamp) error {
			return n.expirer.Evict(ctx, k, version)
		},
		Now: func() register.Time { return n.parts.Load().replica.ClockReport().Now },
	})
	n.SetRules(n.config.Rules)
}

// SetRules changes the rules for prefixes; see Config.Rules.
func (n *Node) SetRules(t rules.Table) {
	n.ledger.SetRules(&t)
	n.warnOfLargeQuotas()
}

// warnOfLargeQuotas warns if this node's share of all quotas does not fit on its disk.
func (n *Node) warnOfLargeQuotas() {
	parts := n.parts.Load()
	if parts == nil {
		return
	}
	var sum float64
	for _, r := range n.ledger.Rules().Quota {
		sum += float64(r.Value.Bytes)
	}
	if needed, size := sum*n.share(), parts.store.Status().Usage.Size; size > 0 && needed > float64(size) {
		n.logger.Warn("the quotas are larger than the disk, so one prefix can take the room of the others",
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
	table := n.ledger.Rules()
	for _, s := range n.ledger.Status() {
		p := apitypes.Prefix{
			Prefix: s.Prefix, Path: rules.Escape(s.Prefix), Counted: s.Counted, Keys: s.Keys, Bytes: s.Bytes,
			Quota: s.Quota.Bytes, Evict: s.Quota.Evict, QuotaUsed: s.QuotaUsed,
			Hits: s.Requests[quota.Hit], Misses: s.Requests[quota.Miss], Refused: s.Requests[quota.Refused], Evictions: s.Evictions,
		}
		expire, _ := table.Expire.For(key.Key(s.Prefix))
		p.ExpireSeconds, p.Renew = expire.Value.TTL.Seconds(), expire.Value.Renew
		p.KeepSeconds = table.KeepFor(key.Key(s.Prefix)).Seconds()
		_, p.Public = table.Public.For(key.Key(s.Prefix))
		list = append(list, p)
	}
	return list
}
