package dashboards

import (
	"github.com/grafana/grafana-foundation-sdk/go/cog"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/grafana/grafana-foundation-sdk/go/units"
)

func caddyBoard() board {
	const (
		instanceMatcher = `job=~"$balancer_job",instance=~"$balancer"`
		// Caddy counts a request once in each nested handler. To count it only once, select the outermost handler,
		// which is subroute or reverse_proxy.
		requestMatchers = instanceMatcher + `,handler=~"subroute|reverse_proxy"`
		// The strict probes and those of the fallback set the same gauge in turn. The fallback's socket is no node.
		nodesInUse = `min_over_time(caddy_reverse_proxy_upstreams_healthy{` + instanceMatcher + `,upstream!~"unix/.*"}[$__rate_interval])`
	)
	return board{
		name:        "caddy",
		title:       "Caddy",
		description: "How the load balancer answers clients, and which nodes it uses.",
		variables: []cog.Builder[dashboard.VariableModel]{
			labelValuesVariable("balancer", "Balancer", `caddy_http_requests_in_flight{job=~"$balancer_job"}`, "instance").Description("The Caddy instances to compare.").
				Multi(true).IncludeAll(true).Current(dashboard.VariableOption{Text: stringArray("All"), Value: stringArray("$__all")}),
		},
		sections: []section{
			{panels: panels{
				statPanel(1, "Nodes in use", units.Short,
					"Nodes that the balancer sends requests to. Normal: all ready nodes. If not, the balancer cannot reach some nodes, or their /_ready returns 503. See EstorajedBalancerLeavesOutNodes in the runbook.",
					instantQuery("", `min(sum by (instance) (`+nodesInUse+`))`)).Thresholds(colourBelow("red", threshold{1, "transparent"})),
				statPanel(2, "Ready, but not in use", units.Short,
					"Ready nodes that the balancer does not use. Normal: 0. Any nodes counted here are missing from the balancer's list, or the balancer cannot reach them. See EstorajedBalancerLeavesOutNodes in the runbook.",
					instantQuery("", `clamp_min(sum(estorajed_ready{$cluster}) - min(sum by (instance) (`+nodesInUse+`)), 0)`)).Thresholds(warnAt(threshold{1, "orange"})),
				statPanel(3, "Error rate", units.PercentUnit,
					"Share of responses with a 5xx status, over the last 5 minutes. Normal: below 0.1 %. If this is higher than the failure rate that the nodes report, the balancer cannot reach some nodes. See EstorajedBalancerErrors in the runbook.",
					instantQuery("", `sum(rate(caddy_http_request_duration_seconds_count{`+requestMatchers+`,code=~"5.."}[5m])) / (sum(rate(caddy_http_request_duration_seconds_count{`+requestMatchers+`}[5m])) > 0) or 0 * sum(rate(caddy_http_request_duration_seconds_count{`+requestMatchers+`}[5m]) > 0)`)).
					Decimals(2).Thresholds(warnAt(threshold{0.001, "orange"}, threshold{0.0144, "red"})).NoValue("no requests"),
				statPanel(4, "Requests", units.RequestsPerSecond,
					"Normal: depends on the workload. A rate of 0 means that no client reaches the balancer. Check the clients' address and BALANCER_PORT.",
					instantQuery("", `sum(rate(caddy_http_requests_total{`+requestMatchers+`}[5m]))`)),
				statPanel(5, "Latency, p99", units.Seconds,
					"The 99th percentile of request duration at the balancer. Normal: below 250 ms, unless clients wait for changes: Caddy counts long polls and streams too. If not, compare with the nodes' own p99 in the graph below.",
					instantQuery("", `histogram_quantile(0.99, sum by (le) (rate(caddy_http_request_duration_seconds_bucket{`+requestMatchers+`}[5m])))`)).
					Thresholds(warnAt(threshold{0.25, "orange"}, threshold{1, "red"})).NoValue("no requests"),
				statPanel(6, "In flight", units.Short,
					"Requests in flight at the balancer. Normal: follows the request rate, plus the clients that wait for changes. If the number grows while the rate does not, the nodes are slow. The dashboard Latency shows where the time goes.",
					instantQuery("", `sum(caddy_http_requests_in_flight{`+requestMatchers+`})`)),
			}},
			{title: "Client traffic", panels: panels{
				colourByStatus(stackedGraph(10, "Responses by status", units.RequestsPerSecond,
					"Responses by status code. Normal: 2xx and 404. The balancer itself returns 502 or 504 when a node drops the connection or does not answer. See EstorajedBalancerErrors in the runbook. For other 5xx, see EstorajedErrorsHigh.",
					query("{{code}}", rate("caddy_http_request_duration_seconds_count", requestMatchers, "code")))),
				graph(11, "Balancer and node latency, p99", units.Seconds,
					"Normal: the two lines are close together, unless clients wait for changes, which only the balancer counts. If not, the balancer is short of processor time, or it retries requests because some nodes do not answer. Check the panels 'CPU usage' and 'Upstream health'.",
					query("balancer", p99("caddy_http_request_duration_seconds", requestMatchers)),
					query("nodes", p99("estorajed_http_request_duration_seconds", `$cluster,route="/{key}"`))),
				timeline(12, "Upstream health",
					"Normal: green for every node of the cluster. If a node is red, run 'estorajed health' on its machine. If the node is ready, check that the balancer can reach it. BALANCER_NODES may also list nodes that do not exist yet, such as node4 and node5 after 'make start'. These are always red and need no action, and so are the spare slots of estorajed-follow.timer. /etc/caddy/Caddyfile.nodes has the address of each slot.",
					textMapping(map[string]colouredText{"0": {"left out", "red"}, "1": {"in use", "green"}}),
					query("{{upstream}}", `label_replace(min by (upstream) (`+nodesInUse+`), "upstream", "slot $1", "upstream", ".*/([0-9]+).port.")`)).Span(third),
			}},
			{title: "Balancer resources", panels: panels{
				graph(20, "Requests in flight", units.Short,
					"Normal: follows the request rate, plus the clients that wait for changes. If the number grows while the rate does not, the nodes are slow; see the dashboard Latency. If a line ends, that balancer is down; start it and read its log.",
					query(byNode, `sum by (instance) (caddy_http_requests_in_flight{`+requestMatchers+`})`)),
				graph(21, "CPU usage", units.PercentUnit,
					"100 % is one core. Normal: below 100 % per core, for example below 400 % on four cores. If not, add a balancer.",
					query(byNode, `rate(process_cpu_seconds_total{`+instanceMatcher+`}[$__rate_interval])`)),
				graph(22, "Memory", units.BytesIEC,
					"Normal: steady. Memory use grows with the number of requests in flight. If memory grows while 'Requests in flight' does not, restart Caddy.",
					query(byNode, `process_resident_memory_bytes{`+instanceMatcher+`}`)),
			}},
		},
	}
}
