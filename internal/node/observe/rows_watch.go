package observe

import (
	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/feature/watch"
)

// Values of the "kind" label of waiters.
const (
	WaiterPoll = iota
	WaiterStream
)

// The labels of the metrics of waiters.
var (
	WaiterKinds = label("kind", []string{WaiterPoll: "poll", WaiterStream: "stream"})
	GapCauses   = label("cause", []string{
		watch.GapStart: "start", watch.GapConnection: "connection", watch.GapOverflow: "overflow", watch.GapBacklog: "backlog",
	})
)

func (f *families) watch() []telemetry.Metric {
	kind := []telemetry.Label{WaiterKinds}
	return []telemetry.Metric{
		{
			Name: "watch_waiters", Unit: "requests", Labels: kind,
			Help: "Requests that wait for a change, with ?wait or at /_watch.",
			Use:  "Compare it with watch_waiters_limit. Each waiter has a connection, and takes some memory.",
			Target: telemetry.GaugesOf(func(s watchStatus) []float64 {
				return []float64{WaiterPoll: float64(s.Polls), WaiterStream: float64(s.Streams)}
			}),
		},
		{
			Name: "watch_waiters_limit", Unit: "requests", Labels: kind,
			Help: "Most waiters that this node holds; further ones get 429.",
			Use:  "Below 10,000 polls and 1,000 streams, the process has too few file descriptors.",
			Target: telemetry.GaugesOf(func(s watchStatus) []float64 {
				return []float64{WaiterPoll: float64(s.pollsLimit), WaiterStream: float64(s.streamsLimit)}
			}),
		},
		{
			Name: "watch_notices_total", Unit: "notices",
			Help:   "Notices of stored records that this node has fetched from all members.",
			Use:    "While the node has waiters, each write in the cluster adds one for each replica.",
			Target: telemetry.CounterOf(func(s watchStatus) float64 { return float64(s.Notices) }),
		},
		{
			Name: "watch_reads_total", Unit: "reads",
			Help:   "Reads that this node has made for waiters.",
			Use:    "It follows new long polls and changes of awaited keys, and jumps after a gap.",
			Target: telemetry.CounterOf(func(s watchStatus) float64 { return float64(s.Reads) }),
		},
		{
			Name: "watch_events_total", Unit: "events",
			Help:   "Puts and deletes that streams have sent, including the keys after each reset.",
			Use:    "If it is far above the rate of writes, many streams share a prefix, or they often start over.",
			Target: telemetry.CounterOf(func(s watchStatus) float64 { return float64(s.Events) }),
		},
		{
			Name: "watch_gaps_total", Unit: "gaps", Labels: []telemetry.Label{GapCauses},
			Help:   "Times that waiters started over because notices may have been lost.",
			Use:    "'start' and 'connection' follow first waiters and restarts. 'overflow' means that this node fetched notices too slowly, and 'backlog' that one stream could not keep up.",
			Target: telemetry.CountersOf(func(s watchStatus) []float64 { return floats(s.Gaps[:]) }),
		},
	}
}

type watchStatus struct {
	watch.Status
	pollsLimit, streamsLimit int
}
