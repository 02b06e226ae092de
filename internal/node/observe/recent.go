package observe

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/api"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

// A node keeps its latest requests for /_requests. Each kind has its own limit, so a flood of one hides no other.
const (
	recentFailures = 150 // failed or cut off
	recentSlow     = 100
	recentRefusals = 50
	recentErrorMax = 300 // characters of a request's error
)

// recentRequests holds the latest requests that went wrong.
type recentRequests struct {
	mu       sync.Mutex         // guards the fields below
	requests []apitypes.Request // oldest first
	counts   [3]int             // by kind
}

func (r *recentRequests) add(request apitypes.Request) {
	r.mu.Lock()
	defer r.mu.Unlock()
	request.Time = time.Now().UTC().Format("2006-01-02T15:04:05.000Z07:00")
	if kind, limit := kindOf(&request); r.counts[kind] < limit {
		r.counts[kind]++
	} else {
		oldest := slices.IndexFunc(r.requests, func(old apitypes.Request) bool { k, _ := kindOf(&old); return k == kind })
		r.requests = slices.Delete(r.requests, oldest, oldest+1)
	}
	r.requests = append(r.requests, request)
}

func kindOf(r *apitypes.Request) (kind, limit int) {
	switch {
	case r.Slow:
		return 0, recentSlow
	case r.Status >= api.StatusClientGone || r.Status == http.StatusTooManyRequests || r.Status == http.StatusRequestTimeout:
		return 1, recentFailures
	}
	return 2, recentRefusals
}

// RecentRequests answers /_requests.
func (o *Observer) RecentRequests() apitypes.RecentRequests {
	o.recent.mu.Lock()
	defer o.recent.mu.Unlock()
	requests := append([]apitypes.Request{}, o.recent.requests...)
	slices.Reverse(requests)
	return apitypes.RecentRequests{Node: o.selfName, SlowSeconds: o.slowThreshold.Seconds(), Capacity: recentFailures + recentSlow + recentRefusals, Requests: requests}
}

// remember keeps a finished request for /_requests, unless it ended normally.
func (ro *requestObserver) remember(ctx context.Context, state *requestContext, s api.Summary, steps []apitypes.Step) {
	slow := steps != nil
	if s.Route == api.RouteReady || s.Route == api.RouteHealth || !slow && endedNormally(state.req, &s) {
		return
	}
	r := apitypes.Request{Node: ro.selfName, Method: s.Method, Route: s.Route, Token: tokenOf(&s), Status: s.Status, Seconds: s.Elapsed.Seconds(), Slow: slow, Steps: steps}
	if client, _ := api.ClientAddress(state.req); client.IsValid() {
		r.Client = client.String()
	}
	r.Coordinator, _ = ro.Hop(ctx)
	if t := traceOf(ctx); !t.IsZero() {
		r.TraceID = t.ID.String()
	}
	// A client that may not use a key must not learn its hash, or it could test guesses against the other entries.
	granted := s.Status != http.StatusUnauthorized && s.Status != http.StatusForbidden && s.Status != http.StatusMethodNotAllowed && s.Method != http.MethodOptions
	if hash, ok := ro.keyHashOf(state.req, s.Route); ok && granted {
		r.KeyHash = hash
	}
	if s.Status == http.StatusUnauthorized && r.Token != s.Token {
		r.Error = "the token is " + s.Refused.Reason
	} else if s.Status >= http.StatusBadRequest {
		r.Error = fmt.Sprintf("%.*s", recentErrorMax, describeFailure(state, s.Status))
	}
	ro.recent.add(r)
}

// endedNormally reports whether a status is one that correct clients get every day.
func endedNormally(r *http.Request, s *api.Summary) bool {
	switch s.Status {
	case http.StatusNotFound, http.StatusPreconditionFailed, http.StatusRequestedRangeNotSatisfiable, http.StatusLocked:
		return true
	case http.StatusUnauthorized: // the page first asks without a token
		return api.IsPageRoute(s.Route) && r.Header["Authorization"] == nil
	case api.StatusClientGone: // waiters and browsers leave when they like
		return s.Route == api.RouteWait || s.Route == api.RouteWatch || api.IsPageRoute(s.Route)
	}
	return s.Status < http.StatusBadRequest
}

// rejectionTexts has a text for each reason of api.Events.Rejected.
var rejectionTexts = map[string]string{
	api.ReasonBadKey:       "the key is empty, too long or reserved",
	api.ReasonBadRequest:   "a header, the query or the body is invalid",
	api.ReasonMalformed:    "the request is not valid HTTP",
	api.ReasonMethod:       "the method is not allowed for the path",
	api.ReasonTooLarge:     "the value is too long",
	api.ReasonQuota:        "the quota of the key's prefix is used up",
	api.ReasonSlow:         "the client stalled and was disconnected",
	api.ReasonOverload:     "too many operations are under way",
	api.ReasonFull:         "the disk is full on this node, or on too many of the key's replicas",
	api.ReasonFailed:       "this node's disk has failed",
	api.ReasonDraining:     "this node is shutting down",
	api.ReasonNotReady:     "this node is not ready",
	api.ReasonUnauthorized: "the token is missing or unknown",
	api.ReasonForbidden:    "the client is not allowed to do this",
}

// describeFailure says why a request failed. It never uses an error's own text, which may name a key or a key's file.
func describeFailure(state *requestContext, status int) string {
	isOtherRefusal := state.rejection == api.ReasonBadRequest && status != http.StatusBadRequest // such as a conflict
	if text := rejectionTexts[state.rejection]; text != "" && !isOtherRefusal {
		return text
	}
	if _, ok := errors.AsType[*register.UnknownError](state.cause); ok {
		return "the write's outcome is unknown: " + describeCause(state.cause)
	}
	switch {
	case state.cause != nil || status == http.StatusInternalServerError:
		return describeCause(state.cause)
	case status == api.StatusClientGone:
		return "the client left before the answer was complete"
	}
	return strings.ToLower(http.StatusText(status))
}

func describeCause(err error) string {
	if q, ok := errors.AsType[*register.QuorumError](err); ok {
		text := fmt.Sprintf("no quorum for partition %d: %d of %d replicas answered", q.Partition, q.Answered, q.Replicas)
		if detail, _, _ := strings.Cut(q.Detail, ":"); detail != "" { // a replica's own error follows a colon
			text += " (" + detail + ")"
		}
		return text
	}
	if u, ok := errors.AsType[*listing.UnavailableError](err); ok {
		return fmt.Sprintf("the keys cannot be listed: no quorum for partition %d", u.Partition)
	}
	if _, ok := errors.AsType[*register.DamageError](err); ok {
		return "the key's copy is damaged"
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return "no answer came in time"
	}
	return "the node's log has the cause under this trace id"
}
