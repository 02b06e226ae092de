package dashboards

import "github.com/grafana/grafana-foundation-sdk/go/units"

func listsBoard() board {
	const (
		requests = "estorajed_list_requests_total"
		duration = "estorajed_list_duration_seconds"
		lists    = `$nodes,format!="tar"`
		exports  = `$nodes,format="tar"`
		failed   = `,result=~"unavailable|overload|error"`
	)
	lastDay := func(counter, matchers string) target {
		return instantQuery("", "sum(increase("+counter+"{"+matchers+"}[1d]))")
	}
	return board{
		name:        "lists",
		title:       "Lists and exports",
		description: "Whether lists and exports finish, how long they take, and what slows them.",
		sections: []section{
			{panels: panels{
				statPanel(1, "Lists, median", units.Seconds,
					"Median duration of complete lists. Normal: milliseconds for a page, seconds for a million keys. If not, check the panels under 'What lists wait for'.",
					instantQuery("", recentQuantile("0.5", duration, lists))).NoValue("no lists"),
				statPanel(2, "Failed lists, 24 h", units.Short,
					"Lists that the cluster refused or cut off. Normal: 0. If not, check the panel 'Answers of the nodes' indexes', and look for 'failed request' in the log.",
					lastDay(requests, lists+failed)).Decimals(0).Thresholds(warnAt(threshold{1, "orange"})),
				statPanel(3, "Complete exports, 24 h", units.Short,
					"Exports that reached their end. Normal: at least 1 with nightly backups. If not, check the log of the job that makes the backups.",
					lastDay(requests, exports+`,result="ok"`)).Decimals(0),
				statPanel(4, "Failed exports, 24 h", units.Short,
					"Exports that the cluster refused or cut off; 'estorajed export' then resumes with a new request. Normal: 0. If not, check that the last backup is complete.",
					lastDay(requests, exports+failed)).Decimals(0).Thresholds(warnAt(threshold{1, "orange"})),
				statPanel(5, "Keys exported, 24 h", units.Short,
					"Keys in the exports that have ended. Normal: the number of keys in the cluster, for each backup. If not, check the prefix and the token of the backup.",
					lastDay("estorajed_list_keys_total", exports)).Decimals(0),
				statPanel(6, "Bytes exported, 24 h", units.BytesIEC,
					"Size of the exports that have ended, before compression. Normal: the size of the values plus about 2 KiB for each key. If it grows, check the free space where backups are kept.",
					lastDay("estorajed_list_bytes_total", exports)),
			}},
			{title: "Lists and exports", panels: panels{
				graph(10, "Lists by format and result", units.RequestsPerSecond,
					"Lists that have ended; the format 'tar' is an export. Normal: only 'ok', and 'client' for clients that left early. If 'unavailable' appears, check the panel 'Answers of the nodes' indexes'. If 'overload' appears, run fewer lists at a time.",
					query("{{format}}: {{result}}", rate(requests, "$nodes", "format", "result")+" > 0")).NoValue("no lists"),
				graph(11, "Duration of lists, p99", units.Seconds,
					"Duration of complete lists, including waits for the client. Normal: follows the number of keys listed. If not, check the panels below, and the tombstones on the dashboard Store and disk. Dots link to traces.",
					exemplarQuery("{{format}}", rareEventP99(duration, "$nodes", "format"))).NoValue("no lists"),
				graph(12, "Keys listed", units.OpsPerSecond,
					"Keys and folders in lists and exports, counted when the request ends. Normal: depends on the workload; a long export shows as one peak. If clients list all keys often, give them a prefix or a limit.",
					query("{{format}}", rate("estorajed_list_keys_total", "$nodes", "format"))),
			}},
			{title: "What lists wait for", panels: panels{
				graph(20, "Answers of the nodes' indexes", units.OpsPerSecond,
					"Requests for a range of a node's index, by result. Normal: 'ok', some 'abandoned' for slow nodes, and 'stale' during moves. If 'building' appears, see the progress in 'estorajed status'. If 'unsupported' appears, finish the upgrade. If 'error' appears, check that all nodes are up.",
					query("{{result}}", rate("estorajed_list_scans_total", "$nodes", "result"))),
				graph(21, "Scan latency, p99", units.Seconds,
					"Time until a range of an index has arrived, by the node that asked. Normal: a few milliseconds. If not, check the processors and disks in the table on the dashboard Overview. Dots link to traces.",
					exemplarQuery(byNode, p99("estorajed_list_scan_duration_seconds", "$nodes", "instance"))).NoValue("no lists"),
				graph(22, "Keys read one by one", units.OpsPerSecond,
					"Keys that lists had to read, because no majority of their replicas agreed. Normal: far below the keys listed. If not, a replica is behind: check the dashboard Replication and repair.",
					query(byNode, rate("estorajed_list_reads_total", "$nodes", "instance"))),
			}},
		},
	}
}
