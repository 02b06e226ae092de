package observe

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/api"
	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/replication/repair"
)

// A Build identifies the running program.
type Build struct {
	Version  string
	Revision string
}

// Metrics holds the metrics registry and the handles of the metrics.
type Metrics struct {
	*telemetry.Metrics
	families
}

// NewMetrics creates and registers all metrics.
func NewMetrics(build Build) *Metrics {
	m := &Metrics{}
	m.Metrics = telemetry.NewMetrics(m.families.table(build))
	m.BuildInfo.At(0, 0, 0).Set(1)
	m.StartTime.At().Set(float64(time.Now().UnixNano()) / float64(time.Second))
	return m
}

// Catalogue returns the table of all metrics, in the order in which they are documented.
func Catalogue() []telemetry.Metric {
	return append(new(families).table(Build{Version: "version", Revision: "revision"}), telemetry.OwnMetrics()...)
}

// KeyRequests returns how many requests for keys this node has answered.
func (m *Metrics) KeyRequests() uint64 {
	sum := 0.0
	for method := range Methods.Values {
		for code := range Codes.Values {
			sum += telemetry.Count(m.HTTPRequests.At(RouteKey, method, code))
		}
	}
	return uint64(sum)
}

// Markdown returns the catalogue as a Markdown table. The output is deterministic, so a test can compare it with the
// documentation.
func Markdown() string {
	var b strings.Builder
	b.WriteString("| metric (`" + telemetry.Namespace + "...`) | type | labels | meaning | use |\n| --- | --- | --- | --- | --- |\n")
	for _, m := range Catalogue() {
		name := "`" + m.Name + "`"
		if m.Essential {
			name = "**" + name + "**"
		}
		labels := make([]string, len(m.Labels))
		for i, l := range m.Labels {
			labels[i] = "`" + l.Name + "`"
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s |\n", name, m.Type(), strings.Join(labels, " "), m.Help, m.Use)
	}
	b.WriteString("\nMetrics in bold belong on an overview dashboard. Every node also exports the standard `go_...` and `process_...` metrics, and voters export etcd's `etcd_...` metrics.\n")
	return b.String()
}

// families has one field for each metric that is updated as events happen. The trailing comments list the labels and,
// for some histograms, the unit. families.table links each field to its row in the catalogue.
type families struct {
	HTTPRequests      telemetry.Counters   // route, method, code
	HTTPDuration      telemetry.Histograms // route, method, code class; seconds
	HTTPInFlight      telemetry.Gauges     // route
	HTTPRequestBytes  telemetry.Histograms // route
	HTTPResponseBytes telemetry.Histograms // route
	HTTPRejected      telemetry.Counters   // reason
	HTTPSlow          telemetry.Counters   // route
	HTTPPanics        telemetry.Counters

	CoordinatorOps      telemetry.Counters   // op, consistency, result
	CoordinatorDuration telemetry.Histograms // op, consistency; seconds
	QuorumDuration      telemetry.Histograms // phase; seconds
	ReplicaSilences     telemetry.Counters   // phase
	SlowUploads         telemetry.Counters
	FoldedWrites        telemetry.Counters   // result
	TurnWait            telemetry.Histograms // seconds
	CoordinatorOverload telemetry.Counters   // name of the limit that was reached
	Forwards            telemetry.Counters   // reason
	Promises            telemetry.Counters
	Takeovers           telemetry.Counters // cause
	Hedges              telemetry.Counters

	Lists            telemetry.Counters   // format, result
	ListDuration     telemetry.Histograms // format; seconds
	ListKeys         telemetry.Counters   // format
	ListBytes        telemetry.Counters   // format
	ListScans        telemetry.Counters   // result
	ListScanDuration telemetry.Histograms // seconds
	ListReads        telemetry.Counters

	RegisterConflicts  telemetry.Counters // phase
	RegisterRetries    telemetry.Counters
	RegisterSettles    telemetry.Counters
	RegisterUnknown    telemetry.Counters
	RegisterOverwrites telemetry.Counters

	ReplicaWait     telemetry.Histograms // phase; seconds
	ReplicaFetches  telemetry.Counters   // result
	CeilingRaises   telemetry.Counters   // result
	CeilingDuration telemetry.Histograms // seconds

	StoreOps           telemetry.Counters   // op, result
	StoreDuration      telemetry.Histograms // op; seconds
	StoreFiled         telemetry.Counters   // result
	StoreFiledDuration telemetry.Histograms
	StoreDamages       telemetry.Counters // how the damage was detected
	ScrubFiles         telemetry.Counters // result
	ScrubBytes         telemetry.Counters
	ScrubSuspects      telemetry.Counters
	ScrubStrays        telemetry.Counters
	ScrubPasses        telemetry.Counters // result
	IndexFailures      telemetry.Counters
	Checkpoints        telemetry.Counters // result
	CheckpointDuration telemetry.Histograms
	RecoveryDuration   telemetry.Gauges
	RecoveryEntries    telemetry.Gauges
	RecoveryTorn       telemetry.Gauges

	JournalSyncs        telemetry.Counters // result
	JournalSyncDuration telemetry.Histograms
	JournalBatch        telemetry.Histograms
	JournalWait         telemetry.Histograms
	JournalWritten      telemetry.Counters

	CacheHits   telemetry.Counters
	CacheMisses telemetry.Counters

	PeerDuration  telemetry.Histograms // kind; seconds
	PeerMessages  telemetry.Counters   // kind, direction
	PeerFrames    telemetry.Counters   // direction
	PeerBytes     telemetry.Counters   // direction
	PeerRefusals  telemetry.Counters   // reason
	PeerDowns     telemetry.Counters   // reason
	PeerOverloads telemetry.Counters

	HintsStored         telemetry.Counters
	HintsDropped        telemetry.Counters
	RepairKeys          telemetry.Counters // cause, result
	RepairBytes         telemetry.Counters
	RepairRounds        telemetry.Counters // result
	RepairRoundDuration telemetry.Histograms
	RepairPartitions    telemetry.Counters // result
	RepairListed        telemetry.Counters
	TombstonesProven    telemetry.Counters // result
	LeavesCleared       telemetry.Counters // result

	StartTime telemetry.Gauges
	BuildInfo telemetry.Gauges // version, revision, Go version
}

// table returns one catalogue row per metric. A row refers to a field of f, or reads the status of a part.
func (f *families) table(build Build) []telemetry.Metric {
	return slices.Concat(
		f.http(), f.usage(), f.coordinator(), f.list(), f.expiry(), f.prefix(), f.watch(), f.register(), f.replica(), f.store(), f.journal(), f.cache(),
		f.peer(), f.repair(), f.cluster(), f.rebalance(), f.disk(), f.node(build),
	)
}

// sizeBuckets returns the bucket bounds for body sizes: 256 B to 64 MiB.
func sizeBuckets() []float64 { return exponentialBuckets(256, 4, 10) }

// exponentialBuckets returns n bucket bounds that grow exponentially: first, first*factor, and so on.
func exponentialBuckets(first, factor float64, n int) []float64 {
	bounds := make([]float64, n)
	for i := range bounds {
		bounds[i] = first
		first *= factor
	}
	return bounds
}

// foldRequest keeps the number of request series small by recording several methods as one. labels[0] is the index of
// the route. labels[1] is the index of the method, and is rewritten in place:
//   - A request for a key keeps its method.
//   - The routes of the page take only GET, HEAD and OPTIONS, which all become GET.
//   - On endpoints such as /_health, GET and HEAD become GET. All other methods become _OTHER.
//   - On reserved paths that have no endpoint, and in malformed requests, every method becomes _OTHER.
func foldRequest(labels []int) {
	switch route := Routes.Values[labels[0]]; {
	case route == api.RouteKey:
	case api.IsPageRoute(route):
		labels[1] = MethodGet
	case route == api.RouteReserved || route == api.RouteMalformed || labels[1] > MethodHead:
		labels[1] = MethodOther
	default:
		labels[1] = MethodGet
	}
}

// foldRequestCode is like foldRequest, for metrics with a status code. On routes other than RouteKey, unusual codes are
// recorded as "other".
func foldRequestCode(labels []int) {
	foldRequest(labels)
	if labels[0] == RouteKey {
		return
	}
	isWaiter := Routes.Values[labels[0]] == api.RouteWait || Routes.Values[labels[0]] == api.RouteWatch
	switch code := Codes.Values[labels[2]]; {
	case slices.Contains([]string{"200", "400", "404", "405", "408", "431", "499", "500", "503"}, code):
	case Routes.Values[labels[0]] == api.RouteList && code == "207": // PROPFIND
	case isWaiter && slices.Contains([]string{"304", "429", "501"}, code):
	default:
		labels[2] = len(Codes.Values) - 1
	}
}

// hideUnusedDuration reports whether a series of request durations is hidden until its first observation. Only four
// series exist from the start: those for a GET, POST, PUT or DELETE of a key with status 2xx.
func hideUnusedDuration(labels []int) bool {
	return labels[0] != RouteKey || labels[1] == MethodHead || labels[1] == MethodOther || labels[2] != Class2xx
}

// foldOperation labels all writes as linearizable, because only a get can be eventually consistent.
func foldOperation(labels []int) {
	if labels[0] != OpGet {
		labels[1] = Linearizable
	}
}

// foldStore maps "precondition" and "unknown" to "error". The store reports neither, so they need no series.
func foldStore(labels []int) {
	if labels[1] == ResultPrecondition || labels[1] == ResultUnknown {
		labels[1] = ResultError
	}
}

// foldCoordinatorPhase maps the phases "learn" and "purge" to "accept". A coordinator runs neither, so they need no
// series.
func foldCoordinatorPhase(labels []int) { labels[0] = min(labels[0], PhaseAccept) }

// foldRepairResult maps impossible pairs of cause and result to the result "error", so that they need no series. Any
// repair can end in "error". The other results depend on the cause:
//   - "damage" and "suspect" end in "mended" or "blocked";
//   - "hint" and "round" end in "sound", "taught" or "settled".
func foldRepairResult(labels []int) {
	cause, result := repair.Cause(RepairCauses.Values[labels[0]]), repair.Result(RepairResults.Values[labels[1]])
	damageCause := cause == repair.CauseDamage || cause == repair.CauseSuspect
	if damageResult := result == repair.Mended || result == repair.Blocked; damageResult != damageCause {
		labels[1] = RepairResults.Index(string(repair.Failed))
	}
}
