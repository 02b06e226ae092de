package observe

import (
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/cluster/peer"
	"github.com/estorajed/estorajed/internal/feature/expiry"
	"github.com/estorajed/estorajed/internal/feature/quota"
	"github.com/estorajed/estorajed/internal/feature/watch"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/model/usage"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
	"github.com/estorajed/estorajed/internal/replication/rebalance"
	"github.com/estorajed/estorajed/internal/replication/repair"
	"github.com/estorajed/estorajed/internal/replication/replica"
	"github.com/estorajed/estorajed/internal/store"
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
	TokensRefused func() (refused bool) // whether a change of the node's token file has had no effect
	EndingTokens  func() []*token.Token // see token.Tokens.Ending
	PolicySerial  func() uint64
	Faults        func() []health.Fault
	Findings      func() []apitypes.Finding
	PassesStrict  func() bool // whether /_ready?strict answers 200
	Usage         func() map[string]usage.Total
	Upkeep        func() apitypes.Upkeep
}

// A row names the status that it reads by its type. These are the statuses that have no type of their own.
type (
	connections     struct{ open, limit int }
	tokensRefused   bool
	passesStrict    bool
	tokenExpiry     time.Time
	policySerial    uint64
	certExpiry      time.Time
	backupTime      time.Time
	balancerExpiry  time.Time
	spareCopies     int
	lateAnswers     uint64
	trailingUploads int
)

// RegisterStatus registers the given functions to be called on every scrape of /metrics.
func (o *Observer) RegisterStatus(parts Status) {
	o.metrics.OnScrape(func(s *telemetry.Scrape) {
		report(s, parts.Replica)
		var load coordinator.Status
		if parts.Coordinator != nil {
			load = parts.Coordinator()
			s.Report(load)
		}
		report(s, parts.Expiry)
		report(s, parts.Cluster)
		report(s, parts.Rebalancer)
		report(s, parts.Node)
		if parts.Store != nil {
			status := parts.Store()
			s.Report(status)
			s.Report(scrubStatus{status.Scrub, o.scrubPeriod})
		}
		if parts.Peers != nil {
			o.scrapePeers(s, parts.Peers(), load.Trailing)
		}
		if parts.Prefixes != nil {
			scrapePrefixes(s, parts.Prefixes())
		}
		if parts.Repair != nil {
			o.scrapeRepair(s, parts.Repair())
		}
		if parts.Watch != nil {
			status, pollsLimit, streamsLimit := parts.Watch()
			s.Report(watchStatus{status, pollsLimit, streamsLimit})
		}
		if parts.Verdict != nil {
			a, known := parts.Verdict()
			if s.Report(a); known {
				s.Report(spareCopies(a.Spare))
			}
		}
		if parts.Connections != nil {
			open, limit := parts.Connections()
			s.Report(connections{open, limit})
		}
		if parts.TokensRefused != nil {
			s.Report(tokensRefused(parts.TokensRefused()))
			s.Report(policySerial(parts.PolicySerial()))
			for _, t := range parts.EndingTokens() {
				s.Report(tokenExpiry(t.Expires), t.Name)
			}
		}
		if parts.Faults != nil {
			for _, f := range parts.Faults() {
				s.Report(f, f.Node, string(f.Cause), health.And(f.Peers))
			}
		}
		if parts.Findings != nil {
			findings := parts.Findings()
			for i, f := range findings {
				if !slices.ContainsFunc(findings[:i], f.Matches) {
					s.Report(f, f.Code, f.Severity, f.Node)
				}
			}
		}
		if parts.PassesStrict != nil {
			s.Report(passesStrict(parts.PassesStrict()))
		}
		if parts.Usage != nil {
			for name, total := range parts.Usage() {
				s.Report(total, name)
			}
		}
		if parts.Upkeep != nil {
			u := parts.Upkeep()
			if u.Backup != nil {
				s.Report(backupTime(u.Backup.Made))
			}
			for host, expires := range u.Balancers {
				s.Report(balancerExpiry(expires), host)
			}
		}
		if parts.CertExpiry != nil {
			s.Report(certExpiry(parts.CertExpiry()))
		}
	})
	if parts.Cluster != nil {
		o.metrics.Include(telemetry.EtcdGatherer(prometheus.DefaultGatherer)) // etcd's code uses the default Prometheus registry
	}
}

func report[S any](s *telemetry.Scrape, read func() S) {
	if read != nil {
		s.Report(read())
	}
}

type scrubStatus struct {
	store.ScrubStatus
	period time.Duration
}

// due returns the Unix time by which the running scrub pass should finish. A pass checks every file of the store once.
// Between passes, due returns the deadline of the next pass. It returns 0 before the first pass.
func (s scrubStatus) due() float64 {
	if s.Started.IsZero() {
		return 0
	}
	due := s.Started.Add(s.period)
	if s.Done == 1 { // the pass is complete
		due = due.Add(s.period)
	}
	return unixSeconds(due)
}

func impairedPartitions(a ring.Assessment) []float64 {
	return []float64{
		ImpairedDegraded: float64(a.Count[ring.Degraded]), ImpairedDamaged: float64(a.Count[ring.Damaged]),
		ImpairedReadOnly: float64(a.Count[ring.ReadOnly]), ImpairedUnavailable: float64(a.Count[ring.Unavailable]),
	}
}

func stateFlags(fit health.Fitness) []float64 {
	flags := make([]float64, len(States.Values))
	for i, state := range health.States() {
		if state == fit.State {
			flags[i] = 1
		}
	}
	return flags
}

// unixSeconds returns 0 for the zero time.
func unixSeconds(t time.Time) float64 { return float64(max(t.Unix(), 0)) }

func floats(counts []uint64) (values []float64) {
	for _, n := range counts {
		values = append(values, float64(n))
	}
	return values
}
