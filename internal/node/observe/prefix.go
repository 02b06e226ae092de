package observe

import (
	"cmp"

	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/feature/quota"
	"github.com/estorajed/estorajed/internal/model/rules"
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
			Name: "prefix_requests_total", Unit: "requests", Labels: []telemetry.Label{Prefix, PrefixResults},
			Help:   "Requests for keys, by the longest prefix that has a rule; * is all other keys.",
			Use:    "A cache's hit rate is hit / (hit + miss); both count only GET. 'refused' is 403, 413 and 507.",
			Target: telemetry.CountersOf(func(s quota.Status) []float64 { return floats(s.Requests[:]) }),
		},
		{
			Name: "prefix_written_bytes_total", Unit: "bytes", Labels: byPrefix,
			Help:   "Bytes that clients have written to a prefix through this node.",
			Use:    "Shows who causes the disks' writes.",
			Target: telemetry.CounterOf(func(s quota.Status) float64 { return float64(s.BytesIn) }),
		},
		{
			Name: "prefix_read_bytes_total", Unit: "bytes", Labels: byPrefix,
			Help:   "Bytes that clients have read from a prefix through this node.",
			Use:    "Shows who causes the outgoing traffic.",
			Target: telemetry.CounterOf(func(s quota.Status) float64 { return float64(s.BytesOut) }),
		},
		{
			Name: "prefix_counted", Unit: "0 or 1", Labels: byPrefix,
			Help:   "Whether this node's latest list of a prefix has succeeded.",
			Use:    "At 0 the figures are old, and nothing is evicted. A node that has never counted knows only of its own writes.",
			Target: telemetry.FlagOf(func(s quota.Status) bool { return s.Counted }),
		},
		{
			Name: "prefix_keys", Unit: "keys", Labels: byPrefix,
			Help:   "Keys of the whole cluster for which this is the longest prefix with a rule.",
			Use:    "Each node reports the same figure, so take the maximum.",
			Target: telemetry.GaugeOf(func(s quota.Status) float64 { return float64(s.Keys) }),
		},
		{
			Name: "prefix_used_bytes", Unit: "bytes", Labels: byPrefix,
			Help:   "Disk space that one copy of those keys takes.",
			Use:    "Shows who fills the disks.",
			Target: telemetry.GaugeOf(func(s quota.Status) float64 { return float64(s.Bytes) }),
		},
		{
			Name: "prefix_quota_bytes", Unit: "bytes", Labels: byPrefix,
			Help:   "The prefix's -quota.",
			Use:    "Their sum must fit on the disks.",
			Target: telemetry.GaugeOf(func(s limitedPrefix) float64 { return float64(s.Quota.Bytes) }),
		},
		{
			Name: "prefix_quota_used_bytes", Unit: "bytes", Labels: byPrefix,
			Help:   "Disk space that counts for the prefix's quota, with longer prefixes that have none.",
			Use:    "At the quota, writes get 413. A quota that evicts stays near 90 %.",
			Target: telemetry.GaugeOf(func(s limitedPrefix) float64 { return float64(s.QuotaUsed) }),
		},
		{
			Name: "prefix_quota_evicts", Unit: "0 or 1", Labels: byPrefix,
			Help:   "Whether the prefix's quota evicts.",
			Use:    "Such a prefix is meant to be nearly full.",
			Target: telemetry.FlagOf(func(s limitedPrefix) bool { return s.Quota.Evict }),
		},
		{
			Name: "prefix_evictions_total", Unit: "keys", Labels: byPrefix,
			Help:   "Entries that this node has evicted.",
			Use:    "In a full cache, it keeps pace with the writes of new entries.",
			Target: telemetry.CounterOf(func(s limitedPrefix) float64 { return float64(s.Evictions) }),
		},
		{
			Name: "prefix_eviction_age_seconds", Unit: "seconds", Labels: byPrefix,
			Help:   "Time since the last evicted entry was written or renewed; 0 if none.",
			Use:    "How long an unused entry stays. If that is less than the time between two builds, raise the quota.",
			Target: telemetry.GaugeOf(func(s limitedPrefix) float64 { return s.EvictionAge.Seconds() }),
		},
	}
}

// A limitedPrefix is the status of a prefix that has a quota.
type limitedPrefix quota.Status

func scrapePrefixes(s *telemetry.Scrape, prefixes []quota.Status) {
	for _, p := range prefixes {
		name := cmp.Or(rules.Escape(p.Prefix), OtherKeys)
		s.Report(p, name)
		if p.Quota.Bytes != 0 {
			s.Report(limitedPrefix(p), name)
		}
	}
}
