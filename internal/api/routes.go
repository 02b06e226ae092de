package api

import (
	"net/http"
	"slices"
)

// A route is one row of the table of routes. It says all about the requests that it matches. New refuses a table in
// which a row lacks any field.
type route struct {
	pattern string   // keyPattern, waitPattern, or a reserved path in httprouter's syntax: ":name" is a segment, "*name" the rest
	methods []string // a row with GET also answers OPTIONS, unless another row with its pattern does
	grant   grant    // who may send the request; see authorize.go
	limit   limit    // what the request waits for before it is handled; see admission.go
	label   string   // names the route in metrics, spans and log lines
	handle  endpoint
}

// keyPattern matches every path that is a key.
const keyPattern = "/{key}"

// waitPattern matches the same paths, if the request asks to wait. It takes precedence over keyPattern.
const waitPattern = "/{key}?wait"

// commandPattern matches the commands. Unless the cluster holds the tokens, a node that waits for others takes them too.
const commandPattern = "/_cluster/*command"

// routes returns the table of routes. A request that matches no row is refused; see router.go.
func routes() []route {
	get, put, del, options := []string{http.MethodGet, http.MethodHead}, []string{http.MethodPut, http.MethodPost}, []string{http.MethodDelete}, []string{http.MethodOptions}
	return []route{
		{pattern: keyPattern, methods: get, grant: readKeyOrFolder, limit: inFlight, label: RouteKey, handle: (*exchange).get},
		{pattern: keyPattern, methods: put, grant: writeKey, limit: writeSlot, label: RouteKey, handle: (*exchange).put},
		{pattern: keyPattern, methods: []string{http.MethodPatch}, grant: writeKey, limit: inFlight, label: RouteKey, handle: (*exchange).patch},
		{pattern: keyPattern, methods: del, grant: writeKey, limit: writeSlot, label: RouteKey, handle: (*exchange).delete},
		{pattern: keyPattern, methods: []string{methodLock}, grant: writeKey, limit: inFlight, label: RouteKey, handle: (*exchange).lock},
		{pattern: keyPattern, methods: []string{methodUnlock}, grant: writeKey, limit: inFlight, label: RouteKey, handle: (*exchange).unlock},
		{pattern: keyPattern, methods: options, grant: anyToken, limit: noLimit, label: RouteKey, handle: (*exchange).keyOptions},
		{pattern: waitPattern, methods: get, grant: readKey, limit: polls, label: RouteWait, handle: (*exchange).wait},
		{pattern: "/_watch", methods: get, grant: watchKeys, limit: streams, label: RouteWatch, handle: (*exchange).watch},
		{pattern: "/_keys", methods: get, grant: listKeys, limit: lists, label: RouteList, handle: (*exchange).list},
		{pattern: keyPattern, methods: []string{methodPropfind}, grant: findKeys, limit: inFlight, label: RouteList, handle: (*exchange).propfind},
		{pattern: "/", methods: []string{methodPropfind}, grant: findKeys, limit: inFlight, label: RouteList, handle: (*exchange).propfind},
		{pattern: "/_versions", methods: get, grant: listVersions, limit: lists, label: "/_versions", handle: (*exchange).versionsOfPrefix},
		{pattern: "/_versions/*key", methods: get, grant: readVersions, limit: inFlight, label: routeVersion, handle: (*exchange).versionsOfKey},
		{pattern: "/_versions/*key", methods: []string{http.MethodPost}, grant: restoreKey, limit: inFlight, label: routeVersion, handle: (*exchange).restore},
		{pattern: "/_versions/*key", methods: del, grant: destroyVersions, limit: inFlight, label: routeVersion, handle: (*exchange).destroy},
		{pattern: "/metrics", methods: get, grant: readMetrics, limit: noLimit, label: "/metrics", handle: (*exchange).metrics},

		// Load balancers send no token. If health checks required a token, balancers would consider every node down.
		{pattern: "/_health", methods: get, grant: public, limit: noLimit, label: RouteHealth, handle: (*exchange).health},
		{pattern: "/_ready", methods: get, grant: public, limit: noLimit, label: RouteReady, handle: (*exchange).ready},
		{pattern: "/", methods: options, grant: public, limit: noLimit, label: RouteReady, handle: (*exchange).serverOptions},

		{pattern: "/_nodes_discovery", methods: get, grant: anyToken, limit: noLimit, label: "/_nodes_discovery", handle: (*exchange).discovery},
		{pattern: "/_nodes_discovery_plain", methods: get, grant: anyToken, limit: noLimit, label: "/_nodes_discovery_plain", handle: (*exchange).discoveryPlain},
		{pattern: "/_nodes/*key", methods: get, grant: locateKey, limit: noLimit, label: "/_nodes/{key}", handle: (*exchange).locate},
		{pattern: "/_nodes/delete/:node", methods: del, grant: admin, limit: noLimit, label: "/_nodes/delete/{node}", handle: (*exchange).remove},
		{pattern: commandPattern, methods: []string{http.MethodPost}, grant: adminToken, limit: noLimit, label: routeCommand, handle: (*exchange).command},
		{pattern: routePolicy, methods: get, grant: policyToken, limit: noLimit, label: routeCommand, handle: (*exchange).getPolicy},
		{pattern: routePolicy, methods: []string{http.MethodPut, http.MethodPost, http.MethodDelete}, grant: policyToken, limit: noLimit, label: routeCommand, handle: (*exchange).changePolicy},
		{pattern: "/_invite", methods: []string{http.MethodPost}, grant: nodeToken, limit: noLimit, label: routeCommand, handle: (*exchange).invite},
		{pattern: "/_join", methods: []string{http.MethodPost}, grant: public, limit: noLimit, label: routeCommand, handle: (*exchange).join},       // the body has an invitation
		{pattern: "/_upkeep", methods: []string{http.MethodPost}, grant: anyToken, limit: noLimit, label: routeCommand, handle: (*exchange).record}, // the body decides which scope it takes
		{pattern: "/_cluster_status", methods: get, grant: anyToken, limit: noLimit, label: "/_cluster_status", handle: (*exchange).clusterStatus},

		// The page's files hold no data, and a browser can send a token only after it has loaded them.
		{pattern: pageEntrance, methods: get, grant: public, limit: noLimit, label: "/_ui/{file}", handle: (*exchange).redirectToPage},
		{pattern: "/_ui/*file", methods: get, grant: public, limit: noLimit, label: "/_ui/{file}", handle: (*exchange).pageFile},
		{pattern: "/_token", methods: get, grant: anyToken, limit: noLimit, label: "/_token", handle: (*exchange).grants},
		{pattern: "/_overview", methods: get, grant: anyToken, limit: noLimit, label: "/_overview", handle: (*exchange).overview},
		{pattern: "/_requests", methods: get, grant: readMetrics, limit: noLimit, label: routeRequests, handle: (*exchange).recentRequests},
		{pattern: "/_top", methods: get, grant: anyToken, limit: noLimit, label: routeRequests, handle: (*exchange).top},
		{pattern: "/_events", methods: get, grant: anyToken, limit: noLimit, label: routeRequests, handle: (*exchange).events},
		{pattern: "/_tokens", methods: get, grant: reporter, limit: noLimit, label: routeRequests, handle: (*exchange).tokenUses},
		{pattern: "/_report", methods: get, grant: reporter, limit: noLimit, label: routeRequests, handle: (*exchange).bugReport},
	}
}

// These are the labels that other code treats specially. RouteReserved covers requests for a reserved path (/metrics or
// /_...) that match no row. RouteMalformed covers requests that could not be parsed.
const (
	RouteKey       = "/{key}"
	RouteWait      = "/{key}?wait"
	RouteWatch     = "/_watch"
	RouteList      = "/_keys"
	RouteHealth    = "/_health"
	RouteReady     = "/_ready"
	RouteReserved  = "/_{reserved}"
	RouteMalformed = "malformed"

	routeVersion  = "/_versions/{key}"
	routeRequests = "/_requests" // also labels the other reports on requests
	routePolicy   = "/_policy"
	routeCommand  = "/_cluster/{command}" // also labels the other requests that change the cluster
)

// describesNode reports whether the route only tells how the node and its cluster are. A starting node answers those
// with the tokens that it has stored, because they show what it waits for.
func (r *route) describesNode() bool {
	switch r.label {
	case RouteKey:
		return false
	case RouteHealth, RouteReady, RouteReserved, "/metrics", "/_cluster_status", "/_nodes_discovery", "/_nodes_discovery_plain":
		return true
	}
	return IsPageRoute(r.label)
}

// Routes returns every label that Events.Started and Events.Finished can get. RouteKey is the first, and RouteMalformed
// is the last.
func Routes() []string {
	labels := []string{RouteKey}
	for _, row := range routes() {
		if !slices.Contains(labels, row.label) {
			labels = append(labels, row.label)
		}
	}
	return append(labels, RouteReserved, RouteMalformed)
}
