package observe

import (
	"runtime"

	"github.com/estorajed/estorajed/internal/telemetry"
)

// The rows of the table, by package. Every text in them is for an operator.

func (f *families) http() []telemetry.Metric {
	bodies := []telemetry.Label{label(Routes.Name, []string{Routes.Values[RouteKey], "other"})}
	return []telemetry.Metric{
		{
			Name: "http_requests_total", Unit: "requests", Labels: []telemetry.Label{Routes, Methods, Codes}, Essential: true, Fold: foldRequestCode, Into: &f.HTTPRequests,
			Help: "Requests that were answered, by status code; 499 stands for a client that went away first.",
			Use:  "Rate is the load; the share of 5xx on /{key} is the error budget.",
		},
		{
			Name: "http_request_duration_seconds", Unit: "seconds", Labels: []telemetry.Label{Routes, Methods, CodeClasses}, Essential: true, Fold: foldDuration,
			Buckets: telemetry.Durations(), Late: lateDuration, Into: &f.HTTPDuration,
			Help: "Time from the request's header to the last byte of its answer.",
			Use:  "p50, p99 and p99.9 by route and method; exemplars lead to a trace.",
		},
		{
			Name: "http_requests_in_flight", Unit: "requests", Labels: []telemetry.Label{Routes}, Essential: true, Into: &f.HTTPInFlight,
			Help: "Requests that are being answered now.",
			Use:  "Growing while the rate does not: something below is slow.",
		},
		{
			Name: "http_request_body_bytes", Unit: "bytes", Labels: bodies, Buckets: sizes(), Into: &f.HTTPRequestBytes,
			Help: "Sizes of request bodies that were not empty, as far as they were read.",
			Use:  "The sum's rate is the bandwidth in; the shape tells how large values are.",
		},
		{
			Name: "http_response_body_bytes", Unit: "bytes", Labels: bodies, Buckets: sizes(), Into: &f.HTTPResponseBytes,
			Help: "Sizes of response bodies that were not empty, as far as they were sent.",
			Use:  "The sum's rate is the bandwidth out.",
		},
		{
			Name: "http_requests_rejected_total", Unit: "requests", Labels: []telemetry.Label{Rejections}, Into: &f.HTTPRejected,
			Help: "Requests that were refused before any work was done for them.",
			Use:  "overload: slow the clients, or use faster machines; bad_key, bad_request, too_large: a client is wrong; unauthorized: somebody has no valid token; forbidden: a token does not allow what its client wants.",
		},
		{
			Name: "http_slow_requests_total", Unit: "requests", Labels: []telemetry.Label{Routes}, Into: &f.HTTPSlow,
			Help: "Requests that took longer than the threshold above which they are logged.",
			Use:  "Look for 'slow request' in the log: the lines carry trace ids.",
		},
		{
			Name: "http_panics_total", Unit: "panics", Into: &f.HTTPPanics,
			Help: "Requests that ended in a panic, which was caught and answered with 500.",
			Use:  "Any is a bug: the log has the stack.",
		},
		{
			Name: "http_token_file_refused", Unit: "0 or 1", Into: &f.TokensRefused,
			Help: "1 while the newest version of the token file is broken, so that the one before is in use.",
			Use:  "1: tokens may work that were revoked. The log has the line at fault.",
		},
	}
}

func (f *families) coordinator() []telemetry.Metric {
	return []telemetry.Metric{
		{
			Name: "coordinator_ops_total", Unit: "operations", Labels: []telemetry.Label{Ops, Consistency, Results}, Essential: true, Fold: foldOperation, Into: &f.CoordinatorOps,
			Help: "Operations on keys, by how they ended.",
			Use:  "unavailable, unknown, full, overload, damaged and error are the node's fault; ok, not_found and precondition are answers, client is the client's.",
		},
		{
			Name: "coordinator_op_duration_seconds", Unit: "seconds", Labels: []telemetry.Label{Ops, Consistency}, Essential: true, Fold: foldOperation,
			Buckets: telemetry.Durations(), Into: &f.CoordinatorDuration,
			Help: "Time from the start of an operation to its outcome; of a get, to the first byte.",
			Use:  "Against http_request_duration_seconds: what remains is the client's share.",
		},
		{
			Name: "coordinator_quorum_duration_seconds", Unit: "seconds", Labels: []telemetry.Label{Phases}, Fold: foldCoordinated, Buckets: telemetry.Durations(), Into: &f.QuorumDuration,
			Help: "Time from the start of one phase of a round to the answer that decided it.",
			Use:  "accept follows the journals of the replicas, prepare and look follow the network.",
		},
		{
			Name: "coordinator_silences_total", Unit: "messages", Labels: []telemetry.Label{Phases}, Fold: foldCoordinated, Into: &f.ReplicaSilences,
			Help: "Messages to replicas that got no answer.",
			Use:  "Replicas that are down, damaged or too slow; the quorum may still be met.",
		},
		{
			Name: "coordinator_turn_wait_seconds", Unit: "seconds", Buckets: telemetry.Durations(), Into: &f.TurnWait,
			Help: "Time that writes waited for earlier writes of the same key at this node.",
			Use:  "High: few keys take most of the writes.",
		},
		{
			Name: "coordinator_overloads_total", Unit: "operations", Labels: []telemetry.Label{Overloads}, Into: &f.CoordinatorOverload,
			Help: "Operations that were turned away: too many under way, too many waiting for one key, or waiting for it too long.",
			Use:  "operations: slow the clients, or use faster machines; turn and patience: one key is written by too many.",
		},
		{
			Name: "coordinator_late_answers_total", Unit: "answers", Labels: []telemetry.Label{Nodes}, Into: &f.CoordinatorLate,
			Help: "Answers of another node's replicas that came too late, so that this node asked others instead.",
			Use:  "One peer far above the others on all nodes: its disk or its network is slow.",
		},
		{
			Name: "coordinator_forwards_total", Unit: "operations", Labels: []telemetry.Label{Forwards}, Into: &f.Forwards,
			Help: "Operations that this node forwarded to another coordinator: it has no copy of the key, or the key is contended and another replica is preferred.",
			Use:  "preferred: the key was just written, or a write of it changed nothing in the last 10 s. A client that asks a node with a copy saves a hop.",
		},
		{
			Name: "coordinator_promises_total", Unit: "operations", Into: &f.Promises,
			Help: "Always 0; only nodes of the first release count forwarded writes that came with a promise.",
			Use:  "Kept so that existing queries go on working.",
		},
		{
			Name: "coordinator_takeovers_total", Unit: "turns", Labels: []telemetry.Label{Takeovers}, Into: &f.Takeovers,
			Help: "Times that another coordinator took over an unfinished operation.",
			Use:  "late, lost: a node is stuck or died amid its work; unreachable: it is down and this node does not know yet.",
		},
		{
			Name: "coordinator_hedges_total", Unit: "messages", Into: &f.Hedges,
			Help: "Messages to replicas beyond the nearest majority, sent because that majority was late, incomplete or in disagreement.",
			Use:  "Steady without failures: some replica is slow.",
		},
		{
			Name: "coordinator_operations", Unit: "operations", Into: &f.Operations,
			Help: "Operations under way, waiting ones included.",
			Use:  "Against coordinator_limit_operations: saturation.",
		},
		{
			Name: "coordinator_limit_operations", Unit: "operations", Into: &f.OperationsLimit,
			Help: "Operations that may be under way at the same time.",
			Use:  "For comparison.",
		},
		{
			Name: "coordinator_waiting_operations", Unit: "operations", Into: &f.TurnsWaiting,
			Help: "Writes that wait for their key's turn now.",
			Use:  "Growing: one key is written faster than it can be.",
		},
	}
}

func (f *families) register() []telemetry.Metric {
	return []telemetry.Metric{
		{
			Name: "register_ballot_conflicts_total", Unit: "conflicts", Labels: []telemetry.Label{Phases}, Into: &f.RegisterConflicts,
			Help: "Messages that a replica refused because it had seen a higher ballot.",
			Use:  "Several coordinators work on the same keys at once.",
		},
		{
			Name: "register_retries_total", Unit: "rounds", Into: &f.RegisterRetries,
			Help: "Rounds that an operation ran beyond its first.",
			Use:  "Rises with conflicts and with writes whose accept was cut short.",
		},
		{
			Name: "register_settles_total", Unit: "rounds", Into: &f.RegisterSettles,
			Help: "Rounds that proposed an unsettled state again.",
			Use:  "Steady settling under no failures: readers meet writers on the same keys.",
		},
		{
			Name: "register_unknown_total", Unit: "writes", Into: &f.RegisterUnknown,
			Help: "Writes of which nobody can tell whether they were, or will be, applied.",
			Use:  "Clients got 504 and must read before they write again.",
		},
		{
			Name: "register_overwrites_total", Unit: "writes", Into: &f.RegisterOverwrites,
			Help: "Writes that replaced an unreadable value, because too many copies of the key were damaged.",
			Use:  "The old value is lost, except for files in quarantine/ and older copies; look at the disks.",
		},
	}
}

func (f *families) replica() []telemetry.Metric {
	return []telemetry.Metric{
		{
			Name: "replica_wait_seconds", Unit: "seconds", Labels: []telemetry.Label{Phases}, Buckets: telemetry.Durations(), Into: &f.ReplicaWait,
			Help: "Time that messages waited while another message for the same key used the disk.",
			Use:  "High: the same keys are asked for by many at once.",
		},
		{
			Name: "replica_waiting_requests", Unit: "requests", Into: &f.ReplicaWaiting,
			Help: "Messages that wait for their key's turn now.",
			Use:  "Growing: the disk does not keep up.",
		},
		{
			Name: "replica_promises", Unit: "keys", Into: &f.ReplicaPromises,
			Help: "Keys with state held only in memory.",
			Use:  "Memory; it shrinks as the floor rises.",
		},
		{
			Name: "replica_proven_tombstones", Unit: "keys", Into: &f.ReplicaProven,
			Help: "Tombstones that every replica is known to hold, and that go once the floor has passed.",
			Use:  "Growing for minutes: some node's clock is far ahead.",
		},
		{
			Name: "replica_clock_ahead_seconds", Unit: "seconds", Into: &f.ReplicaAhead,
			Help: "How far the hybrid clock is ahead of this machine's clock.",
			Use:  "Much more than a few seconds: some node's clock is, or was, wrong.",
		},
		{
			Name: "replica_fetches_total", Unit: "values", Labels: []telemetry.Label{DoneFailed}, Into: &f.ReplicaFetches,
			Help: "Attempts to fetch a value from another replica, because the copy here had another version.",
			Use:  "Follows outages and settles; error: the replicas that have the value cannot give it.",
		},
		{
			Name: "replica_ceiling_raises_total", Unit: "raises", Labels: []telemetry.Label{DoneFailed}, Into: &f.CeilingRaises,
			Help: "Attempts to raise the promise ceiling.",
			Use:  "About one every few seconds while there are writes.",
		},
		{
			Name: "replica_ceiling_raise_duration_seconds", Unit: "seconds", Buckets: telemetry.Durations(), Into: &f.CeilingDuration,
			Help: "Time for making a higher promise ceiling durable.",
			Use:  "Longer than a few seconds: writes begin to wait for it.",
		},
	}
}

func (f *families) cluster() []telemetry.Metric {
	return []telemetry.Metric{
		{
			Name: "cluster_members", Unit: "nodes", Into: &f.ClusterMembers,
			Help: "Nodes of the cluster, as far as this one knows.",
			Use:  "The same on all nodes; the number that discovery finds may be lower.",
		},
		{
			Name: "cluster_voters", Unit: "nodes", Into: &f.ClusterVoters,
			Help: "Nodes that are voting members of etcd.",
			Use:  "A majority of these must be well before members or the ring can change.",
		},
		{
			Name: "cluster_healthy_voters", Unit: "nodes", Essential: true, Into: &f.ClusterHealthyVoters,
			Help: "Voters that answer this node and know a leader.",
			Use:  "Less than a majority of cluster_voters: start the missing ones; keys are served meanwhile.",
		},
		{
			Name: "cluster_is_voter", Unit: "0 or 1", Into: &f.ClusterIsVoter,
			Help: "1 while this node's own etcd votes.",
			Use:  "The sum over all nodes is how many of cluster_voters are at work.",
		},
		{
			Name: "cluster_has_leader", Unit: "0 or 1", Essential: true, Into: &f.ClusterHasLeader,
			Help: "1 while some voter that answers this node knows a leader.",
			Use:  "0 for more than seconds: the voters have no majority; nothing but reads and writes of keys goes on.",
		},
		{
			Name: "cluster_connected", Unit: "0 or 1", Essential: true, Into: &f.ClusterConnected,
			Help: "1 while this node has read the cluster's state from etcd and watches it for changes.",
			Use:  "0: the node uses its last known state; /_cluster_status and the log say why.",
		},
		{
			Name: "cluster_watch_restarts_total", Unit: "restarts", Into: &f.ClusterWatchRestarts,
			Help: "Times that the watch broke and the cluster's state was read again.",
			Use:  "A few with each restart of a voter; steadily rising: the network to the voters is unreliable.",
		},
		{
			Name: "cluster_etcd_failed", Unit: "0 or 1", Essential: true, Into: &f.ClusterEtcdFailed,
			Help: "1 while this node's own etcd is down after a failure; the node goes on as a client of the other voters.",
			Use:  "/_ready and the log say why: mend that, and it runs again by itself if cluster_etcd_next_try_seconds counts down; else start the node again.",
		},
		{
			Name: "cluster_etcd_next_try_seconds", Unit: "seconds", Into: &f.ClusterEtcdNextTry,
			Help: "Time until this node's own etcd, which failed, is started again; 0 while it runs, and if only a start of the node helps.",
			Use:  "How long it may take after the cause was mended.",
		},
		{
			Name: "cluster_etcd_tries_total", Unit: "tries", Into: &f.ClusterEtcdTries,
			Help: "Attempts to restart this node's own etcd after a failure.",
			Use:  "Rising for hours: nobody has mended the cause.",
		},
		{
			Name: "cluster_etcd_full", Unit: "0 or 1", Into: &f.ClusterEtcdFull,
			Help: "1 while etcd takes no changes, as its file reached the quota; keys are served.",
			Use:  "The leader's node makes room by itself within seconds; if it stays 1, the log there says why.",
		},
		{
			Name: "cluster_lease_remaining_seconds", Unit: "seconds", Into: &f.ClusterLease,
			Help: "Time until this node's liveness lease in etcd expires; 0 if there is none.",
			Use:  "Below a few seconds: etcd does not answer in time.",
		},
		{
			Name: "ring_epoch", Unit: "epoch", Essential: true, Into: &f.RingEpoch,
			Help: "Epoch of the ring table that this node learned of last; 0 before the first.",
			Use:  "Different between nodes for more than seconds: the lower ones are cut off from etcd.",
		},
		{
			Name: "ring_size_partitions", Unit: "partitions", Into: &f.RingSize,
			Help: "Partitions of the whole ring, as this node knows it.",
			Use:  "ring_impaired_partitions is a part of it: the share of keys that nobody can read or write.",
		},
		{
			Name: "ring_partitions", Unit: "partitions", Labels: []telemetry.Label{Roles}, Essential: true, Into: &f.RingPartitions,
			Help: "Partitions that this node holds, by whether it comes first for them or keeps a further copy.",
			Use:  "The primaries of all nodes sum up to -partitions; the shares follow -weight.",
		},
		{
			Name: "ring_expected_partitions", Unit: "partitions", Labels: []telemetry.Label{Roles}, Into: &f.RingExpected,
			Help: "Partitions that this node should hold by its weight and zone, fractions included.",
			Use:  "ring_partitions is within 1 of it in a balanced ring; further off: partitions are still on their way, see ring_misplaced_partitions.",
		},
		{
			Name: "ring_impaired_partitions", Unit: "partitions", Labels: []telemetry.Label{Impairments}, Essential: true, Into: &f.RingImpaired,
			Help: "Partitions of the whole ring that miss replicas, as seen from this node: degraded ones have a majority left, unavailable ones have not.",
			Use:  "unavailable: their keys cannot be read or written, so start the nodes that are down; degraded: one more failure may cost the majority.",
		},
	}
}

func (f *families) rebalance() []telemetry.Metric {
	return []telemetry.Metric{
		{
			Name: "ring_misplaced_partitions", Unit: "partitions", Essential: true, Into: &f.RingMisplaced,
			Help: "Partitions of the whole ring that are not yet held by the nodes that should hold them, including those that move now.",
			Use:  "It falls to 0 after a drain or a change of weights; if it stays, 'estorajed status' says what prevents the moves.",
		},
		{
			Name: "ring_moving_partitions", Unit: "partitions", Into: &f.RingMoving,
			Help: "Partitions of the whole ring that move to another set of nodes now.",
			Use:  "Writes to them need a majority of the old and of the new nodes, so few move at a time.",
		},
		{
			Name: "ring_moves_total", Unit: "moves", Labels: []telemetry.Label{MoveResults}, Into: &f.RingMoves,
			Help: "Moves of partitions that have ended, as this node saw them.",
			Use:  "taken_back rising: nodes that should take partitions go away again.",
		},
		{
			Name: "ring_oldest_move_seconds", Unit: "seconds", Essential: true, Into: &f.RingOldestMove,
			Help: "Age of the oldest unfinished move of a partition; 0 if none moves.",
			Use:  "Minutes are normal for large partitions; longer with nothing repaired: 'estorajed status' says what it waits for.",
		},
		{
			Name: "ring_moves_expected_seconds", Unit: "seconds", Into: &f.RingMovesEnd,
			Help: "Estimated time until all partitions are in place; 0 if they are, or if there is no estimate.",
			Use:  "When a drained node can be stopped.",
		},
		{
			Name: "ring_moves_held", Unit: "0 or 1", Into: &f.RingHeld,
			Help: "1 while somebody has paused or canceled all moves.",
			Use:  "Forgotten after maintenance: 'estorajed resume'.",
		},
	}
}

func (f *families) node(build Build) []telemetry.Metric {
	info := []telemetry.Label{
		label("version", []string{build.Version}), label("revision", []string{build.Revision}), label("go_version", []string{runtime.Version()}),
	}
	return []telemetry.Metric{
		{
			Name: "state", Unit: "0 or 1", Labels: []telemetry.Label{States}, Essential: true, Into: &f.State,
			Help: "1 for the state that the node is in, 0 for all others.",
			Use:  "What /_ready says, over time.",
		},
		{
			Name: "ready", Unit: "0 or 1", Essential: true, Into: &f.Ready,
			Help: "1 while /_ready answers 200.",
			Use:  "0 for longer than a restart: ask /_ready for the reason.",
		},
		{
			Name: "tls_expiry_timestamp_seconds", Unit: "seconds", Into: &f.TLSExpiry,
			Help: "When the certificate that the node uses expires, in seconds since 1970; 0 without TLS.",
			Use:  "Put a new certificate into the folder -certs in time; the node loads it by itself.",
		},
		{
			Name: "start_timestamp_seconds", Unit: "seconds", Into: &f.StartTime,
			Help: "When this node was started, in seconds since 1970.",
			Use:  "Restarts.",
		},
		{
			Name: "build_info", Unit: "1", Labels: info, Into: &f.BuildInfo,
			Help: "Always 1; the labels say what is running.",
			Use:  "Different versions for long: an upgrade got stuck.",
		},
	}
}
