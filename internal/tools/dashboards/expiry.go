package dashboards

import "github.com/grafana/grafana-foundation-sdk/go/units"

func expiryBoard() board {
	const expired = "estorajed_expiry_keys_total"
	return board{
		name:        "expiry",
		title:       "Keys that expire",
		description: "Whether keys expire on time, whether their disk space comes back, and whether the clocks agree.",
		sections: []section{
			{panels: panels{
				statPanel(1, "Keys expired, 24 h", units.Short,
					"Keys that were deleted because they had expired. Normal: depends on the workload. If it is 0 although keys should expire, check that writes answer with Estorajed-Ttl.",
					instantQuery("", "sum(increase("+expired+"{$nodes}[1d]))")).Decimals(0).Span(third),
				statPanel(2, "Oldest due key", units.Seconds,
					"Time since the deadline of the oldest key that is not swept yet. Normal: below a second. If not, check the panel 'Failed deletes'.",
					instantQuery("", "max(estorajed_expiry_overdue_seconds{$nodes})")).Thresholds(warnAt(threshold{60, "orange"})).Span(third),
				statPanel(3, "Largest clock error", units.Seconds,
					"Largest distance of a node's clock from the median. Normal: milliseconds. If not, check NTP on the node that the panel 'Own clock minus the median' shows.",
					instantQuery("", "max(abs(estorajed_expiry_clock_offset_seconds{$nodes}))")).Thresholds(warnAt(threshold{5, "orange"})).Span(third),
			}},
			{title: "The sweep", panels: panels{
				graph(10, "Keys expired", units.OpsPerSecond,
					"Deletes of due keys, by what found them. Normal: mostly the sweep. If reads find most keys, check the panel 'Age of the oldest due key'.",
					query("{{by}}", rate(expired, "$nodes", "by"))),
				graph(11, "Age of the oldest due key", units.Seconds,
					"Time since the deadline of the oldest key that a node has yet to sweep. Normal: below a second. If it grows without failed deletes, keys expire faster than the cluster can write.",
					query(byNode, "estorajed_expiry_overdue_seconds{$nodes}")),
				graph(12, "Failed deletes", units.OpsPerSecond,
					"Deletes of due keys that failed; the sweep repeats them. Normal: 0. If not, some keys have no quorum: run 'estorajed status'.",
					query(byNode, rate("estorajed_expiry_failures_total", "$nodes", "instance"))),
				graph(13, "Keys due soon, and tombstones", units.Short,
					"Copies that are due within ten minutes, and the tombstones of deleted keys. Normal: tombstones level off at the deletes of 90 seconds. If they keep growing, check that all nodes are up.",
					query("due soon", "sum(estorajed_expiry_queue_keys{$nodes})"), query("tombstones", "sum(estorajed_store_tombstones{$nodes})")).Span(half),
				graph(14, "Renewals by reads", units.OpsPerSecond,
					"Renewals under a rule of -expire with renew; each rewrites a value. Normal: only 'ok'. If 'error' appears, they are too many, or their keys have no quorum.",
					query("{{result}}", rate("estorajed_expiry_renewals_total", "$nodes", "result"))).Span(half),
			}},
			{title: "Clocks", panels: panels{
				graph(20, "Own clock minus the median", units.Seconds,
					"How far each node's wall clock is from the median of the clocks that it hears. Normal: milliseconds. If not, check NTP on that node.",
					query(byNode, "estorajed_expiry_clock_offset_seconds{$nodes}")).Span(half),
				graph(21, "Clocks heard", units.Short,
					"Clocks that each node hears, including its own. Normal: the number of nodes. If a member of a cluster hears only one, it deletes no expired key: check its connections.",
					query(byNode, "estorajed_expiry_clocks{$nodes}")).Span(half),
			}},
		},
	}
}
