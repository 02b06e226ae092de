package observe

import (
	"runtime"

	"github.com/estorajed/estorajed/internal/telemetry"
)

// This file holds rows of the metrics catalogue, grouped by area. The Help and Use texts are written for operators.

func (f *families) http() []telemetry.Metric {
	bodyLabels := []telemetry.Label{label(Routes.Name, []string{Routes.Values[RouteKey], "other"})}
	return []telemetry.Metric{
		{
			Name: "http_requests_total", Unit: "requests", Labels: []telemetry.Label{Routes, Methods, Codes}, Essential: true, Fold: foldRequestCode, Target: &f.HTTPRequests,
			Help: "Requests answered, by status code; 499 means that the client disconnected first.",
			Use:  "The rate shows the load. The share of 5xx on /{key} counts against the error budget.",
		},
		{
			Name: "http_request_duration_seconds", Unit: "seconds", Labels: []telemetry.Label{Routes, Methods, CodeClasses}, Essential: true, Fold: foldRequest,
			Buckets: telemetry.DurationBuckets(), Lazy: hideUnusedDuration, Target: &f.HTTPDuration,
			Help: "Time from receiving the request header to sending the last byte of the response.",
			Use:  "Watch p50, p99 and p99.9 by route and method. Exemplars link to traces.",
		},
		{
			Name: "http_requests_in_flight", Unit: "requests", Labels: []telemetry.Label{Routes}, Essential: true, Target: &f.HTTPInFlight,
			Help: "Requests currently being served.",
			Use:  "If it grows while the request rate is steady, requests are taking longer.",
		},
		{
			Name: "http_request_body_bytes", Unit: "bytes", Labels: bodyLabels, Buckets: sizeBuckets(), Target: &f.HTTPRequestBytes,
			Help: "Bytes read from each non-empty request body.",
			Use:  "The rate of the sum is the incoming bandwidth. The distribution shows how large values are.",
		},
		{
			Name: "http_response_body_bytes", Unit: "bytes", Labels: bodyLabels, Buckets: sizeBuckets(), Target: &f.HTTPResponseBytes,
			Help: "Bytes sent per non-empty response body.",
			Use:  "The rate of the sum is the outgoing bandwidth.",
		},
		{
			Name: "http_requests_rejected_total", Unit: "requests", Labels: []telemetry.Label{Rejections}, Target: &f.HTTPRejected,
			Help: "Requests that were refused before any work was done for them.",
			Use:  "If the reason is 'overload', slow the clients down or use faster machines. 'bad_key', 'bad_request' and 'too_large' mean that a client sends invalid requests. 'unauthorized' means that a client has no valid token. 'forbidden' means that the token does not allow the request.",
		},
		{
			Name: "http_slow_requests_total", Unit: "requests", Labels: []telemetry.Label{Routes}, Target: &f.HTTPSlow,
			Help: "Requests that exceeded the slow-request threshold.",
			Use:  "Look for 'slow request' in the log: the lines carry trace ids.",
		},
		{
			Name: "http_panics_total", Unit: "panics", Target: &f.HTTPPanics,
			Help: "Requests that ended in a panic, which was caught and answered with 500.",
			Use:  "Every panic is a bug. The log has the stack trace.",
		},
		{
			Name: "http_connections", Unit: "connections", Target: &f.HTTPConnections,
			Help: "Open connections of clients, up to http_connections_limit.",
			Use:  "At the limit, further connections are closed after one request, and may get 429.",
		},
		{
			Name: "http_connections_limit", Unit: "connections", Target: &f.HTTPConnectionsLimit,
			Help: "How many connections of clients may stay open.",
			Use:  "If it is below 4096, raise the limit of file descriptors.",
		},
		{
			Name: "http_token_file_refused", Unit: "0 or 1", Target: &f.TokensRefused,
			Help: "1 while the token file is invalid; the node keeps using the last valid version.",
			Use:  "If 1, revoked tokens may still work. The log names the invalid line.",
		},
	}
}

func (f *families) coordinator() []telemetry.Metric {
	return []telemetry.Metric{
		{
			Name: "coordinator_ops_total", Unit: "operations", Labels: []telemetry.Label{Ops, Consistency, Results}, Essential: true, Fold: foldOperation, Target: &f.CoordinatorOps,
			Help: "Operations on keys, by result.",
			Use:  "The results 'unavailable', 'unknown', 'full', 'overload', 'damaged' and 'error' are the node's fault. The results 'ok', 'not_found' and 'precondition' are normal. The result 'client' means that the client disconnected or sent a broken body.",
		},
		{
			Name: "coordinator_op_duration_seconds", Unit: "seconds", Labels: []telemetry.Label{Ops, Consistency}, Essential: true, Fold: foldOperation,
			Buckets: telemetry.DurationBuckets(), Target: &f.CoordinatorDuration,
			Help: "Duration of an operation; a get is timed to its first byte.",
			Use:  "Compare with http_request_duration_seconds: the difference is time spent on the client's connection.",
		},
		{
			Name: "coordinator_quorum_duration_seconds", Unit: "seconds", Labels: []telemetry.Label{Phases}, Fold: foldCoordinatorPhase, Buckets: telemetry.DurationBuckets(), Target: &f.QuorumDuration,
			Help: "Time from the start of a Paxos phase until enough replicas had answered.",
			Use:  "The phase 'accept' waits for the replicas' disks. The phases 'prepare' and 'look' (reading the replicas' state) wait mainly for the network.",
		},
		{
			Name: "coordinator_silences_total", Unit: "messages", Labels: []telemetry.Label{Phases}, Fold: foldCoordinatorPhase, Target: &f.ReplicaSilences,
			Help: "Messages to replicas that got no answer.",
			Use:  "Rises when replicas are down, damaged or too slow. The remaining replicas may still form a quorum.",
		},
		{
			Name: "coordinator_turn_wait_seconds", Unit: "seconds", Buckets: telemetry.DurationBuckets(), Target: &f.TurnWait,
			Help: "Time that writes waited for earlier writes of the same key at this node.",
			Use:  "High values mean that most writes go to a few keys.",
		},
		{
			Name: "coordinator_folded_writes_total", Unit: "writes", Labels: []telemetry.Label{FoldResults}, Target: &f.FoldedWrites,
			Help: "Queued writes of one key that tried to share a round, by whether the round succeeded.",
			Use:  "'shared' rises with a hot key: up to eight writes then cost one sync. 'split' writes went on alone, because the key was new, another node was writing it, or the round failed.",
		},
		{
			Name: "coordinator_overloads_total", Unit: "operations", Labels: []telemetry.Label{Overloads}, Target: &f.CoordinatorOverload,
			Help: "Operations rejected because the node, or the queue for their key, was overloaded.",
			Use:  "The label value 'operations' means that the whole node is overloaded: slow the clients down, or use faster machines. 'turn' means that too many clients write the same key. The label value 'patience' is unused and always 0.",
		},
		{
			Name: "coordinator_late_answers_total", Unit: "answers", Labels: []telemetry.Label{Nodes}, Target: &f.CoordinatorLate,
			Help: "Times that a peer was so slow to answer that this node asked other replicas instead.",
			Use:  "If the same peer stands out on all nodes, its disk or its network is slow.",
		},
		{
			Name: "coordinator_forwards_total", Unit: "operations", Labels: []telemetry.Label{Forwards}, Target: &f.Forwards,
			Help: "Operations forwarded to another node, because this node has no copy of the key or the key is contended.",
			Use:  "If the rate for 'no_copy' is high, clients can save a hop by asking a node that has a copy. The reason 'preferred' means that the key was written recently, so its first live replica coordinates the write. Recently means within 50 ms, or within 10 s if the earlier write changed nothing.",
		},
		{
			Name: "coordinator_promises_total", Unit: "operations", Target: &f.Promises,
			Help: "Unused; always 0.",
			Use:  "Retained so that existing queries keep working.",
		},
		{
			Name: "coordinator_takeovers_total", Unit: "turns", Labels: []telemetry.Label{Takeovers}, Target: &f.Takeovers,
			Help: "Times that another coordinator took over an unfinished operation.",
			Use:  "The causes 'late' and 'lost' mean that the previous coordinator hung or died during the operation. 'unreachable' means that the coordinator was already down, but this node had not noticed yet.",
		},
		{
			Name: "coordinator_hedges_total", Unit: "messages", Target: &f.Hedges,
			Help: "Messages sent to additional replicas after a late answer, a failure or a disagreement.",
			Use:  "A steady rate while no node is down means that a replica is slow.",
		},
		{
			Name: "coordinator_operations", Unit: "operations", Target: &f.Operations,
			Help: "Operations in progress, including queued ones.",
			Use:  "Compare with coordinator_limit_operations to see how close the node is to overload.",
		},
		{
			Name: "coordinator_limit_operations", Unit: "operations", Target: &f.OperationsLimit,
			Help: "Maximum number of concurrent operations.",
			Use:  "Compare with coordinator_operations.",
		},
		{
			Name: "coordinator_waiting_operations", Unit: "operations", Target: &f.TurnsWaiting,
			Help: "Writes queued behind another write of the same key.",
			Use:  "If it grows, writes to a key arrive faster than they complete.",
		},
	}
}

func (f *families) register() []telemetry.Metric {
	return []telemetry.Metric{
		{
			Name: "register_ballot_conflicts_total", Unit: "conflicts", Labels: []telemetry.Label{Phases}, Target: &f.RegisterConflicts,
			Help: "Messages that a replica refused because it had seen a higher ballot.",
			Use:  "Rises when several coordinators work on the same key at once.",
		},
		{
			Name: "register_retries_total", Unit: "rounds", Target: &f.RegisterRetries,
			Help: "Paxos rounds after an operation's first round.",
			Use:  "Rises with ballot conflicts, and when the accept phase of a write is interrupted.",
		},
		{
			Name: "register_settles_total", Unit: "rounds", Target: &f.RegisterSettles,
			Help: "Paxos rounds that proposed a key's state again, because it was unknown whether a majority had accepted it.",
			Use:  "A steady rate while no node is down means that reads overlap with writes of the same keys.",
		},
		{
			Name: "register_unknown_total", Unit: "writes", Target: &f.RegisterUnknown,
			Help: "Writes whose outcome is unknown: they may or may not take effect.",
			Use:  "Clients got 504. They must repeat the same conditional write until the answer is definite.",
		},
		{
			Name: "register_overwrites_total", Unit: "writes", Target: &f.RegisterOverwrites,
			Help: "Writes that replaced a value that was unreadable because too many of its copies were damaged.",
			Use:  "The old value is lost, unless it survives in quarantine/ or in an older copy. Check the disks.",
		},
	}
}

func (f *families) replica() []telemetry.Metric {
	return []telemetry.Metric{
		{
			Name: "replica_wait_seconds", Unit: "seconds", Labels: []telemetry.Label{Phases}, Buckets: telemetry.DurationBuckets(), Target: &f.ReplicaWait,
			Help: "Time that messages to this replica waited for a key's lock, which is held during disk I/O.",
			Use:  "High values mean many concurrent requests for the same keys.",
		},
		{
			Name: "replica_waiting_requests", Unit: "requests", Target: &f.ReplicaWaiting,
			Help: "Messages waiting for a per-key lock.",
			Use:  "If it grows, the disk is not keeping up.",
		},
		{
			Name: "replica_promises", Unit: "keys", Target: &f.ReplicaPromises,
			Help: "Keys for which the replica holds in-memory Paxos state, such as a promise.",
			Use:  "Indicates memory use. Old promises are dropped automatically.",
		},
		{
			Name: "replica_proven_tombstones", Unit: "keys", Target: &f.ReplicaProven,
			Help: "Tombstones that every replica is known to hold; they are removed once they are old enough.",
			Use:  "If it grows for minutes, some node's clock is far ahead.",
		},
		{
			Name: "replica_clock_ahead_seconds", Unit: "seconds", Target: &f.ReplicaAhead,
			Help: "How far the hybrid logical clock is ahead of the system clock.",
			Use:  "Much more than a few seconds means that some node's clock is, or was, wrong.",
		},
		{
			Name: "replica_clock_ignored_step_seconds", Unit: "seconds", Target: &f.ReplicaStep,
			Help: "How far the system clock has jumped ahead without the node following it.",
			Use:  "If not 0, correct the clock. If the new time is right, restart the node.",
		},
		{
			Name: "replica_fetches_total", Unit: "values", Labels: []telemetry.Label{DoneFailed}, Target: &f.ReplicaFetches,
			Help: "Attempts to fetch a value from another replica, because the local copy did not have the required version.",
			Use:  "Rises after outages, and when register_settles_total rises. The result 'error' means that no replica with the value could deliver it.",
		},
		{
			Name: "replica_ceiling_raises_total", Unit: "raises", Labels: []telemetry.Label{DoneFailed}, Target: &f.CeilingRaises,
			Help: "Attempts to raise the ceiling, the on-disk upper bound of all promised ballots.",
			Use:  "Expect one every few seconds while there are writes.",
		},
		{
			Name: "replica_ceiling_raise_duration_seconds", Unit: "seconds", Buckets: telemetry.DurationBuckets(), Target: &f.CeilingDuration,
			Help: "Time to persist a new ceiling, the upper bound of all promised ballots.",
			Use:  "If it takes more than a few seconds, writes are delayed.",
		},
	}
}

func (f *families) cluster() []telemetry.Metric {
	return []telemetry.Metric{
		{
			Name: "cluster_members", Unit: "nodes", Target: &f.ClusterMembers,
			Help: "Cluster members known to this node.",
			Use:  "Should be the same on all nodes. /_nodes_discovery may list fewer nodes.",
		},
		{
			Name: "cluster_voters", Unit: "nodes", Target: &f.ClusterVoters,
			Help: "Nodes that are voting members of etcd.",
			Use:  "The membership and the ring can change only while a majority of the voters is healthy.",
		},
		{
			Name: "cluster_healthy_voters", Unit: "nodes", Essential: true, Target: &f.ClusterHealthyVoters,
			Help: "Voters that answer this node and report that etcd has a leader.",
			Use:  "If it is less than a majority of cluster_voters, start the missing voters. Keys are still served.",
		},
		{
			Name: "cluster_is_voter", Unit: "0 or 1", Target: &f.ClusterIsVoter,
			Help: "1 while this node is an etcd voter.",
			Use:  "The sum over all nodes is the number of running voters. Compare it with cluster_voters.",
		},
		{
			Name: "cluster_has_leader", Unit: "0 or 1", Essential: true, Target: &f.ClusterHasLeader,
			Help: "1 while at least one reachable voter reports that etcd has a leader.",
			Use:  "If it stays 0 for more than a few seconds, the voters have no majority. Keys are still served, but the cluster cannot be changed.",
		},
		{
			Name: "cluster_connected", Unit: "0 or 1", Essential: true, Target: &f.ClusterConnected,
			Help: "1 if this node has loaded the cluster state from etcd and is watching for changes.",
			Use:  "If 0, the node uses the last cluster state that it saw. /_cluster_status and the log give the cause.",
		},
		{
			Name: "cluster_watch_restarts_total", Unit: "restarts", Target: &f.ClusterWatchRestarts,
			Help: "Times that the etcd watch broke and the cluster state was reloaded.",
			Use:  "A few are normal when a voter restarts. A steady rise means that the network to the voters is unreliable.",
		},
		{
			Name: "cluster_etcd_failed", Unit: "0 or 1", Essential: true, Target: &f.ClusterEtcdFailed,
			Help: "1 while this node's etcd is down after a failure; the node uses the other voters meanwhile.",
			Use:  "Fix the cause that /_ready and the log report. If cluster_etcd_next_try_seconds is counting down, etcd restarts automatically. If not, restart the node.",
		},
		{
			Name: "cluster_etcd_next_try_seconds", Unit: "seconds", Target: &f.ClusterEtcdNextTry,
			Help: "Time until this node's failed etcd is restarted; 0 if etcd is running or the node needs a restart.",
			Use:  "Shows how long to wait after fixing the cause of the failure.",
		},
		{
			Name: "cluster_etcd_tries_total", Unit: "tries", Target: &f.ClusterEtcdTries,
			Help: "Attempts to restart this node's own etcd after a failure.",
			Use:  "If it rises for hours, the cause of the failure has not been fixed.",
		},
		{
			Name: "cluster_etcd_full", Unit: "0 or 1", Target: &f.ClusterEtcdFull,
			Help: "1 while etcd rejects changes because its database reached the quota; keys are still served.",
			Use:  "The etcd leader frees space automatically within seconds. If the value stays 1, see the leader's log.",
		},
		{
			Name: "cluster_etcd_alarms", Unit: "alarms", Target: &f.ClusterEtcdAlarms,
			Help: "Active alarms of etcd, such as CORRUPT and NOSPACE; keys are still served.",
			Use:  "The etcd leader clears both automatically within seconds. If the value stays above 0, /_ready says what to do.",
		},
		{
			Name: "cluster_guard_gaps", Unit: "guards", Target: &f.ClusterGuardGaps,
			Help: "Guards (tokens, TLS, client certificates) that some nodes demand of clients, and others do not.",
			Use:  "Above 0, all keys can be reached without that guard. /_ready names the nodes.",
		},
		{
			Name: "cluster_lease_remaining_seconds", Unit: "seconds", Target: &f.ClusterLease,
			Help: "Time until this node's liveness lease in etcd expires; 0 if there is none.",
			Use:  "If it drops below a few seconds, etcd is not answering in time.",
		},
		{
			Name: "ring_epoch", Unit: "epoch", Essential: true, Target: &f.RingEpoch,
			Help: "Epoch of the latest ring table known to this node; 0 if it has none yet.",
			Use:  "If nodes disagree for more than a few seconds, those with a lower epoch are cut off from etcd.",
		},
		{
			Name: "ring_size_partitions", Unit: "partitions", Target: &f.RingSize,
			Help: "Total number of partitions in this node's ring table.",
			Use:  "Divide ring_impaired_partitions by this number to get the share of keys that are degraded or unavailable.",
		},
		{
			Name: "ring_partitions", Unit: "partitions", Labels: []telemetry.Label{Roles}, Essential: true, Target: &f.RingPartitions,
			Help: "Partitions that this node holds, as primary (first in preference order) or as another replica.",
			Use:  "The primary partitions of all nodes add up to the value of the -partitions flag. Each node's share depends on its -weight.",
		},
		{
			Name: "ring_expected_partitions", Unit: "partitions", Labels: []telemetry.Label{Roles}, Target: &f.RingExpected,
			Help: "Partitions that this node should hold, given its weight and zone; may be fractional.",
			Use:  "In a balanced ring, ring_partitions is within 1 of this number. A larger gap means that partitions have yet to move; see ring_misplaced_partitions.",
		},
		{
			Name: "ring_impaired_partitions", Unit: "partitions", Labels: []telemetry.Label{Impairments}, Essential: true, Target: &f.RingImpaired,
			Help: "Partitions of the whole ring that are missing a complete copy, as seen by this node. A copy that is unreachable, lost, still being filled, damaged or read-only counts as missing.",
			Use:  "Each partition counts under its worst state. 'degraded': all keys are served. 'damaged': the damaged keys cannot be read. 'read_only': writes have no quorum. 'unavailable': reads have none either. 'estorajed status' says why.",
		},
		{
			Name: "ring_spare_copies", Unit: "copies", Target: &f.RingSpare,
			Help: "Complete copies beyond a majority that the worst partition has, as seen by this node.",
			Use:  "So many more nodes may fail, whichever they are. At 0, stop no node without asking 'estorajed plan stop'.",
		},
	}
}

func (f *families) rebalance() []telemetry.Metric {
	return []telemetry.Metric{
		{
			Name: "ring_misplaced_partitions", Unit: "partitions", Essential: true, Target: &f.RingMisplaced,
			Help: "Partitions of the whole ring that are not yet on their target nodes, including those being moved.",
			Use:  "Should return to 0 after a drain or a weight change. If it does not, 'estorajed status' shows what blocks the moves.",
		},
		{
			Name: "ring_moving_partitions", Unit: "partitions", Target: &f.RingMoving,
			Help: "Partitions of the whole ring that are being moved to other nodes.",
			Use:  "Only a few move at a time. A write to a moving partition needs a majority of its old nodes and a majority of its new nodes.",
		},
		{
			Name: "ring_moves_total", Unit: "moves", Labels: []telemetry.Label{MoveResults}, Target: &f.RingMoves,
			Help: "Partition moves that have ended, as seen by this node.",
			Use:  "If the count for 'taken_back' rises, moves are being rolled back because their target nodes go down.",
		},
		{
			Name: "ring_oldest_move_seconds", Unit: "seconds", Essential: true, Target: &f.RingOldestMove,
			Help: "Age of the oldest unfinished partition move; 0 if there is none.",
			Use:  "Minutes are normal for large partitions. If a move takes longer and no keys are being copied, 'estorajed status' shows what it is waiting for.",
		},
		{
			Name: "ring_moves_expected_seconds", Unit: "seconds", Target: &f.RingMovesEnd,
			Help: "Estimated time until all partitions are on their target nodes and their copies are complete; 0 if nothing is left to do or there is no estimate.",
			Use:  "Shows how soon a draining node can be stopped, or how soon the copies of a lost disk are back.",
		},
		{
			Name: "ring_moves_held", Unit: "0 or 1", Target: &f.RingHeld,
			Help: "1 while all moves are paused or canceled.",
			Use:  "If it is still 1 after maintenance, run 'estorajed resume'.",
		},
	}
}

func (f *families) node(build Build) []telemetry.Metric {
	info := []telemetry.Label{
		label("version", []string{build.Version}), label("revision", []string{build.Revision}), label("go_version", []string{runtime.Version()}),
	}
	return []telemetry.Metric{
		{
			Name: "state", Unit: "0 or 1", Labels: []telemetry.Label{States}, Essential: true, Target: &f.State,
			Help: "1 for the state that the node is in, 0 for all others.",
			Use:  "Shows the history of the state that /_ready reports.",
		},
		{
			Name: "ready", Unit: "0 or 1", Essential: true, Target: &f.Ready,
			Help: "1 while /_ready answers 200.",
			Use:  "If it stays 0 for longer than a restart takes, /_ready gives the reason.",
		},
		{
			Name: "tls_expiry_timestamp_seconds", Unit: "seconds", Target: &f.TLSExpiry,
			Help: "Unix time at which the node's certificate, or a CA on which it depends, expires; 0 without TLS.",
			Use:  "Put a new certificate into the -certs directory before then. The node loads it automatically.",
		},
		{
			Name: "start_timestamp_seconds", Unit: "seconds", Target: &f.StartTime,
			Help: "When this node was started, in seconds since 1970.",
			Use:  "A change means that the node has restarted.",
		},
		{
			Name: "build_info", Unit: "1", Labels: info, Target: &f.BuildInfo,
			Help: "Always 1; the labels identify the build.",
			Use:  "If nodes run different versions for a long time, an upgrade is stuck.",
		},
	}
}
