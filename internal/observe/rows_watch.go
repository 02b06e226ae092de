package observe

import (
	"github.com/estorajed/estorajed/internal/telemetry"
	"github.com/estorajed/estorajed/internal/watch"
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
			Name: "watch_waiters", Unit: "requests", Labels: kind, Target: &f.Waiters,
			Help: "Requests that wait for a change: long polls with ?wait, and streams of /_watch.",
			Use:  "Compare it with watch_waiters_limit. Each waiter has a connection, and takes some memory.",
		},
		{
			Name: "watch_waiters_limit", Unit: "requests", Labels: kind, Target: &f.WaitersLimit,
			Help: "Most waiters that this node holds; further ones get 429.",
			Use:  "Below 10,000 polls and 1,000 streams, the process has too few file descriptors.",
		},
		{
			Name: "watch_notices_total", Unit: "notices", Target: &f.WatchNotices,
			Help: "Notices of stored records that this node has fetched from all members.",
			Use:  "While the node has waiters, each write in the cluster adds one for each replica.",
		},
		{
			Name: "watch_reads_total", Unit: "reads", Target: &f.WatchReads,
			Help: "Reads that this node has made for waiters.",
			Use:  "It follows new long polls and changes of awaited keys, and jumps after a gap.",
		},
		{
			Name: "watch_events_total", Unit: "events", Target: &f.WatchEvents,
			Help: "Puts and deletes that streams have sent, including the keys after each reset.",
			Use:  "If it is far above the rate of writes, many streams share a prefix, or they often start over.",
		},
		{
			Name: "watch_gaps_total", Unit: "gaps", Labels: []telemetry.Label{GapCauses}, Target: &f.WatchGaps,
			Help: "Times that notices may have been lost, so that long polls read again and streams started over.",
			Use:  "'start' and 'connection' follow first waiters and restarts. 'overflow' means that this node fetched notices too slowly, and 'backlog' that one stream could not keep up.",
		},
	}
}

func (o *Observer) scrapeWatch(s *telemetry.Scrape, read func() (watch.Status, int, int)) {
	status, pollsLimit, streamsLimit := read()
	m := o.metrics
	s.Gauge(m.Waiters, float64(status.Polls), WaiterPoll)
	s.Gauge(m.Waiters, float64(status.Streams), WaiterStream)
	s.Gauge(m.WaitersLimit, float64(pollsLimit), WaiterPoll)
	s.Gauge(m.WaitersLimit, float64(streamsLimit), WaiterStream)
	s.Counter(m.WatchNotices, float64(status.Notices))
	s.Counter(m.WatchReads, float64(status.Reads))
	s.Counter(m.WatchEvents, float64(status.Events))
	for cause, n := range status.Gaps {
		s.Counter(m.WatchGaps, float64(n), cause)
	}
}
