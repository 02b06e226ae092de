package observe_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/api"
	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/feature/cas"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/node/observe"
	"github.com/estorajed/estorajed/internal/replication/replica"
	"github.com/estorajed/estorajed/internal/store"
)

// A fakePart stands in for a component that the Observer wraps. It returns what the test has set, and records its
// arguments.
type fakePart struct {
	record  register.Record
	value   register.Value
	outcome register.Outcome
	body    io.ReadSeekCloser
	err     error
	args    []any
}

func (p *fakePart) Write(ctx context.Context, k key.Key, c register.Change, body io.Reader, size int64) (register.Outcome, error) {
	p.args = append(p.args, k, c, bodyText(body), size)
	return p.outcome, p.err
}

func (p *fakePart) Read(_ context.Context, k key.Key, eventual bool) (register.Record, io.ReadSeekCloser, error) {
	p.args = append(p.args, k, eventual)
	return p.record, p.body, p.err
}

// bodyText returns the contents of body and any read error as a string. It returns nil if body is nil.
func bodyText(body io.Reader) any {
	if body == nil {
		return nil
	}
	b, err := io.ReadAll(body)
	return fmt.Sprint(string(b), err)
}

// A fakeStore is a fakePart that implements replica.Store.
type fakeStore struct{ fakePart }

func (st *fakeStore) Head(_ context.Context, k key.Key) (register.Record, error) {
	st.args = append(st.args, k)
	return st.record, st.err
}

func (st *fakeStore) Read(_ context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
	st.args = append(st.args, k)
	return st.record, st.body, st.err
}

func (st *fakeStore) Stage(_ context.Context, id register.Stamp, body io.Reader, size int64) (register.Value, error) {
	st.args = append(st.args, id, bodyText(body), size)
	return st.value, st.err
}

func (st *fakeStore) Peek(k key.Key, withValue bool) (register.Stamp, bool) {
	st.args = append(st.args, k, withValue)
	return st.record.Ballot, true
}

func (st *fakeStore) Unstage(v register.Value) { st.args = append(st.args, v) }

func (st *fakeStore) Put(_ context.Context, k key.Key, _ uint64, rec register.Record) error {
	st.args = append(st.args, k, rec)
	return st.err
}

func (st *fakeStore) Purge(_ context.Context, k key.Key, ballot register.Stamp) error {
	st.args = append(st.args, k, ballot)
	return st.err
}

func (st *fakeStore) Clear(_ context.Context, k key.Key) error {
	st.args = append(st.args, k)
	return st.err
}

func (st *fakeStore) Ceiling() register.Time { return 42 }

func (st *fakeStore) LowerCeiling(context.Context, register.Time) error { return nil }

func (st *fakeStore) HighestBallot(context.Context) (register.Time, error) { return 0, nil }

func (st *fakeStore) RaiseCeiling(_ context.Context, t register.Time) error {
	st.args = append(st.args, t)
	return st.err
}

func TestObserverChangesNoCallOrResult(t *testing.T) {
	rec := register.Record{Kind: register.Data, Version: register.Stamp{Time: 7, Node: 1}, Value: register.Value{Length: 5, Sum: 3}}
	put := register.Change{Kind: register.Data, Metadata: []register.Field{{Name: "content-type", Value: "text/plain"}}}
	id := register.Stamp{Time: 9, Node: 2}
	for _, endpoint := range []string{"", newSink(t).url} {
		for _, err := range []error{nil, register.ErrFull, &register.DamageError{Where: "here"}, errors.New("other")} {
			t.Run(fmt.Sprintf("%v kept %v", err, endpoint != ""), func(t *testing.T) {
				s := &testNode{log: &logBuffer{}, metrics: observe.NewMetrics(observe.Build{})}
				o := s.newObserver(t, endpoint, 1)
				ctx := o.Requests().Started(t.Context(), httptest.NewRequest("GET", "/k", nil), api.RouteKey)
				fake := fakePart{record: rec, value: rec.Value, outcome: register.Outcome{Version: id, Replaced: true}, err: err}
				for _, call := range []struct {
					name string
					fn   func(k cas.Keys, st replica.Store) []any
				}{
					{"write", func(k cas.Keys, _ replica.Store) []any {
						out, err := k.Write(ctx, "k", put, strings.NewReader("value"), 5)
						return []any{out, err}
					}},
					{"delete", func(k cas.Keys, _ replica.Store) []any {
						out, err := k.Write(ctx, "k", register.Change{Kind: register.Tombstone}, nil, 0)
						return []any{out, err}
					}},
					{"head", func(_ cas.Keys, st replica.Store) []any { rec, err := st.Head(ctx, "k"); return []any{rec, err} }},
					{"stage", func(_ cas.Keys, st replica.Store) []any {
						v, err := st.Stage(ctx, id, strings.NewReader("value"), -1)
						return []any{v, err}
					}},
					{"glance", func(_ cas.Keys, st replica.Store) []any {
						ballot, ok := st.Peek("k", true)
						return []any{ballot, ok}
					}},
					{"unstage", func(_ cas.Keys, st replica.Store) []any { st.Unstage(rec.Value); return nil }},
					{"put", func(_ cas.Keys, st replica.Store) []any { return []any{st.Put(ctx, "k", 1, rec)} }},
					{"purge", func(_ cas.Keys, st replica.Store) []any { return []any{st.Purge(ctx, "k", id)} }},
					{"clear", func(_ cas.Keys, st replica.Store) []any { return []any{st.Clear(ctx, "k")} }},
					{"ceiling", func(_ cas.Keys, st replica.Store) []any { return []any{st.Ceiling(), st.RaiseCeiling(ctx, 43)} }},
				} {
					plainKeys, plainStore := fake, fakeStore{fake}
					wrappedKeys, wrappedStore := fake, fakeStore{fake}
					want := call.fn(&plainKeys, &plainStore)
					got := call.fn(o.Keys(&wrappedKeys), o.Store(&wrappedStore))
					if !reflect.DeepEqual(got, want) {
						t.Errorf("%s: got %v through the observer, want %v as without it", call.name, got, want)
					}
					if !reflect.DeepEqual(wrappedKeys.args, plainKeys.args) || !reflect.DeepEqual(wrappedStore.args, plainStore.args) {
						t.Errorf("%s: the observer passed on the arguments %v %v, want %v %v", call.name, wrappedKeys.args, wrappedStore.args, plainKeys.args, plainStore.args)
					}
				}
			})
		}
	}
}

// A valueBody returns its bytes, and then err if that is set. It counts the calls to Close.
type valueBody struct {
	*bytes.Reader
	err    error
	closed int
}

func (v *valueBody) Read(p []byte) (int, error) {
	n, err := v.Reader.Read(p)
	if err == io.EOF && v.err != nil {
		err = v.err
	}
	return n, err
}

func (v *valueBody) Close() error { v.closed++; return nil }

func TestReadSpansEndWithTheLastByte(t *testing.T) {
	damage := &register.DamageError{Where: "file", What: "block 2"}
	for _, tc := range []struct {
		name   string
		err    error
		result string
	}{{"whole", nil, ""}, {"damaged on the way", damage, "damaged"}} {
		t.Run(tc.name, func(t *testing.T) {
			sink := newSink(t)
			s := &testNode{log: &logBuffer{}, metrics: observe.NewMetrics(observe.Build{}), quick: -1}
			o := s.newObserver(t, sink.url, 1)
			ctx := o.Requests().Started(t.Context(), httptest.NewRequest("GET", "/k", nil), api.RouteKey)
			body := &valueBody{Reader: bytes.NewReader([]byte("a value")), err: tc.err}
			fake := fakePart{record: register.Record{Kind: register.Data}, body: body}
			_, fromPeer, err := o.Peer(&fakePeer{fakeEndpoint{fakePart: fake}}).Get(ctx, "k")
			if err != nil {
				t.Fatal(err)
			}
			_, fromStore, err := o.Store(&fakeStore{fake}).Read(ctx, "k")
			if err != nil {
				t.Fatal(err)
			}
			for _, r := range []io.ReadSeekCloser{fromPeer, fromStore} {
				if _, err := r.Seek(2, io.SeekStart); err != nil {
					t.Fatal(err)
				}
				if n := s.endedSpans(); n != float64(body.closed) {
					t.Errorf("%v spans ended before their bytes were read", n)
				}
				if b, err := io.ReadAll(r); string(b) != "value" || !errors.Is(err, tc.err) {
					t.Errorf("read %q, %v; want \"value\", %v", b, err, tc.err)
				}
				r.Close()
			}
			if body.closed != 2 {
				t.Errorf("closed %d times, want 2", body.closed)
			}
			s.flush(t)
			for _, name := range []string{"peer get", "store read"} {
				if span := sink.spansNamed(name)[0]; spanAttribute(span, "estorajed.result") != tc.result || spanAttribute(span, "estorajed.value.bytes") != "5" {
					t.Errorf("%s has attributes %v, want result %q and 5 bytes", name, span.GetAttributes(), tc.result)
				}
			}
		})
	}
}

func TestErrorsMapToResultLabels(t *testing.T) {
	broken := errors.New("connection reset")
	for _, tc := range []struct {
		name string
		err  error
		want string
	}{
		{"none", nil, "ok"},
		{"condition", fmt.Errorf("write: %w", register.ErrPrecondition), "precondition"},
		{"full", &register.QuorumError{Cause: register.ErrFull}, "full"},
		{"failed", register.ErrFailed, "unavailable"},
		{"stopped", register.ErrStopped, "unavailable"},
		{"overload", register.ErrOverload, "overload"},
		{"quorum", &register.QuorumError{}, "unavailable"},
		{"unknown outcome takes precedence", &register.UnknownError{Cause: register.ErrFull}, "unknown"},
		{"damage", &register.DamageError{}, "damaged"},
		{"client gone", fmt.Errorf("wait: %w", context.Canceled), "client"},
		{"too late", context.DeadlineExceeded, "unavailable"},
		{"body", fmt.Errorf("read the body: %w", broken), "client"},
		{"other", errors.New("no such file"), "error"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			m := observe.NewMetrics(observe.Build{})
			o := newQuietObserver(t, m)
			var body io.Reader = strings.NewReader("value")
			if errors.Is(tc.err, broken) {
				body = &valueBody{Reader: bytes.NewReader(nil), err: broken}
			}
			o.Keys(&fakePart{err: tc.err}).Write(t.Context(), "k", register.Change{Kind: register.Data}, body, 5)
			if got := metricValue(t, m, "coordinator_ops_total", "op", "put", "result", tc.want); got != 1 {
				t.Errorf("%v is not counted as %s", tc.err, tc.want)
			}
		})
	}
}

func TestObservingUnsampledWorkRarelyAllocates(t *testing.T) {
	m := observe.NewMetrics(observe.Build{})
	o := newQuietObserver(t, m)
	rec := register.Record{Kind: register.Data}
	st := o.Store(&noopStore{record: rec})
	k := o.Keys(&noopKeys{record: rec})
	requests, r := o.Requests(), httptest.NewRequest("PUT", "/k", nil)
	events, members := o.StoreEvents(), []context.Context{t.Context()}
	ctx := requests.Started(t.Context(), r, api.RouteKey)
	body := strings.NewReader("")
	for _, tc := range []struct {
		name      string
		maxAllocs float64
		fn        func()
	}{
		{"head", 0, func() { st.Head(ctx, "k") }},
		{"read", 0, func() { st.Read(ctx, "k") }},
		{"stage", 0, func() { st.Stage(ctx, register.Stamp{}, body, 0) }},
		{"put", 0, func() { st.Put(ctx, "k", 1, rec) }},
		{"get", 0, func() { k.Read(ctx, "k", false) }},
		{"delete", 0, func() { k.Write(ctx, "k", register.Change{Kind: register.Tombstone}, nil, 0) }},
		{"write", 1, func() { k.Write(ctx, "k", register.Change{Kind: register.Data}, body, 0) }}, // the uploadReader
		{"request", 1, func() { // the requestContext
			ctx := requests.Started(context.Background(), r, api.RouteKey)
			requests.Finished(ctx, api.Summary{Route: api.RouteKey, Method: "PUT", Status: 201})
		}},
		{"sync", 0, func() {
			events.Durable(ctx, 1, time.Millisecond)
			events.Synced(store.Synced{Entries: 1, Sync: time.Millisecond, Members: members})
		}},
	} {
		tc.fn() // warm-up; only later calls are measured
		if n := testing.AllocsPerRun(200, tc.fn); n > tc.maxAllocs {
			t.Errorf("%s: %v allocations, %v allowed", tc.name, n, tc.maxAllocs)
		}
	}
}

// noopStore and noopKeys are fakes that allocate nothing themselves.
type noopStore struct{ record register.Record }

func (*noopStore) Peek(key.Key, bool) (register.Stamp, bool) { return register.Stamp{}, true }

func (s *noopStore) Head(context.Context, key.Key) (register.Record, error) { return s.record, nil }
func (s *noopStore) Read(context.Context, key.Key) (register.Record, io.ReadSeekCloser, error) {
	return s.record, nil, nil
}

func (s *noopStore) Stage(context.Context, register.Stamp, io.Reader, int64) (register.Value, error) {
	return register.Value{}, nil
}
func (s *noopStore) Unstage(register.Value)                                      {}
func (s *noopStore) Put(context.Context, key.Key, uint64, register.Record) error { return nil }
func (s *noopStore) Purge(context.Context, key.Key, register.Stamp) error        { return nil }
func (s *noopStore) Clear(context.Context, key.Key) error                        { return nil }
func (s *noopStore) Ceiling() register.Time                                      { return 0 }
func (*noopStore) LowerCeiling(context.Context, register.Time) error             { return nil }
func (*noopStore) HighestBallot(context.Context) (register.Time, error)          { return 0, nil }
func (s *noopStore) RaiseCeiling(context.Context, register.Time) error           { return nil }

type noopKeys struct{ record register.Record }

func (s *noopKeys) Write(context.Context, key.Key, register.Change, io.Reader, int64) (register.Outcome, error) {
	return register.Outcome{Replaced: true}, nil
}

func (s *noopKeys) Read(context.Context, key.Key, bool) (register.Record, io.ReadSeekCloser, error) {
	return s.record, nil, nil
}

// emptyKeys is an cas.Keys that finds no key and rejects every write.
type emptyKeys struct{}

func (emptyKeys) Write(_ context.Context, _ key.Key, _ register.Change, body io.Reader, _ int64) (register.Outcome, error) {
	return register.Outcome{}, register.ErrOverload
}

func (emptyKeys) Read(context.Context, key.Key, bool) (register.Record, io.ReadSeekCloser, error) {
	return register.Record{}, nil, nil
}

// newQuietObserver returns an observer that samples no traces and logs nothing.
func newQuietObserver(t testing.TB, m *observe.Metrics) *observe.Observer {
	t.Helper()
	tracer, err := telemetry.NewTracer(t.Context(), telemetry.TraceConfig{Getenv: func(string) string { return "" }}, m.Metrics, nullLogger())
	if err != nil {
		t.Fatal(err)
	}
	return observe.New(observe.Config{Metrics: m, Tracer: tracer, Logger: nullLogger(), NameOf: nameOf, Hash: func(k key.Key) uint64 { return hashOf(string(k)) }})
}

// newLoggingObserver returns an observer that samples no traces, but has a log.
func newLoggingObserver(t *testing.T, m *observe.Metrics, log io.Writer, level string) *observe.Observer {
	t.Helper()
	getenv := func(string) string { return "" }
	logger, err := telemetry.NewLogger(telemetry.LogConfig{Level: level, Format: "json", Output: log, Getenv: getenv}, m.Metrics)
	if err != nil {
		t.Fatal(err)
	}
	tracer, err := telemetry.NewTracer(t.Context(), telemetry.TraceConfig{Getenv: getenv}, m.Metrics, logger)
	if err != nil {
		t.Fatal(err)
	}
	return observe.New(observe.Config{Metrics: m, Tracer: tracer, Logger: logger, NameOf: nameOf, Hash: func(k key.Key) uint64 { return hashOf(string(k)) }})
}
