package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/api/httpconn"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/register"
)

func TestOutcomesMapToStatusCodes(t *testing.T) {
	detailed := &register.QuorumError{Partition: 311, Answered: 1, Replicas: 3, Detail: "n2 down for 40s, n3 not reached", RetryAfter: 2 * time.Second, Cause: register.ErrUnreachable}
	quorum := &register.QuorumError{Partition: 311, Answered: 1, Replicas: 3, RetryAfter: 1500 * time.Millisecond}
	damage := &register.DamageError{Where: "/secret/place", What: "bad block"}
	for _, tc := range []struct {
		name       string
		err        error
		status     int
		retryAfter int // seconds in Retry-After
		code       errcode.Code
		report     bool
		wantText   string
	}{
		{"condition", register.ErrPrecondition, 412, 0, errcode.PreconditionFailed, false, "nothing was changed"},
		{"full", register.ErrFull, 507, 0, errcode.DiskFull, false, "nothing was written"},
		{"failed", register.ErrFailed, 503, 0, errcode.DiskFailed, false, "another node"},
		{"state unknown", errors.Join(register.ErrStateUnknown, register.ErrFailed), 503, 0, errcode.DiskFailed, false, "after the node restarts"},
		{"overload", register.ErrOverload, 429, 1, errcode.Overloaded, false, "try again in 1s"},
		{"stopped", register.ErrStopped, 503, 1, errcode.ShuttingDown, false, "shutting down"},
		{"not ready", &register.NotReadyError{Why: "waiting for n2"}, 503, 1, errcode.NotReady, false, "waiting for n2; nothing was begun; try again in 1s"},
		{"quorum", quorum, 503, 2, errcode.NoQuorum, true, "1 of 3 replicas answered; nothing was written; try again in 2s"},
		{"no quorum, default retry delay", &register.QuorumError{}, 503, 2, errcode.NoQuorum, true, "try again in 2s"},
		{
			"no quorum, with the missing replicas named", detailed, 503, 2, errcode.NoQuorum, true,
			"no quorum for partition 311: 1 of 3 replicas answered (n2 down for 40s, n3 not reached); nothing was written; try again in 2s",
		},
		{"no quorum because of a full disk", &register.QuorumError{Cause: register.ErrFull}, 507, 0, errcode.DiskFull, false, "full"},
		{"no quorum because of damage", &register.QuorumError{Replicas: 3, Cause: damage}, 503, 2, errcode.NoQuorum, true, "0 of 3 replicas answered; nothing was written: bad block"},
		{"only damage prevents a quorum", &register.QuorumError{Replicas: 3, Answered: 1, Damaged: 2}, 503, 2, errcode.Damaged, true, "1 of 3"},
		{"unknown", &register.UnknownError{Cause: errors.New("1 of 2 acks")}, 504, 0, errcode.OutcomeUnknown, true, "outcome unknown: 1 of 2 acks; the write may still land, even after a read: repeat it with the same If-Match"},
		{"outcome unknown because the client left", &register.UnknownError{Cause: context.Canceled}, 504, 0, errcode.OutcomeUnknown, true, "unknown"},
		{"outcome unknown because of a full disk", &register.UnknownError{Cause: register.ErrFull}, 504, 0, errcode.OutcomeUnknown, true, "unknown"},
		{"damage", damage, 503, 0, errcode.Damaged, true, "bad block"},
		{"client gone", context.Canceled, StatusClientGone, 0, "", false, ""},
		{"response not read", &clientGoneError{io.ErrShortWrite}, StatusClientGone, 0, "", false, ""},
		{"deadline", context.DeadlineExceeded, 504, 0, errcode.OutcomeUnknown, true, "outcome is unknown"},
		{"no replica sends the value", errors.Join(register.ErrInterrupted, io.ErrUnexpectedEOF), 503, 1, errcode.Unavailable, true, "try another node"},
		{"only a damaged replica sends the value", errors.Join(register.ErrInterrupted, damage), 503, 0, errcode.Damaged, true, "bad block"},
		{"anything else", errors.New("secret"), 500, 0, errcode.Internal, true, "log has the cause"},
		{"a disk's error", &os.PathError{Op: "read", Path: "secret", Err: os.ErrInvalid}, 500, 0, errcode.Internal, true, "log has the cause"},
		{"body too long", &bodyError{&http.MaxBytesError{Limit: 7}}, 413, 0, errcode.TooLarge, false, "longer than 7 bytes"},
		{"body too slow", &bodyError{&httpconn.StallError{IdleFor: time.Minute}}, 408, 0, errcode.ClientStalled, true, "no data was transferred for 1m0s (-stall-timeout); nothing was stored"},
		{"response not read for too long", &clientGoneError{&httpconn.StallError{TooManyStalled: true}}, 408, 0, errcode.ClientStalled, true, "too many other clients"},
		{"body cut short", &bodyError{io.ErrUnexpectedEOF}, 400, 0, errcode.BadValue, false, "prematurely; nothing was stored"},
		{"body reset", &bodyError{&net.OpError{Op: "read", Err: os.ErrClosed}}, StatusClientGone, 0, "", false, ""},
		{"body garbled", &bodyError{errors.New("bad chunk")}, 400, 0, errcode.BadValue, false, "bad chunk; nothing was stored"},
		{"explicit refusal", refuse(errcode.Conflict, "teapot"), 409, 0, errcode.Conflict, false, "teapot"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			a := responseFor(fmt.Errorf("write %q: %w", "k", tc.err))
			if a.status() != tc.status || a.code != tc.code || a.report != tc.report || ceilSeconds(a.retryAfter) != tc.retryAfter {
				t.Errorf("responseFor(%v) = %+v", tc.err, a)
			}
			if !strings.Contains(a.text, tc.wantText) || strings.Contains(a.text, "secret") {
				t.Errorf("responseFor(%v) says %q, want it to contain %q and not the word 'secret'", tc.err, a.text, tc.wantText)
			}
		})
	}
}

func TestErrorsAreSentToClientAndReported(t *testing.T) {
	for _, tc := range []struct {
		err    error
		status int
		failed int
	}{
		{errors.New("disk on fire"), 500, 1},
		{register.ErrFull, 507, 0},
		{&register.QuorumError{Replicas: 3}, 503, 1},
	} {
		events := new(eventRecorder)
		keys := &memKeys{beforeWrite: func(context.Context) error { return tc.err }}
		addr := startServer(t, testConfig(keys, events))
		r := doRequest(t, addr, "PUT", "/k", nil, "v")
		if r.StatusCode != tc.status {
			t.Errorf("%v = %d, want %d", tc.err, r.StatusCode, tc.status)
		}
		expectErrorBody(t, r, "")
		if s := events.waitFinished(t, 1); s.Status != tc.status || len(events.failed) != tc.failed {
			t.Errorf("%v: request summary %+v, failures %v; want status %d and %d failures", tc.err, s, events.failed, tc.status, tc.failed)
		}
	}
}

func TestPanicIs500AndCounted(t *testing.T) {
	events := new(eventRecorder)
	c := testConfig(&memKeys{beforeWrite: func(context.Context) error { panic("bug") }}, events)
	addr := startServer(t, c)
	r := doRequest(t, addr, "PUT", "/k", nil, "v")
	if r.StatusCode != 500 {
		t.Errorf("PUT = %d, want 500", r.StatusCode)
	}
	expectErrorBody(t, r, "internal error")
	if s := events.waitFinished(t, 1); s.Status != 500 || len(events.panicked) != 1 || events.panicked[0] != "bug" {
		t.Errorf("request summary %+v, panics %v; want status 500 and one panic", s, events.panicked)
	}
}

func TestPanicDuringResponseClosesConnection(t *testing.T) {
	events, keys := new(eventRecorder), &memKeys{}
	keys.wrap = func(r io.ReadSeeker) io.ReadSeeker { return &panickingReader{r, 2} }
	addr := startServer(t, testConfig(keys, events))
	doRequest(t, addr, "PUT", "/k", nil, strings.Repeat("x", 4*chunkBytes))
	r := doRequest(t, addr, "GET", "/k", nil, "")
	if r.StatusCode != 200 || len(r.body) >= 4*chunkBytes {
		t.Errorf("GET = %d with %d bytes, want 200 with a truncated body", r.StatusCode, len(r.body))
	}
	if s := events.waitFinished(t, 2); s.Status != 500 || len(events.panicked) != 1 {
		t.Errorf("request summary %+v, panics %v; want status 500 and one panic", s, events.panicked)
	}
}

// panickingReader is a reader that panics after a given number of reads.
type panickingReader struct {
	io.ReadSeeker
	remaining int
}

func (p *panickingReader) Read(b []byte) (int, error) {
	if p.remaining--; p.remaining < 0 {
		panic("bug")
	}
	return p.ReadSeeker.Read(b)
}

func TestRequestEventsDescribeTheRequest(t *testing.T) {
	events := new(eventRecorder)
	addr := startServer(t, testConfig(&memKeys{}, events))
	doRequest(t, addr, "PUT", "/k", nil, "12345")
	doRequest(t, addr, "GET", "/k", nil, "")
	doRequest(t, addr, "BREW", "/k", nil, "")
	doRequest(t, addr, "GET", "/_health", nil, "")
	doRequest(t, addr, "GET", "/_other", nil, "")
	want := []Summary{
		{Route: RouteKey, Method: "PUT", Status: 201, BytesIn: 5, Key: "k"},
		{Route: RouteKey, Method: "GET", Status: 200, BytesOut: 5, Key: "k"},
		{Route: RouteKey, Method: MethodOther, Status: 405, Key: "k"},
		{Route: RouteHealth, Method: "GET", Status: 200},
		{Route: RouteReserved, Method: "GET", Status: 404},
	}
	for i, w := range want {
		got := events.waitFinished(t, i+1)
		if got.Elapsed <= 0 || got.Elapsed > 5*time.Second {
			t.Errorf("%s %s took %v", got.Method, got.Route, got.Elapsed)
		}
		got.Elapsed, got.Waited = 0, 0
		if w.BytesOut == 0 {
			got.BytesOut = 0
		}
		if got != w {
			t.Errorf("request %d has summary %+v, want %+v", i+1, got, w)
		}
		if events.started[i] != w.Route || !slices.Contains(Routes(), w.Route) {
			t.Errorf("request %d started on route %s", i+1, events.started[i])
		}
	}
}

// Released dashboards and alerts count rejections by these reasons.
func TestCodesCountUnderTheirReasons(t *testing.T) {
	got := map[string]string{}
	for _, row := range errcode.Table {
		got[rejections[row.Code]] = strings.TrimSpace(got[rejections[row.Code]] + " " + string(row.Code))
	}
	want := map[string]string{
		"":            "not_found precondition_failed bad_range locked internal no_quorum damaged keys_lost unavailable outcome_unknown",
		"bad_request": "bad_value bad_request unsupported local_only depth_required conflict command_failed lock_lost length_required upgrade_required",
		"bad_key":     "bad_key no_endpoint", "malformed": "tls_required", "method": "method_not_allowed", "too_large": "too_large",
		"slow": "client_stalled", "overload": "overloaded", "full": "disk_full", "failed": "disk_failed", "quota": "quota_exceeded",
		"draining": "shutting_down", "not_ready": "not_ready", "unauthorized": "unauthorized", "forbidden": "token_denied forbidden",
	}
	if !maps.Equal(got, want) {
		t.Errorf("the codes of each reason:\n got %q\nwant %q", got, want)
	}
}
