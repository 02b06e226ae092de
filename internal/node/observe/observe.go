// Package observe makes the daemon's work visible in metrics, traces and log lines.
//
// It connects package telemetry with a node's components in three ways. It wraps a component, such as the store, in a
// decorator with the same interface. It provides the callbacks in a component's Events struct. It reads a component's
// Status during a scrape. The package never changes a result or an error. It builds spans only for traces that are
// sampled for export.
//
// Catalogue returns the table of all metrics. Its rows are in rows.go and rows_*.go, its labels in labels.go.
//
// The trace of a write has these spans:
//
//	PUT /{key}              the request, until the last byte of the response
//	  coordinate put        the operation; span events mark its quorums, conflicts and retries
//	    store stage         receiving the body, if that was slow
//	    store head          looking up the key's record, if that was slow
//	    store put           until the write was durable
//	      journal sync      the journal batch that contained the write
//
// The trace also covers the work of other nodes. Each request to another node has two spans of the same name, one at
// each end: `peer ask prepare`, `peer ask accept`, `peer stage`, `peer get` or `peer carry`. `peer carry` is a
// forwarded write; its children show the work of the remote coordinator.
//
// The following steps usually touch only memory: `store head`, `store read`, `store stage`, and answering a peer's
// Prepare or Look message. (A Look asks for the key's accepted state.) These steps get a span only if they failed or
// took longer than Config.Quick. Such a span is created after its step has ended, so it has no children.
//
// A list has a `peer scan` for each round and other node, and a `store scan` for the node's own index. A key on
// which the replicas disagree adds a `list read`.
//
// A journal batch serves many writes, so it gets its own trace, with the root span `journal commit`. That span links to
// each sampled write. The write's `journal sync` span links back.
package observe

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"go.opentelemetry.io/otel/attribute"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/model/usage"
)

// Config configures an Observer. Metrics, Tracer, Logger and Hash are required.
type Config struct {
	Metrics *Metrics
	Tracer  *telemetry.Tracer
	Logger  hclog.Logger
	Audit   hclog.Logger             // for the lines of -audit, which no level hides; nil means Logger
	Hash    func(key.Key) uint64     // hashes a key; spans and log lines show only the hash
	Name    string                   // this node's name
	NameOf  func(ring.NodeID) string // returns another node's name; if nil, the node ID is used
	Slow    time.Duration            // requests that take longer are logged; 0 means DefaultSlow
	Tokens  *token.Tokens            // decides which tokens have series of their own; may be nil

	// Quick is a threshold: a successful in-memory step gets a span only if it takes longer than Quick. Zero means
	// DefaultQuick. If Quick is negative, every step gets a span.
	Quick time.Duration

	ScrubPeriod time.Duration // period in which the store should verify all its files; 0 means no scrubbing
}

// DefaultQuick is the default of Config.Quick: ten times the duration of an in-memory lookup.
const DefaultQuick = 100 * time.Microsecond

// An Observer records metrics, traces and logs for the components of one node.
type Observer struct {
	metrics        *Metrics
	tracer         *telemetry.Tracer
	logger         hclog.Logger
	auditLogger    hclog.Logger
	hash           func(key.Key) uint64
	selfName       string
	nameOf         func(ring.NodeID) string
	slowThreshold  time.Duration
	quickThreshold time.Duration
	scrubPeriod    time.Duration
	recent         recentRequests
	trouble        troubleCounts
	tokens         *token.Tokens
	meter          usage.Meter
	lateAnswers    sync.Map // maps a ring.NodeID to an *atomic.Uint64 that counts how often that node answered too slowly
}

// New returns an Observer. It starts no goroutines.
func New(c Config) *Observer {
	c.Slow = cmp.Or(c.Slow, DefaultSlow)
	c.Quick = cmp.Or(c.Quick, DefaultQuick)
	if c.NameOf == nil {
		c.NameOf = ring.NodeID.String
	}
	return &Observer{
		metrics: c.Metrics, tracer: c.Tracer, logger: c.Logger, auditLogger: cmp.Or(c.Audit, c.Logger), hash: c.Hash, selfName: c.Name, nameOf: c.NameOf, slowThreshold: c.Slow, quickThreshold: c.Quick, scrubPeriod: c.ScrubPeriod,
		tokens: c.Tokens, meter: usage.Meter{LabelOf: c.Tokens.LabelOf},
	}
}

// AppendTraceparent appends the traceparent of ctx to b. It appends nothing if ctx has no trace.
func (*Observer) AppendTraceparent(ctx context.Context, b []byte) []byte {
	if t := traceOf(ctx); !t.IsZero() {
		return t.AppendTraceparent(b)
	}
	return b
}

// Hop returns the name of the node that coordinated a request's operation, and how many hops away that node is. The hop
// count is 0 for this node and 1 for any other. The name is "" if no operation was started.
func (o *Observer) Hop(ctx context.Context) (coordinator string, hops int) {
	r := requestOf(ctx)
	switch {
	case r == nil || !r.coordinated:
		return "", 0
	case r.coordinator == 0:
		return o.selfName, 0
	}
	return o.nameOf(r.coordinator), 1
}

// setCoordinator records the current coordinator of the request in ctx. The node ID 0 stands for this node.
func setCoordinator(ctx context.Context, node ring.NodeID) {
	if r := requestOf(ctx); r != nil {
		r.coordinated, r.coordinator = true, node
	}
}

// logFields appends the trace and span ids of ctx, if any, to the given log fields.
func logFields(ctx context.Context, args ...any) []any {
	return append(args, traceOf(ctx).Fields()...)
}

// phaseIndex returns the index of p among the values of the "phase" label.
func phaseIndex(p register.Phase) int {
	switch p {
	case register.Prepare:
		return PhasePrepare
	case register.Accept:
		return PhaseAccept
	case register.Learn:
		return PhaseLearn
	case register.Purge:
		return PhasePurge
	}
	return PhaseLook
}

// Span attributes for which OpenTelemetry defines no standard name.
const (
	keyHashKey      = attribute.Key("estorajed.key.hash")
	valueBytesKey   = attribute.Key("estorajed.value.bytes")
	consistencyKey  = attribute.Key("estorajed.consistency")
	resultKey       = attribute.Key("estorajed.result")
	phaseKey        = attribute.Key("estorajed.phase")
	causeKey        = attribute.Key("estorajed.cause")
	reasonKey       = attribute.Key("estorajed.reason")
	roundKey        = attribute.Key("estorajed.round")
	replyKey        = attribute.Key("estorajed.reply")
	nodeKey         = attribute.Key("estorajed.node")
	fromKey         = attribute.Key("estorajed.node.from")
	millisKey       = attribute.Key("estorajed.ms")
	listFormatKey   = attribute.Key("estorajed.list.format")
	listKeysKey     = attribute.Key("estorajed.list.keys")
	batchKey        = attribute.Key("estorajed.journal.batch")
	batchEntriesKey = attribute.Key("estorajed.journal.entries")
	batchBytesKey   = attribute.Key("estorajed.journal.bytes")
	batchSyncMsKey  = attribute.Key("estorajed.journal.sync_ms")
	queuedMsKey     = attribute.Key("estorajed.journal.queued_ms")
)

func millis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// A stopwatch times a call. It is cheaper than time.Now, because it reads only the monotonic clock and skips the wall
// clock.
type stopwatch time.Duration

var processStart = time.Now()

func startStopwatch() stopwatch { return stopwatch(time.Since(processStart)) }

func (s stopwatch) elapsed() time.Duration { return time.Duration(startStopwatch() - s) }

// began returns when the stopwatch was started. It reads the wall clock last, so a pause between the two reads makes the
// result later, never earlier. So a span cannot begin before its parent.
func (s stopwatch) began() time.Time {
	elapsed := s.elapsed()
	return time.Now().Add(-elapsed)
}
