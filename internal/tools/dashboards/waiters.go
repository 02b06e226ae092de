package dashboards

import "github.com/grafana/grafana-foundation-sdk/go/units"

func waitersBoard() board {
	const requests = "estorajed_http_requests_total"
	return board{
		name:        "waiters",
		title:       "Waiters",
		description: "How many clients wait for changes, how their requests end, and whether the nodes keep up.",
		sections: []section{
			{title: "Long polls and streams", panels: panels{
				graph(10, "Waiters", units.Short,
					"Long polls with ?wait, and streams of /_watch. Normal: follows the number of clients, and is even across nodes. If it only grows, look for a client that does not close its connections.",
					query("{{instance}}: {{kind}}", `sum by (instance, kind) (estorajed_watch_waiters{$nodes})`)),
				graph(11, "Share of the limit", units.PercentUnit,
					"Waiters, as a share of what the node holds. Normal: low enough for the other nodes to take one node's waiters. If not, see EstorajedWaitersNearLimit in the runbook.",
					query("{{instance}}: {{kind}}", `max by (instance, kind) (estorajed_watch_waiters{$nodes} / estorajed_watch_waiters_limit{$nodes})`)),
				graph(12, "Ended waits by status", units.RequestsPerSecond,
					"Long polls and streams that have ended. Normal: 200, 304 and 404, and 499 for clients that left. If 429 appears, check the panel 'Share of the limit'. If 501 appears, finish the upgrade. If 503 appears, check that all nodes are up.",
					query("{{route}}: {{code}}", rate(requests, `$nodes,route=~"/_watch|.*wait"`, "route", "code")+" > 0")).NoValue("no waiters"),
			}},
			{title: "What wakes them", panels: panels{
				graph(20, "Notices", units.OpsPerSecond,
					"Notices of writes that each node fetches while it has waiters. Normal: the cluster's writes times the number of copies. If it is far higher, check the dashboard Ring balance for moves.",
					query(byNode, rate("estorajed_watch_notices_total", "$nodes", "instance"))),
				graph(22, "Reads and events", units.OpsPerSecond,
					"Reads for waiters, and the events that streams send. Normal: they follow new long polls and changes of awaited keys. If they jump, check the panel 'Gaps'.",
					query("reads", rate("estorajed_watch_reads_total", "$nodes")),
					query("events", rate("estorajed_watch_events_total", "$nodes"))),
				graph(21, "Gaps", units.OpsPerSecond,
					"Times that long polls read again and streams started over, because notices may have been lost. Normal: a few of 'start' and 'connection' at restarts. If 'overflow' or 'backlog' lasts, see EstorajedWaitersFallBehind in the runbook.",
					query("{{cause}}", rate("estorajed_watch_gaps_total", "$nodes", "cause"))),
			}},
		},
	}
}
