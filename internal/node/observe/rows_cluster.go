package observe

import (
	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/replication/rebalance"
)

// This file holds the rows of the metrics catalogue for members, etcd and moves.

func (f *families) cluster() []telemetry.Metric {
	return []telemetry.Metric{
		{
			Name: "cluster_members", Unit: "nodes",
			Help:   "Cluster members known to this node.",
			Use:    "Should be the same on all nodes. /_nodes_discovery may list fewer nodes.",
			Target: telemetry.GaugeOf(func(s cluster.Status) float64 { return float64(s.Members) }),
		},
		{
			Name: "cluster_voters", Unit: "nodes",
			Help:   "Nodes that are voting members of etcd.",
			Use:    "The membership and the ring can change only while a majority of the voters is healthy.",
			Target: telemetry.GaugeOf(func(s cluster.Status) float64 { return float64(len(s.Voters)) }),
		},
		{
			Name: "cluster_healthy_voters", Unit: "nodes", Essential: true,
			Help:   "Voters that answer this node and report that etcd has a leader.",
			Use:    "If it is less than a majority of cluster_voters, start the missing voters. Keys are still served.",
			Target: telemetry.GaugeOf(healthyVoters),
		},
		{
			Name: "cluster_is_voter", Unit: "0 or 1",
			Help:   "1 while this node is an etcd voter.",
			Use:    "The sum over all nodes is the number of running voters. Compare it with cluster_voters.",
			Target: telemetry.FlagOf(func(s cluster.Status) bool { return s.IsVoter }),
		},
		{
			Name: "cluster_has_leader", Unit: "0 or 1", Essential: true,
			Help:   "1 while at least one reachable voter reports that etcd has a leader.",
			Use:    "If it stays 0 for more than a few seconds, the voters have no majority. Keys are still served, but the cluster cannot be changed.",
			Target: telemetry.FlagOf(func(s cluster.Status) bool { return s.HasLeader }),
		},
		{
			Name: "cluster_connected", Unit: "0 or 1", Essential: true,
			Help:   "1 if this node has loaded the cluster state from etcd and watches it.",
			Use:    "If 0, the node uses the last cluster state that it saw. /_cluster_status and the log give the cause.",
			Target: telemetry.FlagOf(func(s cluster.Status) bool { return s.Connected }),
		},
		{
			Name: "cluster_watch_restarts_total", Unit: "restarts",
			Help:   "Times that the etcd watch broke and the cluster state was reloaded.",
			Use:    "A few are normal when a voter restarts. A steady rise means that the network to the voters is unreliable.",
			Target: telemetry.CounterOf(func(s cluster.Status) float64 { return float64(s.WatchRestarts) }),
		},
		{
			Name: "cluster_etcd_failed", Unit: "0 or 1", Essential: true,
			Help:   "1 while this node's etcd has failed, and it uses the other voters.",
			Use:    "Fix the cause that /_ready and the log report. If cluster_etcd_next_try_seconds is counting down, etcd restarts automatically. If not, restart the node.",
			Target: telemetry.FlagOf(func(s cluster.Status) bool { return s.Failed != nil }),
		},
		{
			Name: "cluster_etcd_next_try_seconds", Unit: "seconds",
			Help:   "Time until a failed etcd is restarted; 0 if it runs, or the node needs a restart.",
			Use:    "Shows how long to wait after fixing the cause of the failure.",
			Target: telemetry.GaugeOf(func(s cluster.Status) float64 { return s.NextTry.Seconds() }),
		},
		{
			Name: "cluster_etcd_tries_total", Unit: "tries",
			Help:   "Attempts to restart this node's own etcd after a failure.",
			Use:    "If it rises for hours, the cause of the failure has not been fixed.",
			Target: telemetry.CounterOf(func(s cluster.Status) float64 { return float64(s.Tries) }),
		},
		{
			Name: "cluster_etcd_full", Unit: "0 or 1",
			Help:   "1 while etcd is at its quota and rejects changes; keys are still served.",
			Use:    "The etcd leader frees space automatically within seconds. If the value stays 1, see the leader's log.",
			Target: telemetry.FlagOf(func(s cluster.Status) bool { return s.Full }),
		},
		{
			Name: "cluster_etcd_alarms", Unit: "alarms",
			Help:   "Active alarms of etcd, such as CORRUPT and NOSPACE; keys are still served.",
			Use:    "The etcd leader clears both automatically within seconds. If the value stays above 0, /_ready says what to do.",
			Target: telemetry.GaugeOf(func(s cluster.Status) float64 { return float64(len(s.Alarms)) }),
		},
		{
			Name: "cluster_guard_gaps", Unit: "guards",
			Help:   "Guards (tokens, TLS, client certificates) that some nodes demand of clients, and others do not.",
			Use:    "Above 0, all keys can be reached without that guard. /_ready names the nodes.",
			Target: telemetry.GaugeOf(func(s cluster.Status) float64 { return float64(len(s.GuardGaps)) }),
		},
		{
			Name: "cluster_lease_remaining_seconds", Unit: "seconds",
			Help:   "Time until this node's liveness lease in etcd expires; 0 if there is none.",
			Use:    "If it drops below a few seconds, etcd is not answering in time.",
			Target: telemetry.GaugeOf(func(s cluster.Status) float64 { return s.Lease.Seconds() }),
		},
		{
			Name: "ring_epoch", Unit: "epoch", Essential: true,
			Help:   "Epoch of this node's latest ring table; 0 if none.",
			Use:    "If nodes disagree for more than a few seconds, those with a lower epoch are cut off from etcd.",
			Target: telemetry.GaugeOf(func(s cluster.Status) float64 { return float64(s.Epoch) }),
		},
		{
			Name: "ring_size_partitions", Unit: "partitions",
			Help:   "Total number of partitions in this node's ring table.",
			Use:    "Divide ring_impaired_partitions by this number to get the share of keys that are degraded or unavailable.",
			Target: telemetry.GaugeOf(func(s cluster.Status) float64 { return float64(s.Partitions) }),
		},
		{
			Name: "ring_partitions", Unit: "partitions", Labels: []telemetry.Label{Roles}, Essential: true,
			Help: "Partitions that this node holds, as first replica (primary) or another.",
			Use:  "The primary partitions of all nodes add up to the value of the -partitions flag. Each node's share depends on its -weight.",
			Target: telemetry.GaugesOf(func(s cluster.Status) []float64 {
				return []float64{RolePrimary: float64(s.Primary), RoleReplica: float64(s.Replicas)}
			}),
		},
		{
			Name: "ring_expected_partitions", Unit: "partitions", Labels: []telemetry.Label{Roles},
			Help: "Partitions that this node should hold, given its weight and zone.",
			Use:  "In a balanced ring, ring_partitions is within 1 of this number. A larger gap means that partitions have yet to move; see ring_misplaced_partitions.",
			Target: telemetry.GaugesOf(func(s cluster.Status) []float64 {
				return []float64{RolePrimary: s.ExpectedPrimary, RoleReplica: s.ExpectedReplicas}
			}),
		},
		{
			Name: "ring_impaired_partitions", Unit: "partitions", Labels: []telemetry.Label{Impairments}, Essential: true,
			Help:   "Partitions of the whole ring that lack a complete copy.",
			Use:    "A copy that is unreachable, lost, still being filled, damaged or read-only counts as missing. Each partition counts under its worst state. 'degraded': all keys are served. 'damaged': the damaged keys cannot be read. 'read_only': writes have no quorum. 'unavailable': reads have none either. 'estorajed status' says why.",
			Target: telemetry.GaugesOf(impairedPartitions),
		},
		{
			Name: "ring_spare_copies", Unit: "copies",
			Help:   "Complete copies beyond a majority in the ring's worst partition.",
			Use:    "So many more nodes may fail, whichever they are. At 0, stop no node without asking 'estorajed plan stop'.",
			Target: telemetry.GaugeOf(func(s spareCopies) float64 { return float64(max(s, 0)) }),
		},
	}
}

func (f *families) rebalance() []telemetry.Metric {
	return []telemetry.Metric{
		{
			Name: "ring_misplaced_partitions", Unit: "partitions", Essential: true,
			Help:   "Partitions of the ring that are moving, or have yet to move.",
			Use:    "Should return to 0 after a drain or a weight change. If it does not, 'estorajed status' shows what blocks the moves.",
			Target: telemetry.GaugeOf(func(s rebalance.Status) float64 { return float64(s.Misplaced) }),
		},
		{
			Name: "ring_moving_partitions", Unit: "partitions",
			Help:   "Partitions of the whole ring that are being moved to other nodes.",
			Use:    "Only a few move at a time. A write to a moving partition needs a majority of its old nodes and a majority of its new nodes.",
			Target: telemetry.GaugeOf(func(s rebalance.Status) float64 { return float64(len(s.Moves)) }),
		},
		{
			Name: "ring_moves_total", Unit: "moves", Labels: []telemetry.Label{MoveResults},
			Help: "Partition moves that have ended, as seen by this node.",
			Use:  "If the count for 'taken_back' rises, moves are being rolled back because their target nodes go down.",
			Target: telemetry.CountersOf(func(s rebalance.Status) []float64 {
				return []float64{MoveCompleted: float64(s.Completed), MoveRolledBack: float64(s.RolledBack)}
			}),
		},
		{
			Name: "ring_oldest_move_seconds", Unit: "seconds", Essential: true,
			Help:   "Age of the oldest unfinished partition move; 0 if there is none.",
			Use:    "Minutes are normal for large partitions. If a move takes longer and no keys are being copied, 'estorajed status' shows what it is waiting for.",
			Target: telemetry.GaugeOf(func(s rebalance.Status) float64 { return s.Oldest().Seconds() }),
		},
		{
			Name: "ring_moves_expected_seconds", Unit: "seconds",
			Help:   "Estimated time until all moves and copies are done; 0 if none is left, or unknown.",
			Use:    "Shows how soon a draining node can be stopped, or how soon the copies of a lost disk are back.",
			Target: telemetry.GaugeOf(func(s rebalance.Status) float64 { return s.TimeLeft.Seconds() }),
		},
		{
			Name: "ring_moves_held", Unit: "0 or 1",
			Help:   "1 while all moves are paused or canceled.",
			Use:    "If it is still 1 after maintenance, run 'estorajed resume'.",
			Target: telemetry.FlagOf(func(s rebalance.Status) bool { return s.Paused || s.Canceled }),
		},
	}
}
