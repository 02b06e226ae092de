package observe

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/coordinator"
	"github.com/estorajed/estorajed/internal/expiry"
	"github.com/estorajed/estorajed/internal/health"
	"github.com/estorajed/estorajed/internal/peer"
	"github.com/estorajed/estorajed/internal/quota"
	"github.com/estorajed/estorajed/internal/rebalance"
	"github.com/estorajed/estorajed/internal/repair"
	"github.com/estorajed/estorajed/internal/replica"
	"github.com/estorajed/estorajed/internal/ring"
	"github.com/estorajed/estorajed/internal/store"
	"github.com/estorajed/estorajed/internal/telemetry"
	"github.com/estorajed/estorajed/internal/watch"
)

// Status holds the functions that a scrape calls to read the state of a node's components. Nil functions are skipped.
type Status struct {
	Store         func() store.Status
	Replica       func() replica.Status
	Coordinator   func() coordinator.Status
	Peers         func() []peer.Status
	Expiry        func() expiry.Status
	Prefixes      func() []quota.Status
	Repair        func() repair.Status
	Cluster       func() cluster.Status
	Rebalancer    func() rebalance.Status
	Watch         func() (s watch.Status, pollsLimit, streamsLimit int)
	Node          func() health.Fitness
	CertExpiry    func() time.Time                       // when the node's TLS certificate expires; zero without TLS
	Verdict       func() (a ring.Assessment, known bool) // known is false while the node starts
	Connections   func() (open, limit int)
	TokensRefused func() (refused bool) // whether the current file of access tokens is invalid
}

// RegisterStatus registers the given functions to be called on every scrape of /metrics.
func (o *Observer) RegisterStatus(parts Status) {
	m := o.metrics
	onScrape(m, parts.Store, o.scrapeStore)
	onScrape(m, parts.Replica, func(s *telemetry.Scrape, v replica.Status) {
		s.Gauge(m.ReplicaWaiting, float64(v.Waiting))
		s.Gauge(m.ReplicaPromises, float64(v.Promises))
		s.Gauge(m.ReplicaProven, float64(v.Proven))
		s.Gauge(m.ReplicaStep, v.IgnoredStep.Seconds())
		s.Gauge(m.ReplicaAhead, v.Ahead.Seconds())
	})
	onScrape(m, parts.Coordinator, func(s *telemetry.Scrape, v coordinator.Status) {
		s.Gauge(m.Operations, float64(v.Operations))
		s.Gauge(m.OperationsLimit, float64(v.Limit))
		s.Gauge(m.TurnsWaiting, float64(v.Waiting))
	})
	onScrape(m, parts.Peers, o.scrapePeers)
	onScrape(m, parts.Expiry, o.scrapeExpiry)
	onScrape(m, parts.Prefixes, o.scrapePrefixes)
	onScrape(m, parts.Repair, o.scrapeRepair)
	if read := parts.Cluster; read != nil {
		m.OnScrape(func(s *telemetry.Scrape) { o.scrapeCluster(s, read()) })
		m.Include(telemetry.EtcdGatherer(prometheus.DefaultGatherer)) // etcd's code uses the default Prometheus registry
	}
	onScrape(m, parts.Rebalancer, func(s *telemetry.Scrape, v rebalance.Status) {
		s.Gauge(m.RingMisplaced, float64(v.Misplaced))
		s.Gauge(m.RingMoving, float64(len(v.Moves)))
		s.Counter(m.RingMoves, float64(v.Completed), MoveCompleted)
		s.Counter(m.RingMoves, float64(v.RolledBack), MoveRolledBack)
		s.Gauge(m.RingOldestMove, v.Oldest().Seconds())
		s.Gauge(m.RingMovesEnd, v.TimeLeft.Seconds())
		s.Flag(m.RingHeld, v.Paused || v.Canceled)
	})
	if read := parts.Watch; read != nil {
		m.OnScrape(func(s *telemetry.Scrape) { o.scrapeWatch(s, read) })
	}
	if read := parts.Verdict; read != nil {
		m.OnScrape(func(s *telemetry.Scrape) {
			a, known := read()
			s.Gauge(m.RingImpaired, float64(a.Count[ring.Degraded]), ImpairedDegraded)
			s.Gauge(m.RingImpaired, float64(a.Count[ring.Damaged]), ImpairedDamaged)
			s.Gauge(m.RingImpaired, float64(a.Count[ring.ReadOnly]), ImpairedReadOnly)
			s.Gauge(m.RingImpaired, float64(a.Count[ring.Unavailable]), ImpairedUnavailable)
			if known {
				s.Gauge(m.RingSpare, float64(max(a.Spare, 0)))
			}
		})
	}
	if read := parts.Connections; read != nil {
		m.OnScrape(func(s *telemetry.Scrape) {
			open, limit := read()
			s.Gauge(m.HTTPConnections, float64(open))
			s.Gauge(m.HTTPConnectionsLimit, float64(limit))
		})
	}
	onScrape(m, parts.TokensRefused, func(s *telemetry.Scrape, refused bool) { s.Flag(m.TokensRefused, refused) })
	onScrape(m, parts.CertExpiry, func(s *telemetry.Scrape, end time.Time) { s.Gauge(m.TLSExpiry, float64(max(0, end.Unix()))) })
	onScrape(m, parts.Node, func(s *telemetry.Scrape, fit health.Fitness) {
		for v, state := range health.States() {
			s.Flag(m.State, state == fit.State, v)
		}
		s.Flag(m.Ready, fit.Ready())
	})
}

func onScrape[T any](m *Metrics, read func() T, write func(*telemetry.Scrape, T)) {
	if read != nil {
		m.OnScrape(func(s *telemetry.Scrape) { write(s, read()) })
	}
}

func (o *Observer) scrapeStore(s *telemetry.Scrape, status store.Status) {
	m := o.metrics
	for _, g := range []struct {
		gauge telemetry.ScrapedGauge
		v     int64
	}{
		{m.StoreKeys, status.Keys},
		{m.StoreTombstones, status.Tombstones},
		{m.StoreValueBytes, status.Bytes},
		{m.StorePending, int64(status.Pending)},
		{m.StagingFiles, int64(status.Staged)},
		{m.StagingBytes, status.StagedBytes},
		{m.StoreDamaged, int64(status.Damaged)},
		{m.StoreSuspects, int64(status.Suspects)},

		{m.IndexFiles, int64(status.Index.Runs)},
		{m.IndexEntries, status.Index.Entries},
		{m.IndexBytes, status.Index.Bytes},

		{m.JournalBytes, status.JournalBytes},
		{m.JournalLimit, status.JournalLimit},
		{m.JournalEntries, status.JournalEntries},
		{m.JournalQueue, int64(status.JournalQueue)},
		{m.JournalSegments, int64(status.Segments)},

		{m.CacheEntries, int64(status.CacheEntries)},
		{m.CacheBytes, status.CacheBytes},
		{m.CacheLimit, status.CacheLimit},

		{m.DiskSize, status.Usage.Size},
		{m.DiskFree, status.Usage.Free},
		{m.DiskReserve, status.Usage.ReserveBytes},
		{m.DiskInodes, status.Usage.Inodes},
		{m.DiskFreeInodes, status.Usage.FreeInodes},
		{m.DiskReserveInodes, status.Usage.ReserveInodes},
	} {
		s.Gauge(g.gauge, float64(g.v))
	}
	s.Counter(m.CacheEvictions, float64(status.Evictions))
	s.Gauge(m.CheckpointAge, status.CheckpointAge.Seconds())
	s.Gauge(m.ScrubProgress, status.Scrub.Done)
	finished := 0.0
	if !status.Scrub.Finished.IsZero() {
		finished = float64(status.Scrub.Finished.Unix())
	}
	s.Gauge(m.ScrubFinished, finished)
	s.Gauge(m.ScrubDue, o.scrubDue(status.Scrub))
	s.Flag(m.IndexReady, status.Index.Ready)
	s.Gauge(m.IndexProgress, status.Index.Done)
	s.Flag(m.StoreFailed, status.Failed != nil)
	s.Flag(m.DiskFull, status.Full)
}

// scrubDue returns the Unix time by which the running scrub pass should finish. A pass checks every file of the store
// once. Between passes, scrubDue returns the deadline of the next pass. It returns 0 before the first pass.
func (o *Observer) scrubDue(status store.ScrubStatus) float64 {
	if status.Started.IsZero() {
		return 0
	}
	due := status.Started.Add(o.scrubPeriod)
	if status.Done == 1 { // the pass is complete
		due = due.Add(o.scrubPeriod)
	}
	return float64(due.Unix())
}
