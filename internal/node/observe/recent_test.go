package observe_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/api"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/node/observe"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

// An ending is a request for the key "secret", as the API reports it.
type ending struct {
	route   string // api.RouteKey if empty
	status  int
	elapsed time.Duration
	reason  string
	cause   error
}

// newRecorder returns an observer, and a function that reports a request to it.
func newRecorder(t *testing.T) (*observe.Observer, func(ending)) {
	s := &testNode{log: &logBuffer{}, metrics: observe.NewMetrics(observe.Build{})}
	o := s.newObserver(t, "", 0)
	events := o.Requests()
	return o, func(e ending) {
		route := cmp.Or(e.route, api.RouteKey)
		ctx := events.Started(t.Context(), httptest.NewRequest("GET", "/secret", nil), route)
		if e.reason != "" {
			events.Rejected(ctx, e.reason)
		}
		if e.cause != nil {
			events.Failed(ctx, e.cause)
		}
		events.Finished(ctx, api.Summary{Route: route, Method: "GET", Status: e.status, Elapsed: e.elapsed})
	}
}

func TestOnlyTheNodesOwnFailuresAreTrouble(t *testing.T) {
	for want, endings := range map[health.Requests][]ending{
		{Total: 7}: {
			{status: 200},
			{status: 400},
			{status: 403},
			{status: 408},
			{status: 413, reason: api.ReasonQuota},
			{status: 499},
			{status: 501},
			{route: api.RouteReady, status: 503},
			{route: api.RouteWait, status: 429},
			{route: api.RouteList, status: 200, elapsed: time.Minute},
		},
		{Total: 5, Failed: 5}: {{status: 429}, {status: 503}, {status: 504, elapsed: time.Minute}, {status: 507}, {route: api.RouteList, status: 503}},
		{Total: 2, Slow: 2}:   {{status: 200, elapsed: 2 * time.Second}, {status: 499, elapsed: 2 * time.Second}},
	} {
		o, report := newRecorder(t)
		for _, e := range endings {
			report(e)
		}
		if got := o.RequestCounts(); got != want {
			t.Errorf("%v: %+v, want %+v", endings, got, want)
		}
	}
}

func TestNormalAnswersAreNotKept(t *testing.T) {
	o, report := newRecorder(t)
	for _, e := range []ending{
		{status: 200},
		{status: 304},
		{status: 404},
		{status: 412},
		{status: 423},
		{route: api.RouteReady, status: 503},
		{route: api.RouteHealth, status: 200, elapsed: time.Minute},
		{route: api.RouteWatch, status: 499},
		{route: "/_token", status: 401},
	} {
		if report(e); len(o.RecentRequests().Requests) > 0 {
			t.Fatalf("%+v was kept", e)
		}
	}
}

func TestKeptRequestsNeverShowTheirKey(t *testing.T) {
	o, report := newRecorder(t)
	file := &fs.PathError{Op: "open", Path: "p0001/k-secret", Err: fs.ErrPermission}
	damage := &register.DamageError{Where: file.Path, What: "it holds the key secret"}
	quorum := &register.QuorumError{Partition: 7, Answered: 1, Replicas: 3, Detail: "n2 not reached, n3 failed: " + file.Error(), Cause: file}
	for _, tc := range []struct {
		ending
		want string
	}{
		{ending{status: 200, elapsed: time.Minute}, ""},
		{ending{status: 500, cause: file}, "the node's log has the cause under this trace id"},
		{ending{status: 503, cause: damage}, "the key's copy is damaged"},
		{ending{status: 503, cause: quorum}, "no quorum for partition 7: 1 of 3 replicas answered (n2 not reached, n3 failed)"},
		{ending{status: 503, cause: &listing.UnavailableError{Partition: 2, Detail: file.Error()}}, "the keys cannot be listed: no quorum for partition 2"},
		{ending{status: 504, cause: &register.UnknownError{Cause: errors.Join(file, context.DeadlineExceeded)}}, "the write's outcome is unknown: no answer came in time"},
		{ending{status: 499}, "the client left before the answer was complete"},
		{ending{status: 409, reason: api.ReasonBadRequest}, "conflict"},
		{ending{status: 403, reason: api.ReasonForbidden}, "the client is not allowed to do this"},
	} {
		report(tc.ending)
		got := o.RecentRequests().Requests[0]
		if _, err := time.Parse(time.RFC3339, got.Time); err != nil || got.Status != tc.status || got.Error != tc.want || got.Slow != (tc.elapsed > 0) || len(got.TraceID) != 32 {
			t.Errorf("got %+v, want %d with the error %q", got, tc.status, tc.want)
		}
		if strings.Contains(fmt.Sprint(got), "secret") || (len(got.KeyHash) == 16) == (tc.status == 403) {
			t.Errorf("%+v must hold no key, and a hash only if the client may use the key", got)
		}
	}
	report(ending{status: 503, cause: &register.QuorumError{Detail: strings.Repeat("n2 not reached, ", 100)}})
	if got := o.RecentRequests().Requests[0].Error; len(got) != 300 {
		t.Errorf("a long error was kept with %d bytes, want 300", len(got))
	}
	for _, reason := range api.Reasons() {
		if report(ending{status: 400, reason: reason}); o.RecentRequests().Requests[0].Error == "bad request" {
			t.Errorf("the reason %s has no text", reason)
		}
	}
}

func TestOneKindOfRequestPushesNoOtherOut(t *testing.T) {
	o, report := newRecorder(t)
	const each = 1000
	for range each {
		report(ending{status: 200, elapsed: time.Minute})
	}
	for i := range 2 * each {
		report(ending{status: []int{503, 429, 408, 499, 400, 401, 403, 413}[i/each*4+i%4], elapsed: time.Duration(i) * time.Microsecond})
	}
	got := o.RecentRequests()
	if len(got.Requests) != got.Capacity {
		t.Fatalf("%d requests are kept, want %d", len(got.Requests), got.Capacity)
	}
	for i, r := range got.Requests[:200] { // the slow ones follow
		want := 2*each - 1 - i // the latest 50 refusals, then the latest failures
		if i >= 50 {
			want = each - 1 - (i - 50)
		}
		if r.Seconds != (time.Duration(want) * time.Microsecond).Seconds() {
			t.Fatalf("entry %d is %+v, want request number %d", i, r, want)
		}
	}
}

func TestTrafficCountsOnlyRequestsForKeys(t *testing.T) {
	s := &testNode{log: &logBuffer{}, metrics: observe.NewMetrics(observe.Build{})}
	events := s.newObserver(t, "", 1).Requests()
	for _, summary := range []api.Summary{
		{Route: api.RouteKey, Method: "GET", Status: 200, Elapsed: time.Millisecond},
		{Route: api.RouteKey, Method: "HEAD", Status: 404, Elapsed: time.Millisecond},
		{Route: api.RouteKey, Method: "PUT", Status: 429, Elapsed: time.Second},
		{Route: api.RouteKey, Method: api.MethodOther, Status: 504, Elapsed: time.Minute},
		{Route: "/_overview", Method: "GET", Status: 500},
	} {
		events.Finished(events.Started(t.Context(), httptest.NewRequest("GET", "/k", nil), summary.Route), summary)
	}
	series := countSeries(t, s.metrics)
	got, counts := s.metrics.Traffic(), map[float64]uint64{}
	for _, b := range got.Latency {
		counts[b.Seconds] = b.Count
	}
	if got.Requests != 4 || got.Errors != 2 || counts[0.0005] != 0 || counts[0.001] != 2 || counts[0.5] != 2 || counts[1] != 3 || counts[10] != 3 {
		t.Errorf("got %+v", got)
	}
	if after := countSeries(t, s.metrics); after != series {
		t.Errorf("reading the traffic changed the number of series from %d to %d", series, after)
	}
}

func TestRefusedTokensAreLoggedAtALimitedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &testNode{log: &logBuffer{}, metrics: observe.NewMetrics(observe.Build{})}
		events := s.newObserver(t, "", 0).Requests()
		knock := func(name, reason string) {
			ctx := events.Started(t.Context(), httptest.NewRequest("GET", "/k", nil), api.RouteKey)
			events.Finished(ctx, api.Summary{Route: api.RouteKey, Method: "GET", Status: 401, Refused: token.Refusal{Name: name, Reason: reason}})
		}
		for i := range 100 {
			knock(fmt.Sprint("made-up-", i), token.Unknown)
		}
		for range 130 {
			knock("old", token.Revoked)
			time.Sleep(time.Second)
		}
		count := map[any]int{}
		for _, line := range s.log.withMessage(t, "a client uses a token that is not valid") {
			count[line["reason"]]++
		}
		if count[token.Unknown] != 20 || count[token.Revoked] != 3 {
			t.Errorf("lines by reason: %v; want 20 of unknown tokens, and one a minute of the revoked one", count)
		}
	})
}
