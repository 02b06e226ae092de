package observe

import (
	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/replication/repair"
)

func (f *families) repair() []telemetry.Metric {
	peer := []telemetry.Label{Nodes}
	return []telemetry.Metric{
		{
			Name: "repair_hints_stored_total", Unit: "keys", Target: &f.HintsStored,
			Help: "Hints stored; a hint records that another replica missed a write.",
			Use:  "Rises while a node is down or too slow.",
		},
		{
			Name: "repair_hints_dropped_total", Unit: "keys", Target: &f.HintsDropped,
			Help: "Hints dropped because too many waited; repair finds their keys later.",
			Use:  "Rises when a node misses too many writes, for example in a long outage. That node will take longer to catch up.",
		},
		{
			Name: "repair_hints_pending_keys", Unit: "keys", Labels: peer, Essential: true,
			Help:   "Keys for which the peer is still missing a write.",
			Use:    "If it does not shrink while the peer is up, check repair_keys_total for errors.",
			Target: telemetry.GaugeOf(func(s repair.PeerStatus) float64 { return float64(s.Owed) }),
		},
		{
			Name: "repair_keys_total", Unit: "keys", Labels: []telemetry.Label{RepairCauses, RepairResults}, Essential: true, Fold: foldRepairResult, Target: &f.RepairKeys,
			Help: "Keys that repair examined, by cause and result.",
			Use:  "The results 'taught' (a lagging copy was updated) and 'settled' (a new Paxos round was needed) are normal after an outage. The causes 'damage' (a corrupt file) and 'suspect' (missing or outdated files) point to a bad disk. For the result 'blocked', see repair_blocked_keys. If there are many errors, see the log.",
		},
		{
			Name: "repair_value_bytes_total", Unit: "bytes", Target: &f.RepairBytes,
			Help: "Value bytes transferred to update lagging copies.",
			Use:  "The rate is the bandwidth used by repair. -repair-rate limits it.",
		},
		{
			Name: "repair_rounds_total", Unit: "rounds", Labels: []telemetry.Label{RepairRounds}, Target: &f.RepairRounds,
			Help: "Times that this node compared its copies with a peer's.",
			Use:  "The normal result is 'equal'. If it stays 'divergent', the copies are not converging; see repair_differing_partitions.",
		},
		{
			Name: "repair_round_duration_seconds", Unit: "seconds", Buckets: exponentialBuckets(0.01, 4, 10), Target: &f.RepairRoundDuration,
			Help: "Time that a comparison with another node took, repairs included.",
			Use:  "Expect milliseconds if the copies are equal.",
		},
		{
			Name: "repair_partitions_compared_total", Unit: "partitions", Labels: []telemetry.Label{RepairPartitions}, Target: &f.RepairPartitions,
			Help: "Partitions whose digests were compared with another node's.",
			Use:  "The result 'divergent' means that the digests differed in two comparisons, one second apart.",
		},
		{
			Name: "repair_listed_entries_total", Unit: "entries", Target: &f.RepairListed,
			Help: "Entries of key lists fetched from peers to find keys that differ.",
			Use:  "Does not rise while the copies agree.",
		},
		{
			Name: "repair_differing_partitions", Unit: "partitions", Labels: peer, Essential: true,
			Help:   "Partitions that differed from the peer's in the last comparison.",
			Use:    "If it stays above 0 long after an outage, repair is not making progress.",
			Target: telemetry.GaugeOf(func(s repair.PeerStatus) float64 { return float64(s.Differing) }),
		},
		{
			Name: "repair_last_agreement_timestamp_seconds", Unit: "seconds", Labels: peer, Essential: true,
			Help:   "Unix time at which this node's copies last matched the peer's; 0 if not since the peer came up.",
			Use:    "If it is more than a few minutes old, the copies differ or are not being compared.",
			Target: telemetry.GaugeOf(func(s repair.PeerStatus) float64 { return float64(max(s.AgreedAt.UnixMilli(), 0)) / 1000 }),
		},
		{
			Name: "repair_tombstones_proven_total", Unit: "keys", Labels: []telemetry.Label{DoneFailed}, Target: &f.TombstonesProven,
			Help: "Tombstones that may be removed, as every replica holds them.",
			Use:  "The result 'error' means that a replica could not be told to remove the tombstone. The count lags behind deletes by a minute or more. Removal slows down while copies are being repaired, and stops while a node is down.",
		},
		{
			Name: "repair_leaves_acquitted_total", Unit: "leaves", Labels: []telemetry.Label{DoneFailed}, Target: &f.LeavesCleared,
			Help: "Attempts to repair a leaf (part of a partition) that had lost files.",
			Use:  "Any increase means that files vanished from the data directory.",
		},
		{
			Name: "repair_blocked_keys", Unit: "keys", Labels: []telemetry.Label{RepairObstacles}, Essential: true,
			Help:   "Damaged keys that cannot be repaired now, as other replicas are damaged or silent.",
			Use:    "Requests for these keys most likely fail with 503. If the cause is 'silent', start the nodes named in the log. If the cause is 'damaged', overwrite the keys; see the runbook.",
			Target: telemetry.GaugesOf(blockedKeys),
		},
		{
			Name: "repair_catching_up", Unit: "0 or 1",
			Help:   "1 while this node is catching up after an outage.",
			Use:    "If it stays 1 long after a start, see repair_differing_partitions.",
			Target: telemetry.FlagOf(func(s repair.Status) bool { return s.CatchingUp }),
		},
		{
			Name: "repair_speed_ratio", Unit: "ratio",
			Help:   "Share of the time in which repair and moves may copy.",
			Use:    "Normally 1. It is 0.5 while the clients' p99 latency is above 250 ms, on this node or on a peer.",
			Target: telemetry.GaugeOf(repairSpeed),
		},
	}
}
