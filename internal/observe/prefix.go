package observe

import (
	"cmp"

	"github.com/estorajed/estorajed/internal/quota"
	"github.com/estorajed/estorajed/internal/rules"
	"github.com/estorajed/estorajed/internal/telemetry"
)

// OtherKeys is the label of the keys whose prefix has no rule. No prefix is spelled so, because Escape encodes a star.
const OtherKeys = "*"

// The labels of the metrics of prefixes. Only the rules give Prefix its values, so clients cannot add series.
var (
	Prefix        = telemetry.Label{Name: "prefix"}
	PrefixResults = label("result", []string{quota.Hit: "hit", quota.Miss: "miss", quota.Write: "write", quota.Delete: "delete", quota.Refused: "refused"})
)

func (f *families) prefix() []telemetry.Metric {
	byPrefix := []telemetry.Label{Prefix}
	return []telemetry.Metric{
		{
			Name: "prefix_requests_total", Unit: "requests", Labels: []telemetry.Label{Prefix, PrefixResults}, Target: &f.PrefixRequests,
			Help: "Requests for keys, by the longest prefix that has a rule; * is all other keys.",
			Use:  "A cache's hit rate is hit / (hit + miss); both count only GET. 'refused' is 403, 413 and 507.",
		},
		{
			Name: "prefix_written_bytes_total", Unit: "bytes", Labels: byPrefix, Target: &f.PrefixWritten,
			Help: "Bytes that clients have written to a prefix through this node.",
			Use:  "Shows who causes the disks' writes.",
		},
		{
			Name: "prefix_read_bytes_total", Unit: "bytes", Labels: byPrefix, Target: &f.PrefixRead,
			Help: "Bytes that clients have read from a prefix through this node.",
			Use:  "Shows who causes the outgoing traffic.",
		},
		{
			Name: "prefix_counted", Unit: "0 or 1", Labels: byPrefix, Target: &f.PrefixCounted,
			Help: "Whether this node's latest list of a prefix has succeeded.",
			Use:  "At 0 the figures are old, and nothing is evicted. A node that has never counted admits all writes.",
		},
		{
			Name: "prefix_keys", Unit: "keys", Labels: byPrefix, Target: &f.PrefixKeys,
			Help: "Keys of the whole cluster for which this is the longest prefix with a rule.",
			Use:  "Each node reports the same figure, so take the maximum.",
		},
		{
			Name: "prefix_used_bytes", Unit: "bytes", Labels: byPrefix, Target: &f.PrefixUsed,
			Help: "Room that one copy of those keys takes.",
			Use:  "Shows who fills the disks.",
		},
		{
			Name: "prefix_quota_bytes", Unit: "bytes", Labels: byPrefix, Target: &f.PrefixQuota,
			Help: "The prefix's -quota.",
			Use:  "Their sum must fit on the disks.",
		},
		{
			Name: "prefix_quota_used_bytes", Unit: "bytes", Labels: byPrefix, Target: &f.PrefixQuotaUsed,
			Help: "Room that counts for the prefix's quota. It includes longer prefixes that have no quota of their own.",
			Use:  "At the quota, writes get 413. A quota that evicts stays near 90 %.",
		},
		{
			Name: "prefix_quota_evicts", Unit: "0 or 1", Labels: byPrefix, Target: &f.PrefixEvicts,
			Help: "Whether the prefix's quota evicts.",
			Use:  "Such a prefix is meant to be nearly full.",
		},
		{
			Name: "prefix_evictions_total", Unit: "keys", Labels: byPrefix, Target: &f.PrefixEvictions,
			Help: "Entries that this node has evicted.",
			Use:  "In a full cache, it keeps pace with the writes of new entries.",
		},
		{
			Name: "prefix_eviction_age_seconds", Unit: "seconds", Labels: byPrefix, Target: &f.PrefixEvictionAge,
			Help: "Time since the entry that this node evicted last was written or renewed; 0 before the first.",
			Use:  "How long an unused entry stays. If that is less than the time between two builds, raise the quota.",
		},
	}
}

func (o *Observer) scrapePrefixes(s *telemetry.Scrape, prefixes []quota.Status) {
	m := o.metrics
	for _, p := range prefixes {
		name := cmp.Or(rules.Escape(p.Prefix), OtherKeys)
		for result, n := range p.Requests {
			s.NamedCounter(m.PrefixRequests, float64(n), name, PrefixResults.Values[result])
		}
		s.NamedCounter(m.PrefixWritten, float64(p.BytesIn), name)
		s.NamedCounter(m.PrefixRead, float64(p.BytesOut), name)
		s.NamedFlag(m.PrefixCounted, p.Counted, name)
		s.NamedGauge(m.PrefixKeys, float64(p.Keys), name)
		s.NamedGauge(m.PrefixUsed, float64(p.Bytes), name)
		if p.Quota.Bytes != 0 {
			s.NamedGauge(m.PrefixQuota, float64(p.Quota.Bytes), name)
			s.NamedGauge(m.PrefixQuotaUsed, float64(p.QuotaUsed), name)
			s.NamedFlag(m.PrefixEvicts, p.Quota.Evict, name)
			s.NamedCounter(m.PrefixEvictions, float64(p.Evictions), name)
			s.NamedGauge(m.PrefixEvictionAge, p.EvictionAge.Seconds(), name)
		}
	}
}
