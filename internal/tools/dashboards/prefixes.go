package dashboards

import "github.com/grafana/grafana-foundation-sdk/go/units"

func prefixesBoard() board {
	const (
		byPrefix = "{{prefix}}"
		requests = "estorajed_prefix_requests_total"
		// Each node counts the whole cluster's keys, so sizes take the maximum, not the sum.
		used      = "max by (prefix) (estorajed_prefix_used_bytes{$nodes})"
		quotaUse  = "max by (prefix) (estorajed_prefix_quota_used_bytes{$nodes} / estorajed_prefix_quota_bytes{$nodes})"
		aYear     = "365 * 86400"
		needRules = " Only prefixes with a rule are told apart; * is all other keys."
	)
	untilFull := func(room, growth string) string {
		return "clamp(" + room + " / clamp_min(" + growth + ", 1e-9), 0, " + aYear + ")"
	}
	return board{
		name:        "prefixes",
		title:       "Prefixes",
		description: "Whose cache misses, who fills the disks, and when they will be full.",
		sections: []section{
			{panels: panels{
				barGauge(1, "Hit rate, 24 h", units.PercentUnit,
					"Share of the GET requests that found a value. Normal: above half for a build cache. If not, compare the panel 'Age at eviction' with the time between builds."+needRules,
					instantQuery(byPrefix, `sum by (prefix) (increase(`+requests+`{$nodes, result="hit"}[1d])) / (sum by (prefix) (increase(`+requests+`{$nodes, result=~"hit|miss"}[1d])) > 0)`)).Max(1),
				barGauge(2, "Size", units.BytesIEC,
					"Disk space that one copy of each prefix takes. Normal: what its team expects. If not, 'estorajed du PREFIX' shows its folders."+needRules,
					instantQuery(byPrefix, used)),
				barGauge(3, "Use of the quota", units.PercentUnit,
					"At 100 % writes get 413. Normal: below 90 %, or a little above for a quota that evicts. If not, see EstorajedQuotaLow in the runbook.",
					instantQuery(byPrefix, quotaUse)).Max(1).Thresholds(colourBelow("blue", threshold{0.97, "orange"})),
				barGauge(4, "Time until full", units.Seconds,
					"When the first disk, and each quota that does not evict, will be full at the pace of the last six hours; at most a year. Normal: weeks. If not, the panel 'Size over time' shows who grows.",
					instantQuery("first disk", "min("+untilFull("(estorajed_disk_free_bytes{$nodes} - estorajed_disk_reserve_bytes{$nodes})", "-deriv(estorajed_disk_free_bytes{$nodes}[6h])")+")"),
					instantQuery(byPrefix, "min by (prefix) ("+untilFull("(estorajed_prefix_quota_bytes{$nodes} - estorajed_prefix_quota_used_bytes{$nodes})", "deriv(estorajed_prefix_quota_used_bytes{$nodes}[6h])")+
						" and estorajed_prefix_quota_evicts{$nodes} == 0)")),
			}},
			{title: "Disk space", panels: panels{
				stackedGraph(10, "Size over time", units.BytesIEC,
					"Disk space that one copy of each prefix takes. Normal: caches level off at their quotas. A prefix that keeps growing needs a quota."+needRules,
					query(byPrefix, used)),
				withLimitLine(graph(11, "Use of the quota over time", units.PercentUnit,
					"At the dashed line, writes get 413. Normal: below it. If not, see EstorajedQuotaLow in the runbook.",
					query(byPrefix, quotaUse)), 1),
				graph(12, "Keys", units.Short,
					"Keys of each prefix. Each takes an inode on its replicas. Normal: depends on the workload.",
					query(byPrefix, "max by (prefix) (estorajed_prefix_keys{$nodes})")),
			}},
			{title: "Caches", panels: panels{
				graph(20, "Misses", units.RequestsPerSecond,
					"GET requests that found no value. Normal: a burst after a change that affects many builds. If they last, check the panel 'Age at eviction'.",
					query(byPrefix, rate(requests, `$nodes, result="miss"`, "prefix"))),
				graph(21, "Evictions", units.OpsPerSecond,
					"Entries that were evicted to free space. Normal: as many as new entries, once the cache is full.",
					query(byPrefix, rate("estorajed_prefix_evictions_total", "$nodes", "prefix"))),
				graph(22, "Age at eviction", units.Seconds,
					"How long an evicted entry had been unused. Normal: longer than the time between two builds. If not, raise the quota.",
					query(byPrefix, "min by (prefix) (estorajed_prefix_eviction_age_seconds{$nodes} and rate(estorajed_prefix_evictions_total{$nodes}[$__rate_interval]) > 0)")),
			}},
			{title: "Traffic", panels: panels{
				graph(30, "Writes and refusals", units.RequestsPerSecond,
					"'refused' is a full quota or disk, a value that is too long, or a token that may not do it. Normal: none are refused. If not, the web UI's view of requests says why.",
					query("{{prefix}} {{result}}", rate(requests, `$nodes, result=~"write|delete|refused"`, "prefix", "result"))),
				graph(31, "Bytes written and read", units.BytesPerSecondIEC,
					"The values that clients send and get. Normal: depends on the workload.",
					query("{{prefix}} written", rate("estorajed_prefix_written_bytes_total", "$nodes", "prefix")),
					query("{{prefix}} read", rate("estorajed_prefix_read_bytes_total", "$nodes", "prefix"))),
				graph(32, "Prefixes not counted", units.Short,
					"Prefixes whose latest list has failed on a node. Their sizes are old, and nothing is evicted there. Normal: 0. If not, run 'estorajed status'.",
					query(byNode, "sum by (instance) (1 - estorajed_prefix_counted{$nodes})")),
			}},
		},
	}
}
