package observe

import (
	"context"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/cluster/peer"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
)

// Inject returns the trace context of ctx, so that another node can continue the trace. It returns empty strings if the
// trace is not sampled.
func (*Observer) Inject(ctx context.Context) (traceparent, tracestate string) {
	if t := traceOf(ctx); t.Sampled {
		return t.Traceparent(), telemetry.TracestateOf(ctx)
	}
	return "", ""
}

// Extract continues another node's trace. Its arguments are the results of Inject on that node.
func (o *Observer) Extract(ctx context.Context, traceparent, tracestate string) context.Context {
	return o.tracer.Continue(ctx, traceparent, tracestate)
}

// PeerEvents returns callbacks that count the traffic between nodes, and log when a peer comes up, goes down or is
// refused.
func (o *Observer) PeerEvents() peer.Events {
	m := o.metrics
	var messages [peer.KindFetch + 1][2]prometheus.Counter
	for k := range messages {
		for direction := range messages[k] {
			messages[k][direction] = m.PeerMessages.At(Messages.Index(peer.Kind(k).String()), direction)
		}
	}
	logLimiter := newLogLimiter(maxLogLinesPerSecond, time.Second)
	lastErrors := lastPeerErrors{byNode: map[ring.NodeID]string{}}
	return peer.Events{
		Message: func(k peer.Kind, out bool) { messages[k][directionIndex(out)].Inc() },
		Frame: func(out bool, bytes int) {
			m.PeerFrames.At(directionIndex(out)).Inc()
			m.PeerBytes.At(directionIndex(out)).Add(float64(bytes))
		},
		Refused: func(reason, from, text string) {
			m.PeerRefusals.At(Refusals.Index(reason)).Inc()
			if logLimiter.Allow() {
				o.logger.Warn("a peer was refused", "from", from, "reason", reason, "why", text)
			}
		},
		Up: func(node ring.NodeID, start uint64, after time.Duration) {
			lastErrors.isNew(node, "")
			o.logger.Info("peer is up", "peer", o.nameOf(node), "start", start, "after", after.Round(time.Millisecond).String())
		},
		Down: func(node ring.NodeID, reason string, cause error) {
			m.PeerDowns.At(DownReasons.Index(reason)).Inc()
			lastErrors.isNew(node, cause.Error())
			o.logger.Warn("peer is down", "peer", o.nameOf(node), "reason", reason, "error", cause)
		},
		Failed: func(node ring.NodeID, cause error) {
			if lastErrors.isNew(node, cause.Error()) {
				o.logger.Info("peer cannot be reached; retrying", "peer", o.nameOf(node), "error", cause)
			}
		},
		Lossy: func(node ring.NodeID, lossy bool) {
			if lossy {
				o.logger.Warn("large messages to a peer are late or lost, so this node avoids it", "peer", o.nameOf(node), "hint", "'estorajed status' names the cause, if it is known")
			} else {
				o.logger.Info("large messages reach a peer again", "peer", o.nameOf(node))
			}
		},
		Overloaded: func(ring.NodeID) { m.PeerOverloads.At().Inc() },
	}
}

func directionIndex(out bool) int {
	if out {
		return DirectionOut
	}
	return DirectionIn
}

// lastPeerErrors remembers why each peer cannot be reached. A reason is logged only when it changes, not on every
// failed attempt.
type lastPeerErrors struct {
	mu     sync.Mutex
	byNode map[ring.NodeID]string // at most one entry per node
}

// isNew records the cause, and reports whether it differs from the node's previous one.
func (e *lastPeerErrors) isNew(node ring.NodeID, cause string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	prev := e.byNode[node]
	e.byNode[node] = cause
	return prev != cause
}

func (o *Observer) scrapePeers(s *telemetry.Scrape, peers []peer.Status, trailing map[ring.NodeID]int) {
	for _, p := range peers {
		name, late := o.nameOf(p.Node), uint64(0)
		if count, ok := o.lateAnswers.Load(p.Node); ok {
			late = count.(*atomic.Uint64).Load()
		}
		s.Report(p, name)
		s.Report(lateAnswers(late), name)
		s.Report(trailingUploads(trailing[p.Node]), name)
	}
}

// A Peer is the connection to another node, with that node's ID.
type Peer interface {
	coordinator.Peer
	Node() ring.NodeID
}

// Peer returns a wrapper around next that instruments outgoing requests. Each request is timed and gets a span named
// `peer ...`.
func (o *Observer) Peer(next Peer) coordinator.Peer { return &instrumentedPeer{next, o} }

// instrumentedPeer wraps a Peer to instrument outgoing requests.
type instrumentedPeer struct {
	Peer
	o *Observer
}

// peerSpanNames has the span name for each kind of request. Sender and receiver use the same name.
var peerSpanNames = [...]string{
	RequestLook: "peer ask look", RequestPrepare: "peer ask prepare", RequestAccept: "peer ask accept",
	RequestLearn: "peer ask learn", RequestPurge: "peer ask purge", RequestRead: "peer read", RequestExecute: "peer carry",
	RequestGet: "peer get", RequestStage: "peer stage",
}

// Span options for the sender and the receiver of a request, allocated once.
var (
	clientSpanOptions = telemetry.SpanOptions{Kind: trace.SpanKindClient}
	serverSpanOptions = telemetry.SpanOptions{Kind: trace.SpanKindServer}
)

// A peerCall is an outgoing request that is being timed.
type peerCall struct {
	span     telemetry.Span
	trace    telemetry.Trace
	duration *telemetry.Histogram
	start    stopwatch
}

// begin starts timing a request, and starts its span if the trace is sampled. It also saves the trace, which
// recordDuration attaches to the histogram as an exemplar. Looking the trace up later would be slower, because ctx may
// have left the CPU's cache by then.
func (p *instrumentedPeer) begin(ctx context.Context, kind int) (context.Context, peerCall) {
	call := peerCall{trace: traceOf(ctx), duration: p.o.metrics.PeerDuration.At(kind)}
	if call.trace.Sampled {
		ctx, call.span = p.o.tracer.StartWithOptions(ctx, peerSpanNames[kind], clientSpanOptions)
		if kind > RequestPurge { // kinds up to RequestPurge are Ask requests; endAsk sets their node attribute
			call.span.Set(nodeKey.String(p.o.nameOf(p.Node())))
		}
	}
	call.start = startStopwatch()
	return ctx, call
}

func (c *peerCall) recordDuration() { c.duration.Observe(c.start.elapsed().Seconds(), c.trace) }

func (p *instrumentedPeer) Ask(ctx context.Context, k key.Key, m register.Message) (a register.Answer, err error) {
	ctx, call := p.begin(ctx, phaseIndex(m.Phase))
	a, err = p.Peer.Ask(ctx, k, m)
	p.endAsk(call, &a, err)
	return a, err
}

func (p *instrumentedPeer) AskAsync(ctx context.Context, k key.Key, m register.Message, deadline time.Time, done func(register.Answer, error)) (cancel func()) {
	ctx, call := p.begin(ctx, phaseIndex(m.Phase))
	return p.Peer.AskAsync(ctx, k, m, deadline, func(a register.Answer, err error) {
		p.endAsk(call, &a, err)
		done(a, err)
	})
}

func (p *instrumentedPeer) endAsk(call peerCall, a *register.Answer, err error) {
	call.recordDuration()
	if call.span.Recording() {
		endAskSpan(call.span, a, err, nodeKey.String(p.o.nameOf(p.Node())))
	}
}

// endAskSpan records the result of an Ask call in span, and ends the span. attr identifies the node or the key.
func endAskSpan(span telemetry.Span, a *register.Answer, err error, attr attribute.KeyValue) {
	if err != nil {
		endSpan(span, resultOf(err), err, attr)
		return
	}
	if a.Reply == register.Shown {
		endSpan(span, ResultOK, nil, attr) // the usual reply, which needs no attribute
		return
	}
	endSpan(span, ResultOK, nil, attr, replyKey.String(a.Reply.String()))
}

func (p *instrumentedPeer) Read(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
	ctx, call := p.begin(ctx, RequestRead)
	rec, body, err := p.Peer.Read(ctx, k)
	call.recordDuration()
	return rec, endSpanOnClose(call.span, body, resultOfRead(&rec, err), err), err
}

func (p *instrumentedPeer) Get(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
	ctx, call := p.begin(ctx, RequestGet)
	rec, body, err := p.Peer.Get(ctx, k)
	call.recordDuration()
	return rec, endSpanOnClose(call.span, body, resultOfRead(&rec, err), err), err
}

func (p *instrumentedPeer) Stage(ctx context.Context, id register.Stamp, body io.Reader, size int64) (register.Value, error) {
	ctx, call := p.begin(ctx, RequestStage)
	v, err := p.Peer.Stage(ctx, id, body, size)
	call.recordDuration()
	endStageSpan(call.span, v, resultOfUpload(body, err), err)
	return v, err
}

func endStageSpan(span telemetry.Span, v register.Value, result int, err error) {
	endSpan(span, result, err, valueBytesKey.Int64(v.Length))
}

func (p *instrumentedPeer) Execute(ctx context.Context, k key.Key, order register.Order) (register.Report, error) {
	ctx, call := p.begin(ctx, RequestExecute)
	report, err := p.Peer.Execute(ctx, k, order)
	call.recordDuration()
	cause := err
	if cause == nil {
		cause = report.Err
	}
	endSpan(call.span, resultOf(cause), cause)
	return report, err
}

// Local returns a wrapper around next that instruments incoming peer requests. Each request gets a span `peer ...` in
// the trace of the requesting node.
func (o *Observer) Local(next peer.Local) peer.Local { return &instrumentedLocal{next, o} }

// instrumentedLocal wraps a peer.Local to instrument incoming requests.
type instrumentedLocal struct {
	peer.Local
	o *Observer
}

func (a *instrumentedLocal) begin(ctx context.Context, kind int, k key.Key) (context.Context, telemetry.Span) {
	ctx, span := a.o.tracer.StartWithOptions(ctx, peerSpanNames[kind], serverSpanOptions)
	if span.Recording() {
		span.Set(keyHashKey.String(a.o.HashKey(k)))
	}
	return ctx, span
}

func (a *instrumentedLocal) Ask(ctx context.Context, k key.Key, m register.Message) (register.Answer, error) {
	if !a.o.tracer.IsSampled(ctx) {
		return a.Local.Ask(ctx, k, m)
	}
	// A Look or Prepare is usually answered from memory. It gets a span afterwards, and only if it was slow or failed.
	start, span, inMemory := startStopwatch(), telemetry.Span{}, m.Phase <= register.Prepare
	if !inMemory {
		ctx, span = a.o.tracer.StartWithOptions(ctx, peerSpanNames[phaseIndex(m.Phase)], serverSpanOptions)
	}
	answer, err := a.Local.Ask(ctx, k, m)
	if inMemory {
		span = a.o.backdateSpan(ctx, peerSpanNames[phaseIndex(m.Phase)], start, start.elapsed(), resultOf(err), serverSpanOptions.Kind)
	}
	if span.Recording() {
		endAskSpan(span, &answer, err, keyHashKey.String(a.o.HashKey(k)))
	}
	return answer, err
}

func (a *instrumentedLocal) Read(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
	ctx, span := a.begin(ctx, RequestRead, k)
	rec, body, err := a.Local.Read(ctx, k)
	return rec, endSpanOnClose(span, body, resultOfRead(&rec, err), err), err
}

func (a *instrumentedLocal) Get(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
	ctx, span := a.begin(ctx, RequestGet, k)
	rec, body, err := a.Local.Get(ctx, k)
	return rec, endSpanOnClose(span, body, resultOfRead(&rec, err), err), err
}

func (a *instrumentedLocal) Stage(ctx context.Context, id register.Stamp, body io.Reader, size int64) (register.Value, error) {
	ctx, span := a.o.tracer.StartWithOptions(ctx, peerSpanNames[RequestStage], serverSpanOptions)
	v, err := a.Local.Stage(ctx, id, body, size)
	endStageSpan(span, v, resultOf(err), err)
	return v, err
}

func (a *instrumentedLocal) Execute(ctx context.Context, k key.Key, order register.Order) register.Report {
	ctx, span := a.begin(ctx, RequestExecute, k)
	report := a.Local.Execute(ctx, k, order)
	endSpan(span, resultOf(report.Err), report.Err)
	return report
}
