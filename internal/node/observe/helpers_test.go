package observe_test

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"

	"github.com/hashicorp/go-hclog"
	dto "github.com/prometheus/client_model/go"
	otlp "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/api"
	"github.com/estorajed/estorajed/internal/base/release"
	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/cluster/peer"
	"github.com/estorajed/estorajed/internal/feature/cas"
	"github.com/estorajed/estorajed/internal/feature/expiry"
	"github.com/estorajed/estorajed/internal/feature/quota"
	"github.com/estorajed/estorajed/internal/feature/watch"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/model/usage"
	"github.com/estorajed/estorajed/internal/node/observe"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
	"github.com/estorajed/estorajed/internal/replication/rebalance"
	"github.com/estorajed/estorajed/internal/replication/repair"
	"github.com/estorajed/estorajed/internal/replication/replica"
	"github.com/estorajed/estorajed/internal/store"
	"github.com/estorajed/estorajed/internal/store/disktest"
	"github.com/estorajed/estorajed/internal/testing/harness"
)

const (
	testTimeout = 20 * time.Second
	partitions  = 4
)

// A testNode is a whole node on a simulated disk. It is instrumented in the same way as the daemon.
type testNode struct {
	url     string
	metrics *observe.Metrics
	tracer  *telemetry.Tracer
	log     *logBuffer
	store   *store.Store
	disk    *disktest.Disk
	quick   time.Duration // as in observe.Config
}

// newTestNode starts a node that exports the given fraction of its traces to endpoint. An empty endpoint turns the
// export off.
func newTestNode(t *testing.T, endpoint string, sampleFraction float64) *testNode {
	t.Helper()
	s := &testNode{
		log: &logBuffer{}, metrics: observe.NewMetrics(observe.Build{Version: "test"}), disk: disktest.New(rand.New(rand.NewPCG(1, 2))), quick: -1,
	}
	o := s.newObserver(t, endpoint, sampleFraction)
	hash := func(k key.Key) uint64 { return key.Hash(k, 7) }
	st, err := store.Open(store.Config{
		FS: s.disk, Partitions: partitions, Events: o.StoreEvents(),
		Locate: func(k key.Key) (uint64, int) { return hash(k), ring.Partition(hash(k), partitions) },
	})
	if err != nil {
		t.Fatal(err)
	}
	s.store = st
	runInBackground(t, st.Run)
	local := replica.New(replica.Config{
		Node: 1, Store: o.Store(st), Epoch: func(key.Key) uint64 { return 1 }, Events: o.ReplicaEvents(),
	})
	table := &ring.Table{Epoch: 1, Sets: slices.Repeat([]ring.Set{{Epoch: 1, Current: []ring.NodeID{1}}}, partitions)}
	coord := coordinator.New(coordinator.Config{
		Node: 1, Local: local, Clock: local, Table: func() *ring.Table { return table }, Hash: hash, Events: o.CoordinatorEvents(1),
	})
	status := freshStatus()
	status.Store, status.Replica, status.Coordinator = st.Status, local.Status, coord.Status
	o.RegisterStatus(status)
	c := apiConfig(o, coord, 1<<20)
	c.Metrics, c.Writable = s.metrics.Handler(), func(int64) error { return st.Writable(-1) }
	server, err := api.New(c)
	if err != nil {
		t.Fatal(err)
	}
	listener := httptest.NewServer(server)
	t.Cleanup(listener.Close)
	s.url = listener.URL
	return s
}

// freshStatus has all parts, with one peer and one prefix.
func freshStatus() observe.Status {
	return observe.Status{
		Store:       func() store.Status { return store.Status{} },
		Replica:     func() replica.Status { return replica.Status{} },
		Coordinator: func() coordinator.Status { return coordinator.Status{} },
		Peers:       func() []peer.Status { return []peer.Status{{Node: 2}} },
		Repair: func() repair.Status {
			return repair.Status{Peers: []repair.PeerStatus{{Node: 2, AgreedAt: time.Now()}}}
		},
		Expiry:        func() expiry.Status { return expiry.Status{} },
		Prefixes:      func() []quota.Status { return []quota.Status{{Quota: rules.Quota{Bytes: 1}}} },
		Cluster:       func() cluster.Status { return cluster.Status{} },
		Node:          func() health.Fitness { return health.Fitness{State: health.Serving} },
		Verdict:       func() (ring.Assessment, bool) { return ring.Assessment{}, true },
		Watch:         func() (watch.Status, int, int) { return watch.Status{}, 1, 1 },
		Connections:   func() (int, int) { return 1, 2 },
		TokensRefused: func() bool { return false },
		EndingTokens:  func() []*token.Token { return []*token.Token{{Name: "ci", Expires: time.Unix(2e9, 0)}} },
		Findings: func() []apitypes.Finding {
			return []apitypes.Finding{{Code: "quota_used", Severity: "warning"}, {Code: "quota_used", Severity: "warning"}}
		},
		PassesStrict: func() bool { return true },
		Faults:       func() []health.Fault { return []health.Fault{{Node: "n2", Cause: health.SlowDisk}} },
		Usage:        func() map[string]usage.Total { return map[string]usage.Total{"ci": {}} },
		Upkeep: func() apitypes.Upkeep {
			return apitypes.Upkeep{Backup: &apitypes.Backup{}, Balancers: map[string]time.Time{"h9": time.Unix(2e9, 0)}}
		},
		PolicySerial: func() uint64 { return 0 },
		CertExpiry:   func() time.Time { return time.Time{} },
		Rebalancer:   func() rebalance.Status { return rebalance.Status{} },
	}
}

func (s *testNode) newObserver(t *testing.T, endpoint string, sampleFraction float64) *observe.Observer {
	t.Helper()
	getenv := func(string) string { return "" }
	logger, err := telemetry.NewLogger(telemetry.LogConfig{Level: "debug", Format: "json", Output: s.log, Getenv: getenv}, s.metrics.Metrics)
	if err != nil {
		t.Fatal(err)
	}
	s.tracer, err = telemetry.NewTracer(t.Context(), telemetry.TraceConfig{Endpoint: endpoint, Sample: sampleFraction, Node: "n1", Getenv: getenv}, s.metrics.Metrics, logger)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.flush(t) })
	return observe.New(observe.Config{
		NameOf:  nameOf,
		Metrics: s.metrics, Tracer: s.tracer, Logger: logger, Quick: s.quick, Hash: func(k key.Key) uint64 { return key.Hash(k, 7) },
	})
}

// runInBackground runs fn in a goroutine until the test ends.
func runInBackground(t *testing.T, fn func(context.Context) error) {
	t.Helper()
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- fn(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// flush sends all spans that have ended to the collector.
func (s *testNode) flush(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	if err := s.tracer.Shutdown(ctx); err != nil {
		t.Error(err)
	}
}

// A response is an HTTP response whose body has been read.
type response struct {
	status int
	header http.Header
	body   string
}

func (r response) traceID() string {
	if parts := strings.Split(r.header.Get("Traceresponse"), "-"); len(parts) == 4 {
		return parts[1]
	}
	return ""
}

func (s *testNode) do(t *testing.T, method, path, body string, header ...string) response {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, s.url+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response{resp.StatusCode, resp.Header, string(b)}
}

// metricValue adds up the series of a metric that have the given labels. The labels are pairs of name and value. A
// histogram contributes its number of observations.
func metricValue(t *testing.T, m *observe.Metrics, name string, labels ...string) float64 {
	t.Helper()
	families, err := m.Gather()
	if err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(families, func(f *dto.MetricFamily) bool { return f.GetName() == "estorajed_"+name })
	if i < 0 {
		t.Fatalf("there is no metric %s", name)
	}
	sum := 0.0
	for _, series := range families[i].GetMetric() {
		if hasLabels(series, labels) {
			sum += series.GetCounter().GetValue() + series.GetGauge().GetValue() + float64(series.GetHistogram().GetSampleCount())
		}
	}
	return sum
}

func hasLabels(series *dto.Metric, labels []string) bool {
	for i := 0; i < len(labels); i += 2 {
		if !slices.ContainsFunc(series.GetLabel(), func(p *dto.LabelPair) bool { return p.GetName() == labels[i] && p.GetValue() == labels[i+1] }) {
			return false
		}
	}
	return true
}

// logBuffer collects JSON log lines.
type logBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

// withMessage returns the lines with this message.
func (l *logBuffer) withMessage(t *testing.T, message string) (found []map[string]any) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	for line := range strings.Lines(l.b.String()) {
		var fields map[string]any
		if err := json.Unmarshal([]byte(line), &fields); err != nil {
			t.Errorf("a line is not JSON: %v: %s", err, line)
		}
		if fields["@message"] == message {
			found = append(found, fields)
		}
	}
	return found
}

func nullLogger() hclog.Logger { return hclog.NewNullLogger() }

// A sink is a fake OTLP collector that stores the spans that it receives.
type sink struct {
	url string

	mu    sync.Mutex // guards spans
	spans []*otlp.Span
}

func newSink(t *testing.T) *sink {
	s := &sink{}
	server := httptest.NewServer(harness.ReceiveSpans(func(spans []*otlp.Span) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.spans = append(s.spans, spans...)
	}))
	t.Cleanup(server.Close)
	s.url = server.URL
	return s
}

// spansOfTrace returns the spans of one trace, the earlier ones first.
func (s *sink) spansOfTrace(id string) []*otlp.Span {
	s.mu.Lock()
	defer s.mu.Unlock()
	var found []*otlp.Span
	for _, span := range s.spans {
		if hex.EncodeToString(span.GetTraceId()) == id {
			found = append(found, span)
		}
	}
	slices.SortStableFunc(found, func(a, b *otlp.Span) int { return int(a.GetStartTimeUnixNano()) - int(b.GetStartTimeUnixNano()) })
	return found
}

func (s *sink) spansNamed(name string) []*otlp.Span {
	s.mu.Lock()
	defer s.mu.Unlock()
	var found []*otlp.Span
	for _, span := range s.spans {
		if span.GetName() == name {
			found = append(found, span)
		}
	}
	return found
}

// spanPaths returns the path of each span, such as "root > child", in sorted order. A path begins with "?" if a parent
// is missing.
func spanPaths(spans []*otlp.Span) []string {
	byID := make(map[string]*otlp.Span)
	for _, span := range spans {
		byID[string(span.GetSpanId())] = span
	}
	var all []string
	for _, span := range spans {
		path := span.GetName()
		for len(span.GetParentSpanId()) > 0 {
			parent, ok := byID[string(span.GetParentSpanId())]
			if !ok {
				path = "? > " + path
				break
			}
			path, span = parent.GetName()+" > "+path, parent
		}
		all = append(all, path)
	}
	slices.Sort(all)
	return all
}

// spanAttribute returns one attribute of a span as text.
func spanAttribute(span *otlp.Span, name string) string {
	for _, a := range span.GetAttributes() {
		if a.GetKey() != name {
			continue
		}
		if v := a.GetValue().GetStringValue(); v != "" {
			return v
		}
		return strings.TrimSpace(strings.SplitN(a.GetValue().String(), ":", 2)[1])
	}
	return ""
}

func nameOf(node ring.NodeID) string { return fmt.Sprint("n", uint32(node)) }

// apiConfig has what requests for keys and probes need.
func apiConfig(o *observe.Observer, keys cas.Keys, maxValueSize int64) api.Config {
	return api.Config{
		Keys: o.Keys(keys), MaxValueSize: maxValueSize, Events: o.Requests(), Traceparent: o.AppendTraceparent,
		Hop:          func(context.Context) (string, int) { return "", 0 },
		Now:          func() (time.Time, bool) { return time.Now(), true },
		Writable:     func(int64) error { return nil },
		PurgesBusy:   func() bool { return false },
		TimeLeft:     func(*register.Record) (time.Duration, bool) { return 0, false },
		OnServed:     func(key.Key, *register.Record) {},
		Rules:        func() *rules.Table { return &rules.Table{} },
		CountRequest: func(key.Key, quota.Result, int64, int64) {},
		MembersBelow: func(release.Level) []string { return nil },
		NotReady:     func() string { return "" },
		Problem:      func() string { return "" },
	}
}
