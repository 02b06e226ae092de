package dashboards

import (
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/grafana/grafana-foundation-sdk/go/units"
)

// moveStuckSeconds is how long a partition must have been moving, in seconds, before the alert EstorajedMoveStuck can
// fire.
const moveStuckSeconds = 900

func ringBoard() board {
	const (
		held     = `sum by (instance) (estorajed_ring_partitions{$nodes})`
		expected = `(sum by (instance) (estorajed_ring_expected_partitions{$nodes}) > 0)`
	)
	return board{
		name:        "ring",
		title:       "Ring balance",
		description: "How much data each node holds, whether each node has its target share, and which moves are in progress.",
		sections: []section{
			{panels: panels{
				statPanel(1, "Unavailable keys", units.PercentUnit,
					"Share of keys that cannot be read or cannot be written, because too many of their copies are unreachable, lost or read-only. Normal: 0 %. If not, 'estorajed status' says why.",
					instantQuery("", unavailableShare)).
					Thresholds(warnAt(threshold{0.000001, "red"})),
				statPanel(2, "Under-replicated keys", units.PercentUnit,
					"Share of keys that have a quorum, but are missing a copy: it is unreachable, lost, damaged or still being filled. Normal: 0 %, except while a node restarts. If not, 'estorajed status' says when the copies will be back.",
					instantQuery("", underReplicatedShare)).
					Thresholds(warnAt(threshold{0.000001, "orange"})),
				statPanel(3, "Largest imbalance", units.PercentUnit,
					"Each node has a target share of the ring, based on its weight and zone. This panel shows the largest deviation of any node from its target. Normal: below 10 %. If not, partitions have yet to move; the section 'Rebalancing' shows the progress.",
					instantQuery("", `max(abs(sum by (instance) (estorajed_ring_partitions{$cluster}) / (sum by (instance) (estorajed_ring_expected_partitions{$cluster}) > 0) - 1))`)).
					Decimals(0).Thresholds(warnAt(threshold{0.1, "orange"})),
				namedStatPanel(4, "Busiest node", units.PercentUnit,
					"Store operations on the busiest node, relative to the mean of all nodes. Normal: below 150 % when all nodes have the same weight. A higher value means that a few keys receive most of the requests. If requests are slow, change the clients to spread them over more keys.",
					instantQuery(byNode, `topk(1, sum by (instance) (rate(estorajed_store_ops_total{$cluster}[5m])) / on () group_left () (avg(sum by (instance) (rate(estorajed_store_ops_total{$cluster}[5m]))) > 0))`)).
					Decimals(0).Thresholds(warnAt(threshold{1.5, "orange"})).NoValue("no requests"),
				namedStatPanel(5, "Fullest node", units.PercentUnit,
					"Each node's mean partition size, in bytes, is compared with the cluster's mean. This panel shows the highest ratio. Normal: below 120 %. If not, a few values are very large. No action is needed while the node's disk has free space.",
					instantQuery(byNode, `topk(1, sum by (instance) (estorajed_store_value_bytes{$cluster}) / (sum by (instance) (estorajed_ring_partitions{$cluster}) > 0) / on () group_left () (sum(estorajed_store_value_bytes{$cluster}) / sum(estorajed_ring_partitions{$cluster}) > 0))`)).
					Decimals(0).Thresholds(warnAt(threshold{1.2, "orange"})).NoValue("no values"),
				statPanel(6, "Nodes with an old ring", units.Short,
					"Nodes whose version of the ring has been out of date for at least a minute. Normal: 0, even while partitions move. Any nodes counted here are cut off from etcd; see the dashboard Cluster and etcd.",
					instantQuery("", `count(max(estorajed_ring_epoch{$cluster} offset 1m) - on () group_right () estorajed_ring_epoch{$cluster} > 0)`+orZero)).
					Thresholds(warnAt(threshold{1, "orange"})),
			}},
			{title: "Copies", panels: panels{
				graph(22, "Degraded and unavailable partitions", units.Short,
					"Partitions that are missing a complete copy, as seen by the nodes that serve the most keys. Normal: 0. Keys in 'degraded' partitions are served. In 'damaged' ones, the damaged keys cannot be read. 'read_only' ones take no writes, and 'unavailable' ones no reads either. If not 0, 'estorajed status' names the nodes.",
					query("{{state}}", `max by (state) (estorajed_ring_impaired_partitions{$cluster} and `+bestViews+`)`)).Span(half),
				graph(26, "Failures survived", units.Short,
					"How many more nodes may fail, whichever they are, while every key keeps a majority of complete copies. Normal: 1 with three copies, 2 with five. If it is lower, ask 'estorajed plan stop' before you stop a node.",
					query("further failures", `min(estorajed_ring_spare_copies{$cluster} and `+bestViews+`)`)).Span(half),
			}},
			{title: "Node comparison", panels: panels{
				barGauge(10, "Partitions, % of target", units.PercentUnit,
					"Partitions that a node holds, relative to its target share, which depends on its weight and zone. Normal: 90 to 110 %. If not, partitions have yet to move; the section 'Rebalancing' shows the progress.",
					instantQuery(byNode, held+" / "+expected)).Max(1.5).Thresholds(colourBelow("orange", threshold{0.9, "blue"}, threshold{1.1, "orange"})),
				barGauge(11, "Store operations", units.OpsPerSecond,
					"Reads and writes of copies at each node. Normal: proportional to the nodes' weights. If not, a few keys receive most of the requests. If requests are slow, change the clients to spread them over more keys.",
					instantQuery(byNode, rate("estorajed_store_ops_total", "$nodes", "instance"))),
				barGauge(12, "Keys", units.Short,
					"Number of keys stored on each node, excluding deleted keys. Normal: proportional to the nodes' weights. If not, partitions have yet to move, or a node has missed writes; see the dashboard Replication and repair.",
					instantQuery(byNode, `sum by (instance) (estorajed_store_keys{$nodes})`)),
				barGauge(13, "Data size", units.BytesIEC,
					"Bytes of all values at each node. Normal: proportional to the nodes' weights. If not, a few values are very large. No action is needed while the node's disk has free space.",
					instantQuery(byNode, `sum by (instance) (estorajed_store_value_bytes{$nodes})`)),
			}},
			{title: "Rebalancing", panels: panels{
				statPanel(30, "Partitions to move", units.Short,
					"Partitions that are not yet on their target nodes, including those that are moving now. Normal: 0, or falling after a drain, a weight change or a join. If not, 'estorajed status' says what prevents the moves.",
					instantQuery("", `max(estorajed_ring_misplaced_partitions{$cluster})`)),
				statPanel(31, "Moving now", units.Short,
					"Partitions that are being copied to other nodes. Normal: 0, or up to a few hundred while there are partitions to move. If partitions should move but none does, 'estorajed status' says why.",
					instantQuery("", `max(estorajed_ring_moving_partitions{$cluster})`)),
				statPanel(32, "Time remaining", units.Seconds,
					"Estimated time until all moves are done and all copies are filled, based on their recent speed. A drained node can be stopped once the moves are done. Normal: '-', which means that nothing is moving, or that there is no estimate yet. If the estimate grows, the nodes are busy: client requests take priority over moves. No action is needed unless 'Oldest active move' turns orange.",
					instantQuery("", `max(estorajed_ring_moves_expected_seconds{$cluster})`)).
					Mappings([]dashboard.ValueMapping{textMapping(map[string]colouredText{"0": {"-", "transparent"}})}),
				statPanel(33, "Oldest active move", units.Seconds,
					"Age of the oldest unfinished move. Normal: seconds to minutes. If not, 'estorajed status' says what the move is waiting for. The panel turns orange after 15 minutes.",
					instantQuery("", `max(estorajed_ring_oldest_move_seconds{$cluster})`)).Thresholds(warnAt(threshold{moveStuckSeconds, "orange"})),
				statPanel(34, "Moves rolled back, 1h", units.Short,
					"Moves that were rolled back. Normal: 0, except after 'estorajed cancel' or another change of plan. If not, the nodes that should receive the partitions are going down; start them.",
					instantQuery("", `max(round(increase(estorajed_ring_moves_total{$cluster,result="taken_back"}[1h])))`)).Thresholds(warnAt(threshold{1, "orange"})),
				statPanel(35, "Moves paused", units.NoUnit,
					"Whether somebody has paused or canceled all moves. Normal: 'no', except during maintenance. Run 'estorajed resume' to let partitions move again.",
					instantQuery("", `max(estorajed_ring_moves_held{$cluster})`)).
					Mappings([]dashboard.ValueMapping{textMapping(map[string]colouredText{"0": {"no", "transparent"}, "1": {"yes", "orange"}})}),
				graph(36, "Rebalancing backlog", units.Short,
					"Normal: 0, or falling to 0 after a drain, a weight change or a join. If the line stays flat above 0, 'estorajed status' says what prevents the moves.",
					query("to move", `max(estorajed_ring_misplaced_partitions{$cluster})`),
					query("moving now", `max(estorajed_ring_moving_partitions{$cluster})`)),
				graph(37, "Moves by result, 5m", units.Short,
					"Normal: only completed moves. The result 'taken_back' means that a receiving node went down, or that somebody changed the plan. If a receiving node is down, start it, and look in its log for why it stopped.",
					query("{{result}}", `max by (result) (increase(estorajed_ring_moves_total{$cluster}[5m]))`)),
				withLimitLine(graph(38, "Age of the oldest move", units.Seconds,
					"Normal: seconds to minutes, the time to copy a partition. An alert fires if the age is above the dashed line and the moves have stalled: none completes, and little data is copied. 'estorajed status' says what the move is waiting for.",
					query("oldest", `max(estorajed_ring_oldest_move_seconds{$cluster})`)), moveStuckSeconds),
			}},
			{title: "Over time", panels: panels{
				graph(20, "Partitions by node", units.Short,
					"Partitions of which a node holds a copy. Normal: flat lines, except while partitions move. An unexpected slope means that a node has joined, or that its weight or zone has changed. Run 'estorajed status' to see the nodes and the moves.",
					query(byNode, held)),
				graph(21, "Partitions as first replica", units.Short,
					"Partitions for which a node is first in the replica list. The first replica coordinates the writes that other nodes forward. Normal: proportional to the nodes' weights, and adding up to the total number of partitions. If not, partitions have yet to move. Run 'estorajed status' to see what prevents the moves.",
					query(byNode, `sum by (instance) (estorajed_ring_partitions{$nodes,role="primary"})`)),
				graph(23, "Ring epoch", units.NoUnit,
					"The epoch grows by one with each change of the ring. While partitions move, the ring changes every few seconds. Normal: the same on all nodes. A node that stays behind is cut off from etcd. See EstorajedEpochsDiffer in the runbook.",
					query(byNode, `max by (instance) (estorajed_ring_epoch{$nodes})`)),
				graph(24, "Rebalancing and repair traffic", units.BytesPerSecondIEC,
					"Bytes that nodes fetch for copies that are missing or outdated. Normal: 0, except while partitions move or after a node was down. Steady traffic at other times means that the copies are not converging. See EstorajedCopiesDiffer in the runbook.",
					query(byNode, rate("estorajed_repair_value_bytes_total", "$nodes", "instance"))).Span(half),
				graph(25, "Forwarded operations", units.OpsPerSecond,
					"Client operations that a node forwarded to another node. The reason 'no_copy' means that the forwarding node has no copy of the key. The reason 'preferred' means that the key was contended, so the write went to the key's first live replica. Normal: a low rate in a three-node cluster; 'no_copy' is more frequent in larger clusters. A high rate of 'preferred' indicates hot keys. If writes are slow, spread them over more keys.",
					query("{{reason}}", rate("estorajed_coordinator_forwards_total", "$nodes", "reason"))).Span(half),
			}},
		},
	}
}

// Each node reports its own view of the ring, and one that is cut off sees no key served. So the nodes that serve the
// most keys speak for the cluster.
const (
	unavailableShare     = `min(estorajed:unavailable_keys:ratio{$cluster})`
	bestViews            = `on (job, instance) estorajed:unavailable_keys:ratio{$cluster} == scalar(` + unavailableShare + `)`
	underReplicatedShare = `max(sum by (job, instance) (estorajed_ring_impaired_partitions{$cluster,state=~"degraded|damaged"}) / on (job, instance) (estorajed_ring_size_partitions{$cluster} > 0))`
)
