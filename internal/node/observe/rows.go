package observe

import (
	"runtime"
	"time"

	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
	"github.com/estorajed/estorajed/internal/replication/replica"
)

// This file holds rows of the metrics catalogue, grouped by area. The Help and Use texts are written for operators.

func (f *families) http() []telemetry.Metric {
	bodyLabels := []telemetry.Label{label(Routes.Name, []string{Routes.Values[RouteKey], "other"})}
	return []telemetry.Metric{
		{
			Name: "http_requests_total", Unit: "requests", Labels: []telemetry.Label{Routes, Methods, Codes}, Essential: true, Fold: foldRequestCode, Target: &f.HTTPRequests,
			Help: "Requests answered, by status code; 499 if the client left first.",
			Use:  "The rate shows the load. The share of 5xx on /{key} counts against the error budget.",
		},
		{
			Name: "http_request_duration_seconds", Unit: "seconds", Labels: []telemetry.Label{Routes, Methods, CodeClasses}, Essential: true, Fold: foldRequest,
			Buckets: telemetry.DurationBuckets(), Lazy: hideUnusedDuration, Target: &f.HTTPDuration,
			Help: "Time from the request's header to the response's last byte.",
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
			Name: "http_connections", Unit: "connections",
			Help:   "Open connections of clients, up to http_connections_limit.",
			Use:    "At the limit, further connections are closed after one request, and may get 429.",
			Target: telemetry.GaugeOf(func(s connections) float64 { return float64(s.open) }),
		},
		{
			Name: "http_connections_limit", Unit: "connections",
			Help:   "How many connections of clients may stay open.",
			Use:    "If it is below 4096, raise the limit of file descriptors.",
			Target: telemetry.GaugeOf(func(s connections) float64 { return float64(s.limit) }),
		},
		{
			Name: "http_token_file_refused", Unit: "0 or 1",
			Help:   "1 while an edit of the token file has no effect: it is invalid, or a policy holds.",
			Use:    "If 1, revoked tokens may still work. The log says why.",
			Target: telemetry.FlagOf(func(s tokensRefused) bool { return bool(s) }),
		},
		{
			Name: "token_expiry_timestamp_seconds", Unit: "seconds since 1970", Labels: []telemetry.Label{Token},
			Help:   "When a token that was used within the last day expires, unless it is short-lived.",
			Use:    "Make its successor before then.",
			Target: telemetry.GaugeOf(func(s tokenExpiry) float64 { return unixSeconds(time.Time(s)) }),
		},
		{
			Name: "policy_serial", Unit: "number",
			Help:   "Version of the cluster's tokens and rules that this node obeys; 0 if none.",
			Use:    "It rises with each change. A node whose serial stays lower is cut off.",
			Target: telemetry.GaugeOf(func(s policySerial) float64 { return float64(s) }),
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
			Name: "coordinator_slow_uploads_total", Unit: "uploads", Target: &f.SlowUploads,
			Help: "Uploads that waited for replicas over 250 ms plus 50 ms a MiB.",
			Use:  "Each counts against the latency objective. The time that the client takes is left out.",
		},
		{
			Name: "coordinator_folded_writes_total", Unit: "writes", Labels: []telemetry.Label{FoldResults}, Target: &f.FoldedWrites,
			Help: "Queued writes of one key that tried to share a round, by its result.",
			Use:  "'shared' rises with a hot key: up to eight writes then cost one sync. 'split' writes went on alone, because the key was new, another node was writing it, or the round failed.",
		},
		{
			Name: "coordinator_overloads_total", Unit: "operations", Labels: []telemetry.Label{Overloads}, Target: &f.CoordinatorOverload,
			Help: "Operations rejected by an overloaded node or key queue.",
			Use:  "The label value 'operations' means that the whole node is overloaded: slow the clients down, or use faster machines. 'turn' means that too many clients write the same key. The label value 'patience' is unused and always 0.",
		},
		{
			Name: "coordinator_late_answers_total", Unit: "answers", Labels: []telemetry.Label{Nodes},
			Help:   "Times that a peer was so slow that other replicas were asked.",
			Use:    "If the same peer stands out on all nodes, its disk or its network is slow.",
			Target: telemetry.CounterOf(func(s lateAnswers) float64 { return float64(s) }),
		},
		{
			Name: "coordinator_trailing_uploads", Unit: "uploads", Labels: []telemetry.Label{Nodes},
			Help:   "Uploads that go on after a majority has the value.",
			Use:    "Stays high for a replica with a slow link or disk. What does not fit is left to repair; see repair_hints_pending_keys.",
			Target: telemetry.GaugeOf(func(s trailingUploads) float64 { return float64(s) }),
		},
		{
			Name: "coordinator_forwards_total", Unit: "operations", Labels: []telemetry.Label{Forwards}, Target: &f.Forwards,
			Help: "Operations forwarded, for lack of a copy or because the key is contended.",
			Use:  "If the rate for 'no_copy' is high, clients can save a hop by asking a node that has a copy. The reason 'preferred' means that the key was written recently, so its first live replica that is not distant coordinates the write. Recently means within 50 ms, or within 10 s if the earlier write changed nothing.",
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
			Help: "Messages to further replicas after a late, failed or differing answer.",
			Use:  "A steady rate while no node is down means that a replica is slow.",
		},
		{
			Name: "coordinator_operations", Unit: "operations",
			Help:   "Operations in progress, including queued ones.",
			Use:    "Compare with coordinator_limit_operations to see how close the node is to overload.",
			Target: telemetry.GaugeOf(func(s coordinator.Status) float64 { return float64(s.Operations) }),
		},
		{
			Name: "coordinator_limit_operations", Unit: "operations",
			Help:   "Maximum number of concurrent operations.",
			Use:    "Compare with coordinator_operations.",
			Target: telemetry.GaugeOf(func(s coordinator.Status) float64 { return float64(s.Limit) }),
		},
		{
			Name: "coordinator_waiting_operations", Unit: "operations",
			Help:   "Writes queued behind another write of the same key.",
			Use:    "If it grows, writes to a key arrive faster than they complete.",
			Target: telemetry.GaugeOf(func(s coordinator.Status) float64 { return float64(s.Waiting) }),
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
			Help: "Paxos rounds that proposed a state again that a majority might lack.",
			Use:  "A steady rate while no node is down means that reads overlap with writes of the same keys.",
		},
		{
			Name: "register_unknown_total", Unit: "writes", Target: &f.RegisterUnknown,
			Help: "Writes whose outcome is unknown: they may or may not take effect.",
			Use:  "Clients got 504. They must repeat the same conditional write until the answer is definite.",
		},
		{
			Name: "register_overwrites_total", Unit: "writes", Target: &f.RegisterOverwrites,
			Help: "Writes that replaced a value with too many damaged copies to be read.",
			Use:  "The old value is lost, unless it survives in quarantine/ or in an older copy. Check the disks.",
		},
	}
}

func (f *families) replica() []telemetry.Metric {
	return []telemetry.Metric{
		{
			Name: "replica_wait_seconds", Unit: "seconds", Labels: []telemetry.Label{Phases}, Buckets: telemetry.DurationBuckets(), Target: &f.ReplicaWait,
			Help: "Time that messages waited for a key's lock, which disk I/O holds.",
			Use:  "High values mean many concurrent requests for the same keys.",
		},
		{
			Name: "replica_waiting_requests", Unit: "requests",
			Help:   "Messages waiting for a per-key lock.",
			Use:    "If it grows, the disk is not keeping up.",
			Target: telemetry.GaugeOf(func(s replica.Status) float64 { return float64(s.Waiting) }),
		},
		{
			Name: "replica_promises", Unit: "keys",
			Help:   "Keys with Paxos state in memory, such as a promise.",
			Use:    "Indicates memory use. Old promises are dropped automatically.",
			Target: telemetry.GaugeOf(func(s replica.Status) float64 { return float64(s.Promises) }),
		},
		{
			Name: "replica_proven_tombstones", Unit: "keys",
			Help:   "Tombstones known to be on every replica; they go once old enough.",
			Use:    "If it grows for minutes, some node's clock is far ahead.",
			Target: telemetry.GaugeOf(func(s replica.Status) float64 { return float64(s.Proven) }),
		},
		{
			Name: "replica_clock_ahead_seconds", Unit: "seconds",
			Help:   "How far the hybrid logical clock is ahead of the system clock.",
			Use:    "Much more than a few seconds means that some node's clock is, or was, wrong.",
			Target: telemetry.GaugeOf(func(s replica.Status) float64 { return s.Ahead.Seconds() }),
		},
		{
			Name: "replica_clock_ignored_step_seconds", Unit: "seconds",
			Help:   "How far the system clock has jumped ahead without the node following it.",
			Use:    "If not 0, correct the clock. If the new time is right, restart the node.",
			Target: telemetry.GaugeOf(func(s replica.Status) float64 { return s.IgnoredStep.Seconds() }),
		},
		{
			Name: "replica_fetches_total", Unit: "values", Labels: []telemetry.Label{DoneFailed}, Target: &f.ReplicaFetches,
			Help: "Attempts to fetch a version that this replica lacked from another.",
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

func (f *families) node(build Build) []telemetry.Metric {
	info := []telemetry.Label{
		label("version", []string{build.Version}), label("revision", []string{build.Revision}), label("go_version", []string{runtime.Version()}),
	}
	return []telemetry.Metric{
		{
			Name: "state", Unit: "0 or 1", Labels: []telemetry.Label{States}, Essential: true,
			Help:   "1 for the state that the node is in, 0 for all others.",
			Use:    "Shows the history of the state that /_ready reports.",
			Target: telemetry.GaugesOf(stateFlags),
		},
		{
			Name: "ready", Unit: "0 or 1", Essential: true,
			Help:   "1 while /_ready answers 200.",
			Use:    "If it stays 0 for longer than a restart takes, /_ready gives the reason.",
			Target: telemetry.FlagOf(func(s health.Fitness) bool { return s.Ready() }),
		},
		{
			Name: "strict_ready", Unit: "0 or 1",
			Help:   "1 while /_ready?strict answers 200.",
			Use:    "If it is 0, the node is not ready, cut off or unsteady, and balancers prefer other nodes.",
			Target: telemetry.FlagOf(func(s passesStrict) bool { return bool(s) }),
		},
		{
			Name: "finding", Unit: "1", Labels: []telemetry.Label{{Name: "code"}, {Name: "severity"}, {Name: "node"}}, Essential: true,
			Help:   "1 for each finding of 'estorajed status'.",
			Use:    "The status has the words and the next step. The label node is empty if the finding concerns the whole cluster.",
			Target: telemetry.FlagOf(func(apitypes.Finding) bool { return true }),
		},
		{
			Name: "fault", Unit: "1", Labels: []telemetry.Label{{Name: "node"}, {Name: "cause"}, {Name: "peers"}}, Essential: true,
			Help:   "1 for each half-broken node.",
			Use:    "'estorajed status' has the details and the next step. If the cause lies in links, peers has their other ends.",
			Target: telemetry.FlagOf(func(health.Fault) bool { return true }),
		},
		{
			Name: "tls_expiry_timestamp_seconds", Unit: "seconds",
			Help:   "Unix time at which the node's certificate or its CA expires; 0 without TLS.",
			Use:    "Put a new certificate into the -certs directory before then. The node loads it automatically.",
			Target: telemetry.GaugeOf(func(s certExpiry) float64 { return unixSeconds(time.Time(s)) }),
		},
		{
			Name: "balancer_tls_expiry_timestamp_seconds", Unit: "seconds since 1970", Labels: []telemetry.Label{{Name: "balancer"}},
			Help:   "When the certificate of a load balancer expires, as its timer reports.",
			Use:    "Renew it before then.",
			Target: telemetry.GaugeOf(func(s balancerExpiry) float64 { return unixSeconds(time.Time(s)) }),
		},
		{
			Name: "backup_timestamp_seconds", Unit: "seconds since 1970",
			Help:   "When the latest verified backup was made; absent if none is known.",
			Use:    "It should be less than a day ago.",
			Target: telemetry.GaugeOf(func(s backupTime) float64 { return unixSeconds(time.Time(s)) }),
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

// Token is the label of a token's name. Only admins make its values, so clients cannot add series.
var Token = telemetry.Label{Name: "token"}
