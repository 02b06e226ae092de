package api

import (
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/api/ui"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/key"
)

// pageEntrance is the path that redirects to the page.
const pageEntrance = "/_ui"

// IsPageRoute reports whether label names one of the routes that exist for the page.
func IsPageRoute(label string) bool {
	return slices.Contains([]string{"/_ui/{file}", "/_token", "/_overview", routeRequests}, label)
}

// opensPage reports whether a request comes from a browser's address bar.
func opensPage(r *http.Request) bool {
	return (r.Method == http.MethodGet || r.Method == http.MethodHead) &&
		slices.ContainsFunc(r.Header["Accept"], func(accept string) bool {
			return strings.Contains(accept, "text/html") && !refusedHTML.MatchString(accept)
		})
}

var refusedHTML = regexp.MustCompile(`text/html\s*;\s*[qQ]=0(\.0*)?\s*(,|$)`)

func (x *exchange) redirectToPage() error {
	x.Header().Set("Location", ui.Path)
	x.Header().Add("Vary", "Accept")
	x.WriteHeader(http.StatusFound)
	return nil
}

func (x *exchange) pageFile() error {
	name := strings.TrimPrefix(x.params.ByName("file"), "/")
	if !ui.Serve(x, x.request, name) {
		return refuse(errcode.NoEndpoint, "the web UI has no file %.64q; open %s", name, ui.Path)
	}
	return nil
}

// grants tells a client what its token may do, so that the page offers nothing else.
func (x *exchange) grants() error {
	c := &x.server.config
	own := &token.Token{Read: token.Prefixes{""}, Write: token.Prefixes{""}}
	if err := x.recheckToken(func(t *token.Token) error { own = t; return nil }); err != nil {
		return err
	}
	x.sendReport(apitypes.Grants{
		Required: c.Tokens.Required(), Name: own.Name, Read: escapePrefixes(own.Read), Write: escapePrefixes(own.Write),
		Metrics: readMetrics(x) == nil, Admin: own.Admin, MaxValueSize: c.MaxValueSize,
	})
	return nil
}

func escapePrefixes(prefixes token.Prefixes) []string {
	escaped := make([]string, len(prefixes))
	for i, p := range prefixes {
		escaped[i] = string(appendEscaped(nil, key.Key(p)))
	}
	return escaped
}

// overview adds the graphs if the request names their period. They have no path of their own, so that the web UI works
// through a balancer whose settings are from an earlier release.
func (x *exchange) overview() error {
	graphs := x.request.URL.Query().Get("graphs")
	period, ok := map[string]time.Duration{"": 0, "hour": time.Hour, "day": 24 * time.Hour}[graphs]
	if !ok {
		return refuse(errcode.BadRequest, "graphs is %.64q; it must be hour or day", graphs)
	}
	var timeline *apitypes.Timeline
	var asking sync.WaitGroup // both ask all nodes, so a node that hangs delays the answer only once
	if period > 0 {
		viewer := x.viewer()
		asking.Go(func() {
			t, traffic := x.server.config.Timeline(viewer, period)
			t.Traffic, timeline = traffic, &t
		})
	}
	o := x.server.config.Overview(x.mayRead)
	asking.Wait()
	o.Timeline = timeline
	x.sendReport(o)
	return nil
}

func (x *exchange) recentRequests() error {
	recent := x.server.config.RecentRequests(x.request.URL.Query().Has("all"))
	if reporter(x) != nil {
		recent = recent.WithoutClients()
	}
	x.sendReport(recent)
	return nil
}

// sendReport sends JSON that describes this moment, so no cache may keep it.
func (x *exchange) sendReport(v any) {
	x.Header().Set("Cache-Control", "no-store")
	x.Header()["X-Content-Type-Options"] = nosniff
	x.sendJSON(http.StatusOK, v)
}
