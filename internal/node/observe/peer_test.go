package observe_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"reflect"
	"strings"
	"testing"
	"time"

	otlp "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/estorajed/estorajed/internal/cluster/peer"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/node/observe"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// A fakeEndpoint has the methods that fakePeer and fakeLocal share.
type fakeEndpoint struct {
	fakePart
	answer register.Answer
	report register.Report
}

func (f *fakeEndpoint) Ask(_ context.Context, k key.Key, m register.Message) (register.Answer, error) {
	f.args = append(f.args, k, m)
	return f.answer, f.err
}

func (f *fakeEndpoint) Read(_ context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
	f.args = append(f.args, "read", k)
	return f.record, f.body, f.err
}

func (f *fakeEndpoint) Get(_ context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
	f.args = append(f.args, "get", k)
	return f.record, f.body, f.err
}

func (f *fakeEndpoint) Stage(_ context.Context, id register.Stamp, body io.Reader, size int64) (register.Value, error) {
	f.args = append(f.args, id, bodyText(body), size)
	return f.value, f.err
}

func (f *fakeEndpoint) Unstage(v register.Value) { f.args = append(f.args, v) }
func (f *fakeEndpoint) State() health.Report     { return health.Report{Ready: true, Epoch: 3} }
func (f *fakeEndpoint) Table() []byte            { return []byte("table") }

func (f *fakeEndpoint) Digests(context.Context, ring.NodeID, inventory.DigestRequest) (inventory.Digests, error) {
	return inventory.Digests{Epoch: 1}, f.err
}

func (f *fakeEndpoint) List(context.Context, inventory.ListRequest) (inventory.Entries, error) {
	return inventory.Entries{Epoch: 1}, f.err
}

func (f *fakeEndpoint) Scan(_ context.Context, epoch uint64, r inventory.ScanRequest) (inventory.ScanAnswer, error) {
	f.args = append(f.args, epoch, r)
	return inventory.ScanAnswer{Epoch: epoch}, f.err
}

// A fakePeer implements observe.Peer, which takes outgoing requests.
type fakePeer struct{ fakeEndpoint }

func (f *fakePeer) Node() ring.NodeID  { return 2 }
func (f *fakePeer) Up() bool           { return true }
func (f *fakePeer) KeepsLineage() bool { return true }

func (f *fakePeer) Link() health.Link { return health.Link{} }
func (f *fakePeer) Ready() bool       { return true }

func (f *fakePeer) AskAsync(_ context.Context, k key.Key, m register.Message, deadline time.Time, done func(register.Answer, error)) func() {
	f.args = append(f.args, k, m, deadline)
	done(f.answer, f.err)
	return func() { f.args = append(f.args, "cancel") }
}

func (f *fakePeer) Execute(_ context.Context, k key.Key, o register.Order) (register.Report, error) {
	f.args = append(f.args, k, o)
	return f.report, f.err
}

// A fakeLocal implements peer.Local, which answers incoming requests.
type fakeLocal struct{ fakeEndpoint }

func (f *fakeLocal) CanAnswerNow(key.Key, register.Message, bool) bool { return true }

func (f *fakeLocal) Execute(_ context.Context, k key.Key, o register.Order) register.Report {
	f.args = append(f.args, k, o)
	return f.report
}

func TestPeerObserverChangesNoCallOrResult(t *testing.T) {
	rec := register.Record{Kind: register.Data, Version: register.Stamp{Time: 7, Node: 1}, Value: register.Value{Length: 5}}
	order := register.Order{Assignment: register.Assignment{Operation: register.Stamp{Time: 9, Node: 2}}, Value: rec.Value}
	for _, endpoint := range []string{"", newSink(t).url} {
		for _, err := range []error{nil, register.ErrFull, &peer.DownError{Node: "n2", Cause: errors.New("gone"), Unsent: true}} {
			t.Run(fmt.Sprintf("%v kept %v", err, endpoint != ""), func(t *testing.T) {
				s := &testNode{log: &logBuffer{}, metrics: observe.NewMetrics(observe.Build{})}
				o := s.newObserver(t, endpoint, 1)
				fake := fakeEndpoint{
					fakePart: fakePart{record: rec, value: rec.Value, err: err}, answer: register.Answer{Reply: register.Promised},
					report: register.Report{Changed: true, Err: err},
				}
				for name, call := range map[string]func(p coordinator.Peer, l peer.Local) []any{
					"ask": func(p coordinator.Peer, l peer.Local) []any {
						m := register.Message{Phase: register.Prepare, Round: 3}
						a, err := p.Ask(o.Extract(t.Context(), sampledTraceparent, ""), "k", m)
						b, localErr := l.Ask(o.Extract(t.Context(), sampledTraceparent, ""), "k", m)
						return []any{a, err, b, localErr}
					},
					"ask async": func(p coordinator.Peer, _ peer.Local) (results []any) {
						m := register.Message{Phase: register.Accept, Round: 3}
						cancel := p.AskAsync(o.Extract(t.Context(), sampledTraceparent, ""), "k", m, time.Unix(5, 0), func(a register.Answer, err error) {
							results = append(results, a, err)
						})
						cancel()
						return results
					},
					"read": func(p coordinator.Peer, l peer.Local) []any {
						a, body, err := p.Read(o.Extract(t.Context(), sampledTraceparent, ""), "k")
						b, localBody, localErr := l.Read(o.Extract(t.Context(), sampledTraceparent, ""), "k")
						return []any{a, body, err, b, localBody, localErr}
					},
					"get": func(p coordinator.Peer, l peer.Local) []any {
						a, body, err := p.Get(o.Extract(t.Context(), sampledTraceparent, ""), "k")
						b, localBody, localErr := l.Get(o.Extract(t.Context(), sampledTraceparent, ""), "k")
						return []any{a, body, err, b, localBody, localErr}
					},
					"stage": func(p coordinator.Peer, l peer.Local) []any {
						a, err := p.Stage(o.Extract(t.Context(), sampledTraceparent, ""), order.Assignment.Operation, strings.NewReader("value"), 5)
						b, localErr := l.Stage(o.Extract(t.Context(), sampledTraceparent, ""), order.Assignment.Operation, strings.NewReader("value"), 5)
						return []any{a, err, b, localErr}
					},
					"carry": func(p coordinator.Peer, l peer.Local) []any {
						a, err := p.Execute(o.Extract(t.Context(), sampledTraceparent, ""), "k", order)
						return []any{a, err, l.Execute(o.Extract(t.Context(), sampledTraceparent, ""), "k", order)}
					},
					"rest": func(p coordinator.Peer, l peer.Local) []any {
						p.Unstage(rec.Value)
						l.Unstage(rec.Value)
						return []any{p.Up(), p.Ready(), l.State(), l.Table()}
					},
				} {
					plainPeer, plainLocal, wrappedPeer, wrappedLocal := fakePeer{fake}, fakeLocal{fake}, fakePeer{fake}, fakeLocal{fake}
					want := call(&plainPeer, &plainLocal)
					got := call(o.Peer(&wrappedPeer), o.Local(&wrappedLocal))
					if !reflect.DeepEqual(got, want) {
						t.Errorf("%s: got %v through the observer, want %v as without it", name, got, want)
					}
					if !reflect.DeepEqual(wrappedPeer.args, plainPeer.args) || !reflect.DeepEqual(wrappedLocal.args, plainLocal.args) {
						t.Errorf("%s: the observer passed on the arguments %v %v, want %v %v", name, wrappedPeer.args, wrappedLocal.args, plainPeer.args, plainLocal.args)
					}
				}
			})
		}
	}
}

// connectPeers starts two nodes on loopback ports, instrumented as in the daemon. Node 2 answers with the given fake.
// connectPeers returns the instrumented connection from node 1 to node 2, and node 1's Peers.
func connectPeers(t *testing.T, o *observe.Observer, local *fakeLocal) (coordinator.Peer, *peer.Peers) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	config := func(id ring.NodeID) peer.Config {
		return peer.Config{
			Cluster: "c", Node: id, Name: nameOf(id), Start: 1, Local: o.Local(local), Events: o.PeerEvents(), Inject: o.Inject, Extract: o.Extract,
			Address: func(ring.NodeID) (string, bool) { return l.Addr().String(), true },
		}
	}
	server, client := peer.New(config(2)), peer.New(config(1))
	runInBackground(t, func(ctx context.Context) error { return server.Serve(ctx, l) })
	t.Cleanup(client.Close)
	conn := client.To(2)
	poll.Until(t, testTimeout, func() error {
		if !conn.Up() {
			return errors.New("the peer is not up")
		}
		return nil
	})
	return o.Peer(conn), client
}

func TestOneTraceSpansBothNodes(t *testing.T) {
	sink := newSink(t)
	s := &testNode{log: &logBuffer{}, metrics: observe.NewMetrics(observe.Build{}), quick: -1}
	o := s.newObserver(t, sink.url, 0)
	long := register.Record{Kind: register.Data, Value: register.Value{Length: 1 << 20}}
	local := &fakeLocal{fakeEndpoint{fakePart: fakePart{record: long}, answer: register.Answer{Reply: register.Promised}}}
	conn, _ := connectPeers(t, o, local)
	sendRequests := func(ctx context.Context) {
		for phase := register.Look; phase <= register.Learn; phase++ {
			m := register.Message{Phase: phase}
			if phase >= register.Accept {
				m.Record = &register.Record{Kind: register.Tombstone}
			}
			local.answer.Reply = []register.Reply{register.Shown, register.Promised, register.Accepted, register.Accepted}[phase-register.Look]
			if _, err := conn.Ask(ctx, "some/key", m); err != nil {
				t.Error(err)
			}
		}
		if _, err := conn.Execute(ctx, "some/key", register.Order{Change: register.Change{Kind: register.Tombstone}}); err != nil {
			t.Error(err)
		}
		if _, err := conn.Stage(ctx, register.Stamp{Time: 1}, strings.NewReader("value"), 5); err != nil {
			t.Error(err)
		}
	}
	sendRequests(o.Extract(t.Context(), unsampledTraceparent, ""))
	sendRequests(o.Extract(t.Context(), sampledTraceparent, "vendor=x"))
	names := []string{"peer ask look", "peer ask prepare", "peer ask accept", "peer ask learn", "peer carry", "peer stage"}
	poll.Until(t, testTimeout, func() error {
		if n := s.endedSpans(); n < float64(2*len(names)) {
			return fmt.Errorf("%v spans have ended", n)
		}
		return nil
	})
	s.flush(t)
	if spans := sink.spansOfTrace(traceID); len(spans) != 2*len(names) {
		t.Errorf("%d spans, want %d: %v", len(spans), 2*len(names), spanPaths(spans))
	}
	for _, name := range names {
		var clientSpan, serverSpan *otlp.Span
		for _, span := range sink.spansNamed(name) {
			switch span.GetKind() {
			case otlp.Span_SPAN_KIND_CLIENT:
				clientSpan = span
			case otlp.Span_SPAN_KIND_SERVER:
				serverSpan = span
			}
		}
		if clientSpan == nil || serverSpan == nil {
			t.Errorf("%s: one end has no span", name)
			continue
		}
		if fmt.Sprintf("%x", clientSpan.GetParentSpanId()) != callerSpanID || string(serverSpan.GetParentSpanId()) != string(clientSpan.GetSpanId()) {
			t.Errorf("%s: wrong parent spans; want caller > client span > server span", name)
		}
		if clientSpan.GetTraceState() != "vendor=x" || serverSpan.GetTraceState() != "vendor=x" {
			t.Errorf("%s: tracestate %q at the client and %q at the server, want the caller's", name, clientSpan.GetTraceState(), serverSpan.GetTraceState())
		}
		if spanAttribute(clientSpan, "estorajed.node") != "n2" || strings.Contains(clientSpan.String()+serverSpan.String(), "some/key") {
			t.Errorf("%s: got spans %v and %v; want node n2 in the first, and the key in neither", name, clientSpan, serverSpan)
		}
	}
}

func TestPeersAreCountedAndScraped(t *testing.T) {
	s := &testNode{log: &logBuffer{}, metrics: observe.NewMetrics(observe.Build{})}
	o := s.newObserver(t, "", 0)
	conn, client := connectPeers(t, o, &fakeLocal{fakeEndpoint{answer: register.Answer{Reply: register.Shown}}})
	o.RegisterStatus(observe.Status{Peers: client.Status})
	o.CoordinatorEvents(1).Late(t.Context(), 2)
	for range 10 {
		if _, err := conn.Ask(t.Context(), "k", register.Message{Phase: register.Look}); err != nil {
			t.Fatal(err)
		}
	}
	for _, tc := range []struct {
		metric string
		labels []string
		want   float64
	}{
		{"peer_up", []string{"peer", "n2"}, 1},
		{"peer_queue_length", []string{"peer", "n2"}, 0},
		{"peer_pending_messages", []string{"peer", "n2"}, 0},
		{"peer_streams", []string{"peer", "n2"}, 0},
		{"coordinator_late_answers_total", []string{"peer", "n2"}, 1},
		{"peer_request_duration_seconds", []string{"kind", "look"}, 10},
		{"peer_messages_total", []string{"kind", "ask", "direction", "in"}, 20},
		{"peer_messages_total", []string{"kind", "ask", "direction", "out"}, 20},
	} {
		if got := metricValue(t, s.metrics, tc.metric, tc.labels...); got != tc.want {
			t.Errorf("%s%q is %v, want %v", tc.metric, tc.labels, got, tc.want)
		}
	}
	for _, direction := range []string{"in", "out"} {
		frames, bytes := metricValue(t, s.metrics, "peer_frames_total", "direction", direction), metricValue(t, s.metrics, "peer_bytes_total", "direction", direction)
		if frames < 20 || bytes < frames {
			t.Errorf("%s: %v frames of %v bytes, want at least 20 frames and a byte per frame", direction, frames, bytes)
		}
	}
	poll.Until(t, testTimeout, func() error {
		if metricValue(t, s.metrics, "peer_round_trip_seconds", "peer", "n2") <= 0 {
			return errors.New("no round trip was measured")
		}
		return nil
	})
}

func TestPeerEventsAreCountedAndLogged(t *testing.T) {
	m, log := observe.NewMetrics(observe.Build{}), &logBuffer{}
	e := newLoggingObserver(t, m, log, "info").PeerEvents()
	refused, gone := errors.New("connection refused"), errors.New("broken pipe")
	for _, tc := range []struct {
		name   string
		emit   func()
		metric string
		labels []string
		want   float64
		line   string
		lines  int
	}{
		{"not reachable yet", func() { e.Failed(2, refused); e.Failed(2, refused); e.Failed(3, refused) }, "", nil, 0, "peer cannot be reached; retrying", 2},
		{"up", func() { e.Up(2, 1, time.Second) }, "", nil, 0, "peer is up", 1},
		{"down", func() { e.Down(2, peer.DownBroken, gone) }, "peer_downs_total", []string{"reason", "broken"}, 1, "peer is down", 1},
		{"still down for the same reason", func() { e.Failed(2, gone) }, "", nil, 0, "peer cannot be reached; retrying", 2},
		{"silent", func() { e.Down(3, peer.DownSilent, gone) }, "peer_downs_total", []string{"reason", "silent"}, 1, "peer is down", 2},
		{"refused", func() { e.Refused(peer.ReasonCluster, "10.0.0.1:5", "it is of cluster x") }, "peer_refusals_total", []string{"reason", "cluster"}, 1, "a peer was refused", 1},
		{"overload", func() { e.Overloaded(2) }, "peer_overloads_total", nil, 1, "", 0},
	} {
		tc.emit()
		if tc.metric != "" {
			if got := metricValue(t, m, tc.metric, tc.labels...); got != tc.want {
				t.Errorf("%s: %s%q is %v, want %v", tc.name, tc.metric, tc.labels, got, tc.want)
			}
		}
		if tc.line != "" {
			if got := log.withMessage(t, tc.line); len(got) != tc.lines {
				t.Errorf("%s: %d lines say %q, want %d", tc.name, len(got), tc.line, tc.lines)
			}
		}
	}
}

func TestPeerKindsAndReasonsHaveLabels(t *testing.T) {
	for k := peer.KindAsk; k <= peer.KindFetch; k++ {
		if i := observe.Messages.Index(k.String()); observe.Messages.Values[i] != k.String() {
			t.Errorf("kind %v has no label", k)
		}
	}
	for _, reason := range []string{
		peer.ReasonGarbage, peer.ReasonMalformed, peer.ReasonOversized, peer.ReasonVersion, peer.ReasonCluster, peer.ReasonNode,
		peer.ReasonAddressee, peer.ReasonIncarnation, peer.ReasonStale, peer.ReasonClone,
	} {
		if i := observe.Refusals.Index(reason); observe.Refusals.Values[i] != reason {
			t.Errorf("reason %s has no label", reason)
		}
	}
	for _, reason := range []string{peer.DownSilent, peer.DownBroken, peer.DownStopped} {
		if i := observe.DownReasons.Index(reason); observe.DownReasons.Values[i] != reason {
			t.Errorf("reason %s has no label", reason)
		}
	}
}
