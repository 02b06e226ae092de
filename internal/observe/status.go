package observe

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/coordinator"
	"github.com/estorajed/estorajed/internal/peer"
	"github.com/estorajed/estorajed/internal/rebalance"
	"github.com/estorajed/estorajed/internal/repair"
	"github.com/estorajed/estorajed/internal/replica"
	"github.com/estorajed/estorajed/internal/store"
	"github.com/estorajed/estorajed/internal/telemetry"
)

// Status holds the functions that a scrape calls to read the state of a node's components. Nil functions are skipped.
type Status struct {
	Store       func() store.Status
	Replica     func() replica.Status
	Coordinator func() coordinator.Status
	Peers       func() []peer.Status
	Repair      func() repair.Status
	Cluster     func() cluster.Status
	Rebalancer  func() rebalance.Status
	Node        func() (state string, ready bool)  // state is one of States
	Expires     func() time.Time                   // when the certificate expires; zero without a certificate
	Impaired    func() (degraded, unavailable int) // partition counts from ring.Table.Impaired
	Tokens      func() (refused bool)              // whether the newest version of the token file was rejected
}

// Scrape registers the given functions to be called on every scrape of /metrics.
func (o *Observer) Scrape(parts Status) {
	m := o.metrics
	if read := parts.Store; read != nil {
		m.OnScrape(func(s *telemetry.Scrape) { o.scrapeStore(s, read()) })
	}
	if read := parts.Replica; read != nil {
		m.OnScrape(func(s *telemetry.Scrape) {
			at := read()
			s.Gauge(m.ReplicaWaiting, float64(at.Waiting))
			s.Gauge(m.ReplicaPromises, float64(at.Promises))
			s.Gauge(m.ReplicaProven, float64(at.Proven))
			s.Gauge(m.ReplicaAhead, at.Ahead.Seconds())
		})
	}
	if read := parts.Coordinator; read != nil {
		m.OnScrape(func(s *telemetry.Scrape) {
			at := read()
			s.Gauge(m.Operations, float64(at.Operations))
			s.Gauge(m.OperationsLimit, float64(at.Limit))
			s.Gauge(m.TurnsWaiting, float64(at.Waiting))
		})
	}
	if read := parts.Peers; read != nil {
		m.OnScrape(func(s *telemetry.Scrape) { o.scrapePeers(s, read()) })
	}
	if read := parts.Repair; read != nil {
		m.OnScrape(func(s *telemetry.Scrape) { o.scrapeRepair(s, read()) })
	}
	if read := parts.Cluster; read != nil {
		m.OnScrape(func(s *telemetry.Scrape) { o.scrapeCluster(s, read()) })
		m.Include(telemetry.OfEtcd(prometheus.DefaultGatherer)) // etcd's code uses the default Prometheus registry
	}
	if read := parts.Rebalancer; read != nil {
		m.OnScrape(func(s *telemetry.Scrape) {
			at := read()
			s.Gauge(m.RingMisplaced, float64(at.Left))
			s.Gauge(m.RingMoving, float64(len(at.Moves)))
			s.Counter(m.RingMoves, float64(at.Completed), MoveCompleted)
			s.Counter(m.RingMoves, float64(at.TakenBack), MoveTakenBack)
			s.Gauge(m.RingOldestMove, at.Oldest().Seconds())
			s.Gauge(m.RingMovesEnd, at.End.Seconds())
			s.Flag(m.RingHeld, at.Paused || at.Canceled)
		})
	}
	if read := parts.Impaired; read != nil {
		m.OnScrape(func(s *telemetry.Scrape) {
			degraded, unavailable := read()
			s.Gauge(m.RingImpaired, float64(degraded), ImpairedDegraded)
			s.Gauge(m.RingImpaired, float64(unavailable), ImpairedUnavailable)
		})
	}
	if read := parts.Tokens; read != nil {
		m.OnScrape(func(s *telemetry.Scrape) { s.Flag(m.TokensRefused, read()) })
	}
	if read := parts.Expires; read != nil {
		m.OnScrape(func(s *telemetry.Scrape) { s.Gauge(m.TLSExpiry, float64(max(0, read().Unix()))) })
	}
	if read := parts.Node; read != nil {
		m.OnScrape(func(s *telemetry.Scrape) {
			state, ready := read()
			for at, name := range States.Values {
				s.Flag(m.State, name == state, at)
			}
			s.Flag(m.Ready, ready)
		})
	}
}

func (o *Observer) scrapeStore(s *telemetry.Scrape, at store.Status) {
	m := o.metrics
	for _, g := range []struct {
		of telemetry.ScrapedGauge
		v  int64
	}{
		{m.StoreKeys, at.Keys},
		{m.StoreTombstones, at.Tombstones},
		{m.StoreValueBytes, at.Bytes},
		{m.StorePending, int64(at.Pending)},
		{m.StagingFiles, int64(at.Staged)},
		{m.StagingBytes, at.StagedBytes},
		{m.StoreDamaged, int64(at.Damaged)},
		{m.StoreSuspects, int64(at.Suspects)},

		{m.JournalBytes, at.JournalBytes},
		{m.JournalLimit, at.JournalLimit},
		{m.JournalEntries, at.JournalEntries},
		{m.JournalQueue, int64(at.JournalQueue)},
		{m.JournalSegments, int64(at.Segments)},

		{m.CacheEntries, int64(at.CacheEntries)},
		{m.CacheBytes, at.CacheBytes},
		{m.CacheLimit, at.CacheLimit},

		{m.DiskSize, at.Usage.Size},
		{m.DiskFree, at.Usage.Free},
		{m.DiskReserve, at.Usage.ReserveBytes},
		{m.DiskInodes, at.Usage.Inodes},
		{m.DiskFreeInodes, at.Usage.FreeInodes},
		{m.DiskReserveInodes, at.Usage.ReserveInodes},
	} {
		s.Gauge(g.of, float64(g.v))
	}
	s.Counter(m.CacheEvictions, float64(at.Evictions))
	s.Gauge(m.CheckpointAge, at.CheckpointAge.Seconds())
	s.Gauge(m.ScrubProgress, at.Scrub.Done)
	finished := 0.0
	if !at.Scrub.Finished.IsZero() {
		finished = float64(at.Scrub.Finished.Unix())
	}
	s.Gauge(m.ScrubFinished, finished)
	s.Gauge(m.ScrubDue, o.scrubDue(at.Scrub))
	s.Flag(m.StoreFailed, at.Failed != nil)
	s.Flag(m.DiskFull, at.Full)
}

// scrubDue returns the Unix time by which the current or next scrub pass (a check of all files) should finish. It
// returns 0 before the first pass.
func (o *Observer) scrubDue(at store.ScrubStatus) float64 {
	if at.Started.IsZero() {
		return 0
	}
	due := at.Started.Add(o.scrub)
	if at.Done == 1 {
		due = due.Add(o.scrub)
	}
	return float64(due.Unix())
}
