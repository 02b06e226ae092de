package telemetry

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
)

const testTraceparent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00"

func TestTraceparentIsParsedByTheStandard(t *testing.T) {
	for _, tc := range []struct {
		name, header string
		want         string // the header after parsing and formatting; "" if the header is ignored
	}{
		{"unsampled", testTraceparent, testTraceparent},
		{"sampled", strings.TrimSuffix(testTraceparent, "00") + "01", strings.TrimSuffix(testTraceparent, "00") + "01"},
		{"other flags are kept", strings.TrimSuffix(testTraceparent, "00") + "03", strings.TrimSuffix(testTraceparent, "00") + "03"},
		{"a later version may be longer", "cc" + testTraceparent[2:] + "-what-else", testTraceparent},
		{"a later version may have the same length", "cc" + testTraceparent[2:], testTraceparent},
		{"a later version needs a dash", "cc" + testTraceparent[2:] + ".x", ""},
		{"version 00 is never longer", testTraceparent + "-x", ""},
		{"version ff is invalid", "ff" + testTraceparent[2:], ""},
		{"none", "", ""},
		{"cut short", testTraceparent[:54], ""},
		{"upper case", strings.ToUpper(testTraceparent), ""},
		{"zero trace", "00-00000000000000000000000000000000-00f067aa0ba902b7-01", ""},
		{"zero span", "00-4bf92f3577b34da6a3ce929d0e0e4736-0000000000000000-01", ""},
		{"no dashes", strings.ReplaceAll(testTraceparent, "-", "0"), ""},
		{"no digits", strings.ReplaceAll(testTraceparent, "f", "g"), ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			got := ""
			if tr, ok := parseTraceparent(tc.header); ok {
				got = tr.Traceparent()
			}
			if got != tc.want {
				t.Errorf("%q was read as %q, want %q", tc.header, got, tc.want)
			}
		})
	}
}

func FuzzTraceparentNeverPanics(f *testing.F) {
	f.Add(testTraceparent)
	f.Add("cc" + testTraceparent[2:] + "-x")
	f.Fuzz(func(t *testing.T, header string) {
		tr, ok := parseTraceparent(header)
		if !ok {
			return
		}
		if reparsed, ok := parseTraceparent(tr.Traceparent()); !ok || reparsed != tr {
			t.Errorf("%q changed to %v after formatting and parsing again", header, reparsed)
		}
	})
}

func TestEveryRequestHasATrace(t *testing.T) {
	tracer := newTracerWithoutExport(t)
	for _, tc := range []struct{ name, header string }{{"no header", ""}, {"valid header", testTraceparent}, {"malformed header", "00-nonsense"}} {
		t.Run(tc.name, func(t *testing.T) {
			got := TraceOf(tracer.Begin(t.Context(), new(Context), tc.header, "a=b"))
			if got.IsZero() || !got.Span.IsValid() || len(got.Traceparent()) != traceparentLength {
				t.Fatalf("the trace is %+v, want valid ids", got)
			}
			if valid := tc.header == testTraceparent; valid && got.Traceparent() != testTraceparent {
				t.Errorf("got %q, want %q", got.Traceparent(), testTraceparent)
			}
			if got.Sampled {
				t.Error("the trace is marked as sampled; want it unsampled")
			}
		})
	}
}

func TestSampledFlagOfCallerIsKept(t *testing.T) {
	sampled := strings.TrimSuffix(testTraceparent, "00") + "01"
	if got := TraceOf(newTracerWithoutExport(t).Begin(t.Context(), new(Context), sampled, "")); got.Traceparent() != sampled {
		t.Errorf("traceparent %q became %q; want it unchanged", sampled, got.Traceparent())
	}
}

// A node passes the tracestate on to other nodes, even if it exports no spans itself.
func TestTracestateIsKeptForOtherNodes(t *testing.T) {
	sampled := strings.TrimSuffix(testTraceparent, "00") + "01"
	for _, tracer := range []*Tracer{newTracerWithoutExport(t), newNeverSamplingTracer(t)} {
		for _, tc := range []struct{ traceparent, tracestate, want string }{
			{sampled, "a=1, b=2", "a=1,b=2"},
			{sampled, "no list", ""},
			{testTraceparent, "a=1", ""},
			{"", "a=1", ""},
		} {
			ctx, span := tracer.Start(tracer.Begin(t.Context(), new(Context), tc.traceparent, tc.tracestate), "put")
			span.End()
			if got := TracestateOf(ctx); got != tc.want {
				t.Errorf("tracestate %q with traceparent %q became %q, want %q", tc.tracestate, tc.traceparent, got, tc.want)
			}
		}
	}
}

func TestGeneratedTracesAreUnique(t *testing.T) {
	tracer, seen := newTracerWithoutExport(t), make(map[Trace]bool)
	for range 1000 {
		tr := TraceOf(tracer.Begin(t.Context(), new(Context), "", ""))
		if seen[tr] {
			t.Fatalf("%v was generated twice", tr)
		}
		seen[tr] = true
	}
}

func TestContextWithoutRequestHasNoTrace(t *testing.T) {
	if tr := TraceOf(t.Context()); !tr.IsZero() || tr.Fields() != nil {
		t.Errorf("got trace %v with fields %v, want the zero Trace and no fields", tr, tr.Fields())
	}
}

func TestTracedContextCanBeCancelled(t *testing.T) {
	ctx, cancel := context.WithTimeout(withTrace(t.Context(), randomTrace()), time.Hour)
	if cancel(); ctx.Err() == nil || TraceOf(ctx).IsZero() {
		t.Errorf("err %v, trace %v; want a canceled context that still has its trace", ctx.Err(), TraceOf(ctx))
	}
	outer, cancel := context.WithCancel(t.Context())
	ctx, stop := context.WithCancel(withTrace(outer, randomTrace()))
	defer stop()
	cancel()
	select {
	case <-ctx.Done():
	case <-time.After(5 * time.Second):
		t.Error("canceling the outer context did not cancel the inner one")
	}
}

func TestUnsampledTraceCostsOneAllocation(t *testing.T) {
	for _, tc := range []struct {
		name   string
		tracer *Tracer
	}{{"no endpoint", newTracerWithoutExport(t)}, {"none sampled", newNeverSamplingTracer(t)}} {
		for _, header := range []string{"", testTraceparent} {
			t.Run(tc.name+" "+header, func(t *testing.T) {
				base := t.Context()
				if n := testing.AllocsPerRun(1000, func() {
					ctx := tc.tracer.Begin(base, new(Context), header, "")
					ctx, span := tc.tracer.Start(ctx, "store put")
					if span.Recording() || TraceOf(ctx).Sampled {
						t.Error("a span is recorded; want none for an unsampled trace")
					}
					span.End()
				}); n > 1 {
					t.Errorf("%v allocations, 1 is allowed", n)
				}
			})
		}
	}
}

func TestSamplerFollowsTheEnvironment(t *testing.T) {
	const all, none = "all", "none"
	for _, tc := range []struct {
		sampler, arg        string
		fraction            float64
		root, kept, notKept string // how many are sampled if the caller sent no trace, a sampled one, or an unsampled one
		warned              string // the variable that the warning names
	}{
		{"", "", 1, all, all, none, ""},
		{"", "", 0, none, all, none, ""},
		{"always_on", "", 0, all, all, all, ""},
		{"always_off", "", 1, none, none, none, ""},
		{"parentbased_always_on", "", 0, all, all, none, ""},
		{"parentbased_always_off", "", 1, none, all, none, ""},
		{"traceidratio", "0", 1, none, none, none, ""},
		{"traceidratio", "", 0, all, all, all, ""},
		{" ParentBased_TraceIDRatio ", " 1 ", 0, all, all, none, ""},
		{"parentbased_traceidratio", "0", 1, none, all, none, ""},
		{"traceidratio", "1.5", 0, all, all, all, "OTEL_TRACES_SAMPLER_ARG"}, // an invalid ratio defaults to 1
		{"traceidratio", "NaN", 0, all, all, all, "OTEL_TRACES_SAMPLER_ARG"},
		{"parentbased_traceidratio", "some", 0, all, all, none, "OTEL_TRACES_SAMPLER_ARG"},
		{"jaeger_remote", "", 1, all, all, none, "OTEL_TRACES_SAMPLER"},
		{"dice", "", 0, none, all, none, "OTEL_TRACES_SAMPLER"},
	} {
		t.Run(tc.sampler+" "+tc.arg, func(t *testing.T) {
			warned := ""
			s := newSampler(tc.fraction, env{"OTEL_TRACES_SAMPLER": tc.sampler, "OTEL_TRACES_SAMPLER_ARG": tc.arg}.get, func(setting, _, _ string) { warned += setting })
			if warned != tc.warned {
				t.Errorf("warned of %q, want %q", warned, tc.warned)
			}
			for name, got := range map[string]bool{
				"new trace: " + tc.root:                s.shouldSample(randomTrace(), false),
				"caller sampled: " + tc.kept:           s.shouldSample(Trace{ID: randomTraceID(), Sampled: true}, true),
				"caller did not sample: " + tc.notKept: s.shouldSample(randomTrace(), true),
			} {
				if got != strings.HasSuffix(name, all) {
					t.Errorf("%s: shouldSample = %v, want %v", name, got, !got)
				}
			}
		})
	}
}

func TestSamplerKeepsItsShareOfTraces(t *testing.T) {
	s := newSampler(0.25, env{}.get, nil)
	kept := 0
	for range 20000 {
		if s.shouldSample(randomTrace(), false) {
			kept++
		}
	}
	if kept < 4500 || kept > 5500 { // the margin exceeds five standard deviations (306)
		t.Errorf("%d of 20000 traces were sampled, want about 5000", kept)
	}
}

// env is an environment for tests.
type env map[string]string

func (e env) get(name string) string { return e[name] }

func newTracerWithoutExport(t *testing.T) *Tracer {
	t.Helper()
	tracer, err := NewTracer(t.Context(), TraceConfig{Sample: 1, Getenv: env{}.get}, NewMetrics(nil), hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	return tracer
}

// newNeverSamplingTracer returns a tracer that has an exporter, but a sampling fraction of 0.
func newNeverSamplingTracer(t *testing.T) *Tracer {
	t.Helper()
	tracer := newTracerWithoutExport(t)
	tracer.sampler.Store(new(mustSampler(t, 0)))
	if err := tracer.startExport(t.Context(), nullClient{}, TraceConfig{}, batchSettingsFromEnv(env{}.get, nil), NewMetrics(nil), hclog.NewNullLogger()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tracer.Shutdown(context.Background()) })
	return tracer
}

func mustSampler(t *testing.T, fraction float64) sampler {
	t.Helper()
	return newSampler(fraction, env{}.get, nil)
}
