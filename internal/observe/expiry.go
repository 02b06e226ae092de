package observe

import (
	"github.com/estorajed/estorajed/internal/expiry"
	"github.com/estorajed/estorajed/internal/telemetry"
)

// Values of the "by" label: what found a key due.
const (
	ExpiredByRead = iota
	ExpiredBySweep
)

// ExpiredBy is the label of expired keys.
var ExpiredBy = label("by", []string{ExpiredByRead: "read", ExpiredBySweep: "sweep"})

func (f *families) expiry() []telemetry.Metric {
	return []telemetry.Metric{
		{
			Name: "expiry_keys_total", Unit: "keys", Labels: []telemetry.Label{ExpiredBy}, Target: &f.Expired,
			Help: "Keys that this node deleted because their time was up.",
			Use:  "In the long run its rate equals that of the writes with a ttl that are not renewed or replaced.",
		},
		{
			Name: "expiry_failures_total", Unit: "deletes", Target: &f.ExpiryFailures,
			Help: "Deletes of due keys that failed. The sweep repeats them.",
			Use:  "It rises while keys have no quorum. Reads of those keys get 503.",
		},
		{
			Name: "expiry_renewals_total", Unit: "renewals", Labels: []telemetry.Label{DoneFailed}, Target: &f.ExpiryRenewals,
			Help: "Renewals that reads have asked for, under a rule of -expire with renew.",
			Use:  "'error' means that a renewal failed or found the queue full. The next read asks again.",
		},
		{
			Name: "expiry_queue_keys", Unit: "keys", Target: &f.ExpiryQueue,
			Help: "Copies on this node that the sweep holds in memory, because they are due within ten minutes.",
			Use:  "At most 131,072. The sweep finds the others in the index.",
		},
		{
			Name: "expiry_overdue_seconds", Unit: "seconds", Target: &f.ExpiryOverdue,
			Help: "Time since the deadline of the oldest key that this node has yet to sweep.",
			Use:  "Normally below a second. While it is high, due keys take up room and appear in lists.",
		},
		{
			Name: "expiry_clocks", Unit: "clocks", Target: &f.ExpiryClocks,
			Help: "Wall clocks that this node has heard in the last 3 seconds, including its own.",
			Use:  "A member of a cluster needs two. With one, no key expires, and writes with a ttl get 503.",
		},
		{
			Name: "expiry_clock_offset_seconds", Unit: "seconds", Target: &f.ExpiryOffset,
			Help: "This node's wall clock minus the median of the clocks that it hears.",
			Use:  "One wrong clock ends no key early, but a second one can. Of two clocks that differ, both show the difference.",
		},
	}
}

func (o *Observer) scrapeExpiry(s *telemetry.Scrape, v expiry.Status) {
	m := o.metrics
	s.Counter(m.Expired, float64(v.ExpiredByReads), ExpiredByRead)
	s.Counter(m.Expired, float64(v.ExpiredBySweep), ExpiredBySweep)
	s.Counter(m.ExpiryFailures, float64(v.Failed))
	s.Counter(m.ExpiryRenewals, float64(v.Renewed), Done)
	s.Counter(m.ExpiryRenewals, float64(v.NotRenewed), Failed)
	s.Gauge(m.ExpiryQueue, float64(v.Queued))
	s.Gauge(m.ExpiryOverdue, v.Overdue.Seconds())
	s.Gauge(m.ExpiryClocks, float64(v.Clocks))
	s.Gauge(m.ExpiryOffset, v.Offset.Seconds())
}
