package dashboards

import (
	"github.com/grafana/grafana-foundation-sdk/go/common"
	"github.com/grafana/grafana-foundation-sdk/go/units"
)

// keyRequests selects client requests for keys, and excludes status and other operator endpoints.
const keyRequests = `$nodes,route="/{key}"`

// failureCodes selects the responses that count as failures for the service level objective. The alert rules use the
// same definition. Status 501 is excluded, because it means that the client asked for something unsupported.
const failureCodes = `code=~"5..",code!="501"`

func overviewBoard() board {
	return board{
		name:        "overview",
		title:       "Overview",
		description: "Whether the cluster is healthy and balanced, and which node is slow.",
		sections: []section{
			{panels: panels{
				statPanel(1, "Alerts", units.Short,
					"Alerts that are firing now. Normal: 0. Any firing alerts are listed below, and the runbook has a section for each.",
					instantQuery("", `count(`+firingAlerts+`) or vector(0)`)).Thresholds(colourBelow("green", threshold{1, "red"})),
				statPanel(2, "Unavailable keys", units.PercentUnit,
					"Share of keys that cannot be read or cannot be written, because too many of their copies are unreachable, lost or read-only. Normal: 0 %. If not, 'estorajed status' says why.",
					instantQuery("", unavailableShare)).
					Thresholds(warnAt(threshold{0.000001, "red"})),
				statPanel(3, "Error rate", units.PercentUnit,
					"Share of key requests that got a 5xx in the last 5 minutes. Normal: below 0.1 %, the limit set by the service level objective. If not, check in the table below whether one node is failing or all are.",
					instantQuery("", `sum(rate(estorajed_http_requests_total{$cluster,route="/{key}",`+failureCodes+`}[5m])) / (sum(rate(estorajed_http_requests_total{$cluster,route="/{key}"}[5m])) > 0)`)).
					Decimals(2).Thresholds(warnAt(threshold{0.001, "orange"}, threshold{0.0144, "red"})).NoValue("no requests"),
				statPanel(4, "Nodes down", units.Short,
					"Nodes that no other node can reach. Normal: 0. If not, start them; their logs say why they exited.",
					instantQuery("", `count(max by (peer) (estorajed_peer_up{$cluster}) == 0)`+orZero)).Thresholds(warnAt(threshold{1, "red"})),
				statPanel(5, "Largest imbalance", units.PercentUnit,
					"Each node has a target share of the ring, based on its weight and zone. This panel shows the largest deviation of any node from its target. Normal: below 10 %. If not, see the dashboard Ring balance.",
					instantQuery("", `max(abs(sum by (instance) (estorajed_ring_partitions{$cluster}) / (sum by (instance) (estorajed_ring_expected_partitions{$cluster}) > 0) - 1))`)).
					Decimals(0).Thresholds(warnAt(threshold{0.1, "orange"})),
				namedStatPanel(6, "Slowest node", units.Seconds,
					"The node with the highest p99 latency of local reads and durable writes. Normal: below 100 ms. If not, its disk or processor is busy; see the dashboard Store and disk.",
					instantQuery(byNode, `topk(1, histogram_quantile(0.99, sum by (instance, le) (rate(estorajed_store_op_duration_seconds_bucket{$cluster,op=~"read|put"}[5m]))) > 0)`)).
					Thresholds(warnAt(threshold{0.1, "orange"}, threshold{0.25, "red"})).NoValue("no requests"),
			}},
			{title: "Node comparison", panels: panels{
				nodeTable(10, "Nodes", "One row per node. The column 'Sync p99' is the 99th percentile of disk sync time. 'Ring share' is the node's number of partitions relative to its target. 'Undelivered' counts the keys whose missed writes have not reached the node yet. Normal: all nodes are serving, with similar values in each column. If a node stands out, click its name to open its Store and disk dashboard.",
					column{title: "State", unit: units.NoUnit, expr: nodeStateExpr(), states: new(nodeStateMapping())},
					column{title: "Requests", unit: units.RequestsPerSecond, expr: rate("estorajed_http_requests_total", keyRequests, "instance")},
					column{
						title: "Failed", unit: units.PercentUnit, thresholds: []threshold{{0.001, "orange"}, {0.0144, "red"}},
						expr: rate("estorajed_http_requests_total", keyRequests+","+failureCodes, "instance") + " / (" + rate("estorajed_http_requests_total", keyRequests, "instance") + " > 0)",
					},
					column{
						title: "Latency p99", unit: units.Seconds, thresholds: []threshold{{0.25, "orange"}, {1, "red"}},
						expr: recentP99("estorajed_coordinator_op_duration_seconds", "$nodes", "instance"),
					},
					column{
						title: "Sync p99", unit: units.Seconds, thresholds: []threshold{{0.1, "orange"}, {0.25, "red"}},
						expr: recentP99("estorajed_journal_sync_duration_seconds", "$nodes", "instance"),
					},
					column{title: "CPU", unit: units.PercentUnit, expr: `sum by (instance) (rate(process_cpu_seconds_total{$nodes}[$__rate_interval]))`},
					column{
						title: "Ring share", unit: units.PercentUnit, thresholds: []threshold{{0, "orange"}, {0.9, "transparent"}, {1.1, "orange"}},
						expr: `sum by (instance) (estorajed_ring_partitions{$nodes}) / (sum by (instance) (estorajed_ring_expected_partitions{$nodes}) > 0)`,
					},
					column{title: "Data size", unit: units.BytesIEC, expr: `sum by (instance) (estorajed_store_value_bytes{$nodes})`},
					column{
						title: "Disk left", unit: units.PercentUnit, thresholds: []threshold{{0, "red"}, {0.05, "orange"}, {0.1, "transparent"}},
						expr: `sum by (instance) (clamp_min(estorajed_disk_free_bytes{$nodes} - estorajed_disk_reserve_bytes{$nodes}, 0) / estorajed_disk_size_bytes{$nodes})`,
					},
					column{
						title: "Undelivered", unit: units.Short, thresholds: []threshold{{1, "orange"}},
						expr: `sum by (instance) (label_replace(sum by (peer) (estorajed_repair_hints_pending_keys{$cluster}), "instance", "$1", "peer", "(.+)"))`,
					},
					column{title: "Uptime", unit: units.Seconds, expr: `time() - max by (instance) (estorajed_start_timestamp_seconds{$nodes})`}),
				graph(11, "Requests by node", units.RequestsPerSecond,
					"Key requests answered by each node. Normal: similar on all nodes, because the balancer distributes requests round-robin. A node without requests is not ready, or is missing from the balancer's list. See EstorajedBalancerLeavesOutNodes in the runbook.",
					query(byNode, rate("estorajed_http_requests_total", keyRequests, "instance"))).Span(quarter),
				graph(12, "Latency by node, p99", units.Seconds,
					"Duration of operations, including the wait for other nodes. Normal: similar on all nodes. If one node stands out, that node is slow. If latency is high on all nodes, a majority of the replicas is slow. The dashboard Latency shows where the time goes. Dots link to traces.",
					exemplarQuery(byNode, p99("estorajed_coordinator_op_duration_seconds", "$nodes", "instance"))).Span(quarter),
				graph(13, "Round trip to each node", units.Seconds,
					"Time that a node takes to answer a heartbeat. Each of the node's peers measures this time, and the panel shows the average. Normal: close to the network's round-trip time. If not, that node is short of processor time, or its network is bad. Check its CPU in the table above, then its network.",
					query("{{peer}}", `avg by (peer) (estorajed_peer_round_trip_seconds{$cluster} and estorajed_peer_up{$cluster} == 1)`)).Span(quarter),
				graph(14, "Late responses, by replica", units.OpsPerSecond,
					"How often a node answered so late that the coordinator asked another replica instead. Normal: near 0. A node far above the rest has a slow disk, network or processor. Check its 'Sync p99' and 'CPU' in the table above.",
					query("{{peer}}", rate("estorajed_coordinator_late_answers_total", "$cluster", "peer"))).Span(quarter),
			}},
			{title: "Service", panels: panels{
				colourByStatus(stackedGraph(20, "Responses by status", units.RequestsPerSecond,
					"Key requests by status code. Normal: only 2xx and harmless 4xx, such as 404 for a missing key. A 5xx is a server-side failure, and 429 means overload. See EstorajedErrorsHigh or EstorajedOverloaded in the runbook.",
					query("{{code}}", rate("estorajed_http_requests_total", keyRequests, "code")+" > 0"))),
				graph(21, "Read and write latency", units.Seconds,
					"Duration of operations. Normal: p99 below 250 ms. If not, the dashboard Latency shows where the time goes. Dots link to traces.",
					exemplarQuery("{{op}}, p99", p99("estorajed_coordinator_op_duration_seconds", "$nodes", "op")),
					query("{{op}}, median", quantile("0.5", "estorajed_coordinator_op_duration_seconds", "$nodes", "op"))),
				alertTable(22, "Firing alerts", "Normal: none. Look up each alert in the runbook. Handle severity 'page' before severity 'ticket'."),
			}},
			{title: "Service level, last 30 days", collapsed: true, panels: panels{
				statPanel(30, "Availability", units.PercentUnit,
					"Share of requests that did not fail, over the last 30 days. Normal: 99.9 % or more. If not, fix the most common cause of failures before working on new features.",
					instantQuery("", `1 - max(estorajed:slo_errors:ratio_rate30d{$cluster})`)).Decimals(3).Thresholds(colourBelow("red", threshold{0.999, "green"})),
				statPanel(31, "Error budget left", units.PercentUnit,
					"The error budget allows 0.1 % of requests to fail in 30 days. This panel shows how much of it is left. Normal: above 0 %. If not, postpone risky changes. The panel turns orange below 25 %, as an early warning.",
					instantQuery("", `1 - max(estorajed:slo_errors:ratio_rate30d{$cluster}) / 0.001`)).Decimals(0).Thresholds(colourBelow("red", threshold{0, "orange"}, threshold{0.25, "green"})),
				statPanel(32, "Within latency target", units.PercentUnit,
					"Share of operations that took at most 250 ms, over the last 30 days. Normal: 99 % or more. If not, see the dashboard Latency.",
					instantQuery("", `1 - max(estorajed:slo_slow:ratio_rate30d{$cluster})`)).Decimals(2).Thresholds(colourBelow("red", threshold{0.99, "green"})),
				graph(33, "Error budget burn rate", units.NoUnit,
					"How fast failed requests use up the error budget. At a rate of 1, the budget lasts exactly 30 days. Normal: below 1. An alert fires at a rate of 14.4 over one hour, or 6 over six hours. See EstorajedErrorsHigh in the runbook.",
					query("1h window", `max(estorajed:slo_errors:ratio_rate1h{$cluster}) / 0.001`),
					query("6h window", `max(estorajed:slo_errors:ratio_rate6h{$cluster}) / 0.001`),
					query("3d window", `max(estorajed:slo_errors:ratio_rate3d{$cluster}) / 0.001`)).
					Span(half).Height(4).Legend(common.NewVizLegendOptionsBuilder().ShowLegend(true).DisplayMode(common.LegendDisplayModeList).Placement(common.LegendPlacementRight)),
			}},
		},
	}
}
