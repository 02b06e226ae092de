package observe

import (
	"context"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/estorajed/estorajed/internal/coordinator"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/peer"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/ring"
	"github.com/estorajed/estorajed/internal/telemetry"
)

// Inject returns the traceparent of ctx, so that another node can continue the trace. It returns "" if the trace is not
// sampled.
func Inject(ctx context.Context) string {
	if t := telemetry.TraceOf(ctx); t.Sampled {
		return t.Traceparent()
	}
	return ""
}

// Extract continues another node's trace. traceparent is the result of Inject on that node.
func (o *Observer) Extract(ctx context.Context, traceparent string) context.Context {
	return o.tracer.Continue(ctx, traceparent)
}

// PeerEvents returns callbacks that count the traffic between nodes, and log when a peer comes up, goes down or is
// refused.
func (o *Observer) PeerEvents() peer.Events {
	m := o.metrics
	var messages [peer.KindFetch + 1][2]interface{ Inc() }
	for k := range messages {
		for direction := range messages[k] {
			messages[k][direction] = m.PeerMessages.At(Messages.Position(peer.Kind(k).String()), direction)
		}
	}
	var lines budget
	trouble := lastPeerErrors{known: map[ring.NodeID]string{}}
	return peer.Events{
		Message: func(k peer.Kind, out bool) { messages[k][direction(out)].Inc() },
		Frame: func(out bool, bytes int) {
			m.PeerFrames.At(direction(out)).Inc()
			m.PeerBytes.At(direction(out)).Add(float64(bytes))
		},
		Refused: func(reason, from, text string) {
			m.PeerRefusals.At(Refusals.Position(reason)).Inc()
			if lines.take(time.Now()) {
				o.logger.Warn("a peer was refused", "from", from, "reason", reason, "why", text)
			}
		},
		Up: func(node ring.NodeID, start uint64, after time.Duration) {
			trouble.isNew(node, "")
			o.logger.Info("peer is up", "peer", o.name(node), "start", start, "after", after.Round(time.Millisecond).String())
		},
		Down: func(node ring.NodeID, reason string, cause error) {
			m.PeerDowns.At(Downs.Position(reason)).Inc()
			trouble.isNew(node, cause.Error())
			o.logger.Warn("peer is down", "peer", o.name(node), "reason", reason, "error", cause)
		},
		Failed: func(node ring.NodeID, cause error) {
			if trouble.isNew(node, cause.Error()) {
				o.logger.Info("peer cannot be reached; retrying", "peer", o.name(node), "error", cause)
			}
		},
		Overloaded: func(ring.NodeID) { m.PeerOverloads.At().Inc() },
	}
}

func direction(out bool) int {
	if out {
		return DirectionOut
	}
	return DirectionIn
}

// lastPeerErrors remembers why each peer cannot be reached. A reason is logged only when it changes, not on every failed
// attempt.
type lastPeerErrors struct {
	mu    sync.Mutex
	known map[ring.NodeID]string // at most one entry per node
}

func (t *lastPeerErrors) isNew(node ring.NodeID, cause string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	was := t.known[node]
	t.known[node] = cause
	return was != cause
}

func (o *Observer) scrapePeers(s *telemetry.Scrape, at []peer.Status) {
	m := o.metrics
	for i := range at {
		name := o.name(at[i].Node)
		s.FlagOf(m.PeerUp, at[i].Up, name)
		s.GaugeOf(m.PeerRoundTrip, at[i].RTT.Seconds(), name)
		s.GaugeOf(m.PeerQueue, float64(at[i].Queue), name)
		s.GaugeOf(m.PeerPending, float64(at[i].Pending), name)
		s.GaugeOf(m.PeerStreams, float64(at[i].Streams), name)
		late := uint64(0)
		if count, ever := o.late.Load(at[i].Node); ever {
			late = count.(*atomic.Uint64).Load()
		}
		s.CounterOf(m.CoordinatorLate, float64(late), name)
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

// peerSpanName returns the span name for a kind of request. Sender and receiver use the same name.
func peerSpanName(request int) string {
	return [...]string{
		RequestLook: "peer ask look", RequestPrepare: "peer ask prepare", RequestAccept: "peer ask accept",
		RequestLearn: "peer ask learn", RequestPurge: "peer ask purge", RequestRead: "peer read", RequestCarry: "peer carry",
		RequestGet: "peer get", RequestStage: "peer stage",
	}[request]
}

// Span options for the sender and the receiver of a request, allocated once.
var (
	clientSpanOptions = telemetry.SpanOptions{Kind: trace.SpanKindClient}
	answers           = telemetry.SpanOptions{Kind: trace.SpanKindServer}
)

func (c *instrumentedPeer) begin(ctx context.Context, request int) (context.Context, telemetry.Span, stopwatch) {
	ctx, span := c.o.tracer.Open(ctx, peerSpanName(request), clientSpanOptions)
	if span.Recording() && request > RequestPurge { // for an Ask, endAnswer sets the node attribute
		span.Set(nodeKey.String(c.o.name(c.Node())))
	}
	return ctx, span, startStopwatch()
}

func (c *instrumentedPeer) recordDuration(ctx context.Context, request int, start stopwatch) {
	c.o.metrics.PeerDuration.At(request).Observe(start.elapsed().Seconds(), telemetry.TraceOf(ctx))
}

func (c *instrumentedPeer) Ask(ctx context.Context, k key.Key, m register.Message) (register.Answer, error) {
	request := phase(m.Phase)
	ctx, span, start := c.begin(ctx, request)
	a, err := c.Peer.Ask(ctx, k, m)
	c.recordDuration(ctx, request, start)
	if span.Recording() {
		endAnswer(span, &a, err, nodeKey.String(c.o.name(c.Node())))
	}
	return a, err
}

// endAnswer records the result of an Ask call in span, and ends the span. attr identifies the node or the key.
func endAnswer(span telemetry.Span, a *register.Answer, err error, attr attribute.KeyValue) {
	if err != nil {
		end(span, resultOf(err), err, attr)
		return
	}
	if a.Reply == register.Shown {
		end(span, ResultOK, nil, attr) // the usual reply, which needs no attribute
		return
	}
	end(span, ResultOK, nil, attr, replyKey.String(a.Reply.String()))
}

func (c *instrumentedPeer) Read(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
	ctx, span, start := c.begin(ctx, RequestRead)
	rec, body, err := c.Peer.Read(ctx, k)
	c.recordDuration(ctx, RequestRead, start)
	return rec, endSpanOnClose(span, body, resultOfRead(&rec, err), err), err
}

func (c *instrumentedPeer) Get(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
	ctx, span, start := c.begin(ctx, RequestGet)
	rec, body, err := c.Peer.Get(ctx, k)
	c.recordDuration(ctx, RequestGet, start)
	return rec, endSpanOnClose(span, body, resultOfRead(&rec, err), err), err
}

func (c *instrumentedPeer) Stage(ctx context.Context, id register.Stamp, body io.Reader, size int64) (register.Value, error) {
	ctx, span, start := c.begin(ctx, RequestStage)
	v, err := c.Peer.Stage(ctx, id, body, size)
	c.recordDuration(ctx, RequestStage, start)
	endValue(span, v, resultOfUpload(body, err), err)
	return v, err
}

func endValue(span telemetry.Span, v register.Value, result int, err error) {
	end(span, result, err, valueBytes.Int64(v.Length))
}

func (c *instrumentedPeer) Execute(ctx context.Context, k key.Key, order register.Order) (register.Report, error) {
	ctx, span, start := c.begin(ctx, RequestCarry)
	report, err := c.Peer.Execute(ctx, k, order)
	c.recordDuration(ctx, RequestCarry, start)
	told := err
	if told == nil {
		told = report.Err
	}
	end(span, resultOf(told), told)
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

func (a *instrumentedLocal) begin(ctx context.Context, request int, k key.Key) (context.Context, telemetry.Span) {
	ctx, span := a.o.tracer.Open(ctx, peerSpanName(request), answers)
	if span.Recording() {
		span.Set(keyHash.String(a.o.hashed(k)))
	}
	return ctx, span
}

func (a *instrumentedLocal) Ask(ctx context.Context, k key.Key, m register.Message) (register.Answer, error) {
	if !a.o.tracer.Keeps(ctx) {
		return a.Local.Ask(ctx, k, m)
	}
	start, span, looks := startStopwatch(), telemetry.Span{}, m.Phase <= register.Prepare
	if !looks {
		ctx, span = a.o.tracer.Open(ctx, peerSpanName(phase(m.Phase)), answers)
	}
	answer, err := a.Local.Ask(ctx, k, m)
	if looks {
		span = a.o.backdateSpan(ctx, peerSpanName(phase(m.Phase)), start, start.elapsed(), resultOf(err), answers.Kind)
	}
	if span.Recording() {
		endAnswer(span, &answer, err, keyHash.String(a.o.hashed(k)))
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
	ctx, span := a.o.tracer.Open(ctx, peerSpanName(RequestStage), answers)
	v, err := a.Local.Stage(ctx, id, body, size)
	endValue(span, v, resultOf(err), err)
	return v, err
}

func (a *instrumentedLocal) Execute(ctx context.Context, k key.Key, order register.Order) register.Report {
	ctx, span := a.begin(ctx, RequestCarry, k)
	report := a.Local.Execute(ctx, k, order)
	end(span, resultOf(report.Err), report.Err)
	return report
}
