package api

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/base/release"
	"github.com/estorajed/estorajed/internal/feature/cas"
	"github.com/estorajed/estorajed/internal/feature/chain"
	"github.com/estorajed/estorajed/internal/feature/quota"
	"github.com/estorajed/estorajed/internal/feature/tfstate"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/retention"
	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// memKeys implements Keys with a map, without replication. The func fields are optional hooks that Read and Write call.
type memKeys struct {
	beforeWrite func(ctx context.Context) error
	afterBody   func() error
	beforeRead  func(ctx context.Context) error
	wrap        func(io.ReadSeeker) io.ReadSeeker

	mu            sync.Mutex
	clock         register.Time
	values        map[key.Key]entry
	eventualReads []bool // for each Read, whether it asked for eventual consistency
}

type entry struct {
	record register.Record
	bytes  []byte
}

func (m *memKeys) Write(ctx context.Context, k key.Key, c register.Change, body io.Reader, size int64) (register.Outcome, error) {
	if m.beforeWrite != nil {
		if err := m.beforeWrite(ctx); err != nil {
			return register.Outcome{}, err
		}
	}
	var value []byte
	if body != nil {
		var err error
		if value, err = io.ReadAll(body); err != nil {
			return register.Outcome{}, fmt.Errorf("stage: %w", err)
		}
		if size >= 0 && int64(len(value)) != size {
			panic(fmt.Sprintf("the body has %d bytes, but its declared size is %d", len(value), size))
		}
	}
	if m.afterBody != nil {
		if err := m.afterBody(); err != nil {
			return register.Outcome{}, err
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	old := m.values[k]
	if !c.Condition.Holds(&old.record) {
		return register.Outcome{}, fmt.Errorf("write: %w", register.ErrPrecondition)
	}
	if c.Lifetime.TTL != 0 {
		c.Metadata = c.Lifetime.Begin(c.Metadata, ttlEpoch)
	}
	m.clock++
	version := register.Stamp{Time: m.clock, Node: 1}
	if m.values == nil {
		m.values = map[key.Key]entry{}
	}
	m.values[k] = entry{
		register.Record{Version: version, Kind: c.Kind, Metadata: c.Metadata, Value: register.Value{Length: int64(len(value))}},
		value,
	}
	return register.Outcome{Version: version, Replaced: old.record.Present()}, nil
}

func (m *memKeys) Read(ctx context.Context, k key.Key, eventual bool) (register.Record, io.ReadSeekCloser, error) {
	if m.beforeRead != nil {
		if err := m.beforeRead(ctx); err != nil {
			return register.Record{}, nil, err
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.eventualReads = append(m.eventualReads, eventual)
	e := m.values[k]
	if !e.record.Present() {
		return e.record, nil, nil
	}
	var value io.ReadSeeker = bytes.NewReader(e.bytes)
	if m.wrap != nil {
		value = m.wrap(value)
	}
	return e.record, nopCloser{value}, nil
}

type nopCloser struct{ io.ReadSeeker }

func (nopCloser) Close() error { return nil }

func (m *memKeys) get(k key.Key) (string, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	e := m.values[k]
	return string(e.bytes), e.record.Present()
}

const (
	testTraceID     = "4bf92f3577b34da6a3ce929d0e0e4736"
	testTraceparent = "00-" + testTraceID + "-00f067aa0ba902b7-01"
)

// eventRecorder records the server's calls to the Events callbacks.
type eventRecorder struct {
	mu       sync.Mutex
	started  []string
	finished []Summary
	rejected []string
	failed   []error
	panicked []any
}

func (rec *eventRecorder) events() Events {
	locked := func(f func()) {
		rec.mu.Lock()
		defer rec.mu.Unlock()
		f()
	}
	return Events{
		Started: func(ctx context.Context, r *http.Request, route string) context.Context {
			locked(func() { rec.started = append(rec.started, route) })
			return context.WithValue(ctx, testTraceKey{}, testTraceparent)
		},
		Finished: func(_ context.Context, s Summary) {
			locked(func() { rec.finished = append(rec.finished, s) })
		},
		Rejected: func(_ context.Context, reason string) { locked(func() { rec.rejected = append(rec.rejected, reason) }) },
		Failed:   func(_ context.Context, err error) { locked(func() { rec.failed = append(rec.failed, err) }) },
		Panicked: func(_ context.Context, cause any, _ []byte) {
			locked(func() { rec.panicked = append(rec.panicked, cause) })
		},
	}
}

type testTraceKey struct{}

// waitFinished waits for the n-th request to finish, and returns its summary.
func (rec *eventRecorder) waitFinished(t *testing.T, n int) Summary {
	t.Helper()
	var finished []Summary
	poll.Until(t, 5*time.Second, func() error {
		rec.mu.Lock()
		defer rec.mu.Unlock()
		if finished = rec.finished; len(finished) < n {
			return fmt.Errorf("%d requests finished, want %d: %+v", len(finished), n, finished)
		}
		return nil
	})
	return finished[n-1]
}

func testConfig(keys cas.Keys, rec *eventRecorder) Config {
	c := Config{Keys: tfstate.Fence{Keys: chain.WhileConnected{Keys: keys}}, MaxValueSize: 64 << 20, Rules: fixedRules(rules.Table{})}
	c.Now = func() (time.Time, bool) { return time.Now(), true }
	c.KeptSince = new(retention.History).Since
	c.Writable = func(int64) error { return nil }
	c.PurgesBusy = func() bool { return false }
	c.TimeLeft = func(*register.Record) (time.Duration, bool) { return 0, false }
	c.OnServed = func(key.Key, *register.Record) {}
	c.CountRequest = func(key.Key, quota.Result, int64, int64) {}
	c.MembersBelow = func(release.Level) []string { return nil }
	c.Hop = func(context.Context) (string, int) { return "", 0 }
	c.NotReady = func() string { return "" }
	c.Problem = c.NotReady
	c.Copies = func(context.Context, key.Key) []apitypes.Copy { return nil }
	c.Metrics = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "up 1\n") })
	c.Nodes = func() []apitypes.Node { return nil }
	c.Members = c.Nodes
	c.Locate = func(key.Key) (apitypes.Placement, error) { return apitypes.Placement{}, nil }
	c.List, c.Watcher = listPages(), stoppedWatcher{}
	c.Overview = func(func(string) bool) *apitypes.Overview { return &apitypes.Overview{} }
	c.RecentRequests = func(bool) apitypes.RecentRequests { return apitypes.RecentRequests{} }
	c.Commands = http.NotFoundHandler()
	c.Status = func(func(string) bool) any { return 1 }
	c.Remove = func(context.Context, string) (string, error) { return "it begins", nil }
	if rec != nil {
		c.Events = rec.events()
		c.Traceparent = func(ctx context.Context, b []byte) []byte {
			traceparent, _ := ctx.Value(testTraceKey{}).(string)
			return append(b, traceparent...)
		}
	}
	return c
}

func fixedRules(t rules.Table) func() *rules.Table {
	return func() *rules.Table { return &t }
}

// startServer serves c on a loopback port until the test ends, and returns the address.
func startServer(t testing.TB, c Config) string {
	t.Helper()
	s, err := New(c)
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	serve(t, s, l)
	return l.Addr().String()
}

func serve(t testing.TB, s *Server, l net.Listener) {
	ctx, cancel := context.WithCancel(context.Background())
	served := make(chan error, 1)
	go func() { served <- s.Serve(ctx, l) }()
	t.Cleanup(func() {
		cancel()
		if err := <-served; err != nil {
			t.Errorf("Serve: %v", err)
		}
	})
}

// doRequest sends one request over its own connection, with the path exactly as given, and reads the whole response.
func doRequest(t testing.TB, addr, method, path string, header http.Header, body string) response {
	t.Helper()
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s HTTP/1.1\r\nHost: x\r\nConnection: close\r\n", method, path)
	if body != "" || method == http.MethodPut || method == http.MethodPost {
		fmt.Fprintf(&b, "Content-Length: %d\r\n", len(body))
	}
	_ = header.Write(&b)
	return sendRaw(t, addr, method, b.String()+"\r\n"+body)
}

type response struct {
	*http.Response
	body string
}

// sendRaw sends text unchanged, and reads one response. The method is needed only to parse the response.
func sendRaw(t testing.TB, addr, method, text string) response {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(10 * time.Second))
	if _, err := io.WriteString(c, text); err != nil {
		t.Fatal(err)
	}
	return readResponse(t, bufio.NewReader(c), method)
}

func readResponse(t testing.TB, r *bufio.Reader, method string) response {
	t.Helper()
	resp, err := http.ReadResponse(r, &http.Request{Method: method})
	if err != nil {
		t.Fatalf("read the response: %v", err)
	}
	body, err := io.ReadAll(resp.Body)
	if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Fatalf("read the response's body: %v", err)
	}
	return response{resp, string(body)}
}

// callHandler passes one request to the handler without a network.
func callHandler(h http.Handler, method, path string, header http.Header, body io.Reader) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, path, body)
	maps.Copy(r.Header, header)
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	for name, lines := range maps.Clone(w.Header()) {
		// Canonicalize the name, as a real client does, so that Header.Get finds it.
		w.Header()[http.CanonicalHeaderKey(name)] = lines
	}
	return w
}

func newTestServer(t testing.TB, c Config) *Server {
	t.Helper()
	s, err := New(c)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func headers(pairs ...string) http.Header {
	h := http.Header{}
	for i := 0; i < len(pairs); i += 2 {
		h.Add(pairs[i], pairs[i+1])
	}
	return h
}
