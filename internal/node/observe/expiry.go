package observe

import (
	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/feature/expiry"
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
			Name: "expiry_keys_total", Unit: "keys", Labels: []telemetry.Label{ExpiredBy},
			Help: "Keys that this node deleted because they had expired.",
			Use:  "In the long run its rate equals that of the writes with a ttl that are not renewed or replaced.",
			Target: telemetry.CountersOf(func(s expiry.Status) []float64 {
				return []float64{ExpiredByRead: float64(s.ExpiredByReads), ExpiredBySweep: float64(s.ExpiredBySweep)}
			}),
		},
		{
			Name: "expiry_failures_total", Unit: "deletes",
			Help:   "Deletes of due keys that failed. The sweep repeats them.",
			Use:    "It rises while keys have no quorum. Reads of those keys get 503.",
			Target: telemetry.CounterOf(func(s expiry.Status) float64 { return float64(s.Failed) }),
		},
		{
			Name: "expiry_renewals_total", Unit: "renewals", Labels: []telemetry.Label{DoneFailed},
			Help: "Renewals that reads have asked for, under a rule of -expire with renew.",
			Use:  "'error' means that a renewal failed or found the queue full. The next read asks again.",
			Target: telemetry.CountersOf(func(s expiry.Status) []float64 {
				return []float64{Done: float64(s.Renewed), Failed: float64(s.NotRenewed)}
			}),
		},
		{
			Name: "expiry_queue_keys", Unit: "keys",
			Help:   "Copies that the sweep holds in memory, being due within ten minutes.",
			Use:    "At most 131,072. The sweep finds the others in the index.",
			Target: telemetry.GaugeOf(func(s expiry.Status) float64 { return float64(s.Queued) }),
		},
		{
			Name: "expiry_overdue_seconds", Unit: "seconds",
			Help:   "Time since the deadline of the oldest key that this node has yet to sweep.",
			Use:    "Normally below a second. While it is high, expired keys take up disk space and appear in lists.",
			Target: telemetry.GaugeOf(func(s expiry.Status) float64 { return s.Overdue.Seconds() }),
		},
		{
			Name: "expiry_clocks", Unit: "clocks",
			Help:   "Wall clocks heard in the last 3 seconds, including this node's.",
			Use:    "A member of a cluster needs two. With one, no key expires, and writes with a ttl get 503.",
			Target: telemetry.GaugeOf(func(s expiry.Status) float64 { return float64(s.Clocks) }),
		},
		{
			Name: "expiry_clock_offset_seconds", Unit: "seconds",
			Help:   "This node's wall clock minus the median of the clocks that it hears.",
			Use:    "One wrong clock makes no key expire early, but a second one can. Of two clocks that differ, both show the difference.",
			Target: telemetry.GaugeOf(func(s expiry.Status) float64 { return s.Offset.Seconds() }),
		},
	}
}
