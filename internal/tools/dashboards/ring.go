package dashboards

import (
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/grafana/grafana-foundation-sdk/go/units"
)

// stuckAfter is the age in seconds at which the alert EstorajedMoveStuck begins to consider a move.
const stuckAfter = 900

func ringBalance() board {
	const (
		held     = `sum by (instance) (estorajed_ring_partitions{$nodes})`
		expected = `(sum by (instance) (estorajed_ring_expected_partitions{$nodes}) > 0)`
	)
	return board{
		name:        "ring",
		title:       "Ring balance",
		description: "Which node holds how much, whether that is what it should hold, and what moves.",
		sections: []section{
			{panels: panels{
				number(1, "Keys not served", units.PercentUnit,
					"Share of all keys of which a majority of the copies is out of reach, so that they answer 503. Normal: 0 %. Otherwise: start the nodes that are down.",
					now("", `max(estorajed_ring_impaired_partitions{$cluster,state="unavailable"} / on (job, instance) (estorajed_ring_size_partitions{$cluster} > 0))`)).
					Thresholds(calm(step{0.000001, "red"})),
				number(2, "Keys that miss a copy", units.PercentUnit,
					"Share of all keys that are served, but of which a copy is out of reach. Normal: 0 %, and more while a node restarts. Otherwise: start the node that is down.",
					now("", `max(estorajed_ring_impaired_partitions{$cluster,state="degraded"} / on (job, instance) (estorajed_ring_size_partitions{$cluster} > 0))`)).
					Thresholds(calm(step{0.000001, "orange"})),
				number(3, "Largest imbalance", units.PercentUnit,
					"How far the worst node is from its share of the ring by weight and zone. Normal: below 10 %. Otherwise: partitions are still to move; What moves says how far they are.",
					now("", `max(abs(sum by (instance) (estorajed_ring_partitions{$cluster}) / (sum by (instance) (estorajed_ring_expected_partitions{$cluster}) > 0) - 1))`)).
					Decimals(0).Thresholds(calm(step{0.1, "orange"})),
				named(4, "Busiest node", units.PercentUnit,
					"Reads and writes of copies at the node that has most of them, 100 % being the mean of all. Normal: below 150 %, if weights are equal. Otherwise: a few keys take most of the requests.",
					now(byNode, `topk(1, sum by (instance) (rate(estorajed_store_ops_total{$cluster}[5m])) / on () group_left () (avg(sum by (instance) (rate(estorajed_store_ops_total{$cluster}[5m]))) > 0))`)).
					Decimals(0).Thresholds(calm(step{2, "orange"})).NoValue("no requests"),
				named(5, "Fullest node", units.PercentUnit,
					"Bytes of values at the node that has most of them for its share of the ring, 100 % being the mean of all. Normal: below 120 %. Otherwise: a few values are very large; nothing has to be done while its disk has room.",
					now(byNode, `topk(1, sum by (instance) (estorajed_store_value_bytes{$cluster}) / (sum by (instance) (estorajed_ring_partitions{$cluster}) > 0) / on () group_left () (sum(estorajed_store_value_bytes{$cluster}) / sum(estorajed_ring_partitions{$cluster}) > 0))`)).
					Decimals(0).Thresholds(calm(step{1.5, "orange"})).NoValue("no values"),
				number(6, "Nodes with an old ring", units.Short,
					"Nodes that lack a ring that others had a minute ago. Normal: 0, also while partitions move. Otherwise: they are cut off from etcd; see Cluster and etcd.",
					now("", `count(max(estorajed_ring_epoch{$cluster} offset 1m) - on () group_right () estorajed_ring_epoch{$cluster} > 0)`+orNone)).
					Thresholds(calm(step{1, "orange"})),
			}},
			{title: "Nodes side by side", panels: panels{
				bars(10, "Partitions held, against the share", units.PercentUnit,
					"What a node holds of the ring, 100 % being what its weight and zone ask for. Normal: 90 to 110 %. Otherwise: partitions are still to move; What moves says how far they are.",
					now(byNode, held+" / "+expected)).Max(1.5).Thresholds(from("orange", step{0.9, "blue"}, step{1.1, "orange"})),
				bars(11, "Work", units.OpsPerSecond,
					"Reads and writes of copies at each node. Normal: in proportion to the weights. Otherwise: a few keys take most of the requests.",
					now(byNode, rate("estorajed_store_ops_total", "$nodes", "instance"))),
				bars(12, "Keys", units.Short,
					"Keys with a value at each node. Normal: in proportion to the weights. Otherwise: partitions are still to move, or a node has missed writes; see Replication and repair.",
					now(byNode, `sum by (instance) (estorajed_store_keys{$nodes})`)),
				bars(13, "Values", units.BytesIEC,
					"Bytes of all values at each node. Normal: in proportion to the weights. Otherwise: a few values are very large.",
					now(byNode, `sum by (instance) (estorajed_store_value_bytes{$nodes})`)),
			}},
			{title: "What moves", panels: panels{
				number(30, "Partitions to move", units.Short,
					"Partitions that are not yet where they should be, those that move now included. Normal: 0, and falling after a drain, a new weight or a new node. Otherwise: 'estorajed status' says what prevents the moves.",
					now("", `max(estorajed_ring_misplaced_partitions{$cluster})`)),
				number(31, "Moving now", units.Short,
					"Partitions that are being copied to other nodes. Normal: 0, and some dozens at a time while there are partitions to move. Otherwise: none moves although some should: 'estorajed status' says why.",
					now("", `max(estorajed_ring_moving_partitions{$cluster})`)),
				number(32, "Done in", units.Seconds,
					"Time until no partition is left to move, if it goes on as it has gone. A drained node can be stopped then. Normal: a dash while nothing moves, and until the first partitions have arrived. Otherwise: if it grows, the nodes are busy, and moves leave them to their clients.",
					now("", `max(estorajed_ring_moves_expected_seconds{$cluster})`)).
					Mappings([]dashboard.ValueMapping{words(map[string]word{"0": {"-", "transparent"}})}),
				number(33, "Longest move", units.Seconds,
					"How long the partition that has been moving for longest has been doing so. Normal: seconds to minutes. Otherwise: 'estorajed status' says what it waits for.",
					now("", `max(estorajed_ring_oldest_move_seconds{$cluster})`)).Thresholds(calm(step{stuckAfter, "orange"})),
				number(34, "Taken back, in an hour", units.Short,
					"Moves that ended where they began. Normal: 0, and more after 'estorajed cancel' or another change of plan. Otherwise: nodes that should take partitions go away; start them.",
					now("", `max(round(increase(estorajed_ring_moves_total{$cluster,result="taken_back"}[1h])))`)).Thresholds(calm(step{1, "orange"})),
				number(35, "Moves are held", units.NoUnit,
					"Whether somebody has paused or canceled all moves. Normal: no, and yes during maintenance. Otherwise: 'estorajed resume' lets partitions move again.",
					now("", `max(estorajed_ring_moves_held{$cluster})`)).
					Mappings([]dashboard.ValueMapping{words(map[string]word{"0": {"no", "transparent"}, "1": {"yes", "orange"}})}),
				graph(36, "Partitions that are still to move", units.Short,
					"Normal: 0, and a line that falls to 0 after a drain, a new weight or a new node. Otherwise: if it stays level, 'estorajed status' says what prevents the moves.",
					query("to move", `max(estorajed_ring_misplaced_partitions{$cluster})`),
					query("moving now", `max(estorajed_ring_moving_partitions{$cluster})`)),
				graph(37, "Moves that ended, within 5 minutes", units.Short,
					"Normal: completed ones while there are partitions to move. Otherwise: taken_back: a node that should take partitions went away, or somebody changed the plan.",
					query("{{result}}", `max by (result) (increase(estorajed_ring_moves_total{$cluster}[5m]))`)),
				limited(graph(38, "Age of the oldest move", units.Seconds,
					"Normal: seconds to minutes, as long as a partition takes to be copied. Otherwise: above the dashed line an alert fires if nothing arrives; 'estorajed status' says what the move waits for.",
					query("oldest", `max(estorajed_ring_oldest_move_seconds{$cluster})`)), stuckAfter),
			}},
			{title: "Over time", panels: panels{
				graph(20, "Partitions by node", units.Short,
					"Partitions of which a node holds a copy. Normal: level lines, and slopes while partitions move. Otherwise: a slope that nobody asked for means that a node has joined, or has another weight or zone.",
					query(byNode, held)),
				graph(21, "Partitions in which a node comes first", units.Short,
					"The first node of a partition coordinates the writes that other nodes forward. Normal: in proportion to the weights; all together they are the ring. Otherwise: partitions are still to move.",
					query(byNode, `sum by (instance) (estorajed_ring_partitions{$nodes,role="primary"})`)),
				graph(22, "Partitions that miss copies", units.Short,
					"Partitions of which some copy is out of reach, as the node sees it that is worst off. Normal: 0. Otherwise: degraded ones are served; of the unavailable ones no key is.",
					query("{{state}}", `max by (state) (estorajed_ring_impaired_partitions{$cluster})`)),
				graph(23, "Epoch of the ring", units.NoUnit,
					"It grows by one with each change of the ring, so every few seconds while partitions move. Normal: the same on all nodes. Otherwise: a node whose line stays behind is cut off from etcd.",
					query(byNode, `max by (instance) (estorajed_ring_epoch{$nodes})`)),
				graph(24, "Values that move", units.BytesPerSecondIEC,
					"Bytes that nodes fetch for copies that are missing or old. Normal: 0, and more while partitions move or after a node was away. Otherwise: steady traffic without a cause means that copies do not come to agree.",
					query(byNode, rate("estorajed_repair_value_bytes_total", "$nodes", "instance"))),
				graph(25, "Operations handed to another node", units.OpsPerSecond,
					"Operations that their entry node forwarded. no_copy: it has no copy of the key. preferred: others were writing the key. Normal: few with three nodes; no_copy grows with the cluster. Otherwise: many preferred ones mean hot keys.",
					query("{{reason}}", rate("estorajed_coordinator_forwards_total", "$nodes", "reason"))),
			}},
		},
	}
}
