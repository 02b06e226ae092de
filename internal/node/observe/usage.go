package observe

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/api"
	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/model/usage"
)

// TokenResults are the values of usage.Result.
var TokenResults = label("result", []string{usage.Served: "served", usage.Refused: "refused", usage.Failed: "failed"})

func (f *families) usage() []telemetry.Metric {
	return []telemetry.Metric{
		{
			Name: "token_requests_total", Unit: "requests", Labels: []telemetry.Label{Token, TokenResults},
			Help:   "Requests by token; (short-lived) is all with a TTL of up to a day.",
			Use:    "Shows who has loaded the cluster. 'failed' is 5xx and 429, and 'refused' is the other errors, without 404 and 412. Up to 100 tokens have series, which begin at 0 and end when the token is removed. * is all other tokens.",
			Target: telemetry.CountersOf(func(t usage.Total) []float64 { return floats(t.Requests[:]) }),
		},
		{
			Name: "token_bytes_total", Unit: "bytes", Labels: []telemetry.Label{Token, Directions},
			Help: "Bytes of bodies by token.",
			Use:  "Shows who has used the bandwidth.",
			Target: telemetry.CountersOf(func(t usage.Total) []float64 {
				return []float64{DirectionIn: float64(t.BytesIn), DirectionOut: float64(t.BytesOut)}
			}),
		},
	}
}

// HandlerForTeams is Handler without the traffic of each token.
func (m *Metrics) HandlerForTeams() http.Handler {
	var names []string
	for _, row := range m.usage() {
		names = append(names, row.FullName())
	}
	return m.Handler(names...)
}

// UsageSample returns who has lately loaded this node.
func (o *Observer) UsageSample() usage.Sample { return o.meter.Sample(time.Since(processStart)) }

// UsageTotals returns the traffic of each token.
func (o *Observer) UsageTotals() map[string]usage.Total {
	return o.meter.Totals(o.tokens.Lasting())
}

// countUsage counts a request for its token, its address and its key, and logs a token that was refused.
func (ro *requestObserver) countUsage(ctx context.Context, state *requestContext, s *api.Summary) {
	if s.Route == api.RouteReady || s.Route == api.RouteHealth {
		return
	}
	r := usage.Request{Token: tokenOf(s), Key: string(s.Key), BytesIn: s.BytesIn, BytesOut: s.BytesOut}
	r.Client, _ = api.ClientAddress(state.req)
	switch {
	case s.Status >= http.StatusInternalServerError || s.Status == http.StatusTooManyRequests:
		r.Result = usage.Failed
	case !endedNormally(state.req, s):
		r.Result = usage.Refused
	}
	ro.meter.Count(time.Since(processStart), &r)
	if s.Refused.Name != "" && ro.refusedTokens.isNew(s.Refused) {
		ro.logger.Warn("a client uses a token that is not valid", logFields(ctx, "token", s.Refused.Name, "reason", s.Refused.Reason, "client", clientAddr(state.req), "remote", state.req.RemoteAddr)...)
	}
}

// tokenOf returns the name of the request's token, if the client has or had that token.
func tokenOf(s *api.Summary) string {
	if s.Token == "" && s.Refused.Reason != token.Unknown {
		return s.Refused.Name
	}
	return s.Token
}

// In each minute, a refused token is logged once, and only so many are. Unknown ones come after the others, because
// anybody can make them up.
const (
	refusedTokensMax = 100
	unknownTokensMax = 20
)

// refusedTokens holds the tokens that were logged in this minute.
type refusedTokens struct {
	mu     sync.Mutex // guards the fields below
	since  time.Time
	logged map[token.Refusal]bool
}

func (r *refusedTokens) isNew(t token.Refusal) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.since) >= time.Minute {
		r.since, r.logged = time.Now(), map[token.Refusal]bool{}
	}
	if n := len(r.logged); r.logged[t] || n >= refusedTokensMax || n >= unknownTokensMax && t.Reason == token.Unknown {
		return false
	}
	r.logged[t] = true
	return true
}
