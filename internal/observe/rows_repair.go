package observe

import (
	"github.com/estorajed/estorajed/internal/telemetry"
)

func (f *families) repair() []telemetry.Metric {
	peer := []telemetry.Label{Nodes}
	return []telemetry.Metric{
		{
			Name: "repair_hints_stored_total", Unit: "keys", Into: &f.HintsStored,
			Help: "Hints that were stored because another replica missed a write.",
			Use:  "Rises while a node is down or too slow.",
		},
		{
			Name: "repair_hints_dropped_total", Unit: "keys", Into: &f.HintsDropped,
			Help: "Hints that were dropped for lack of room; comparing digests finds these keys instead.",
			Use:  "A node was down for long, or under many writes; it needs longer to catch up.",
		},
		{
			Name: "repair_hints_pending_keys", Unit: "keys", Labels: peer, Essential: true, Into: &f.HintsPending,
			Help: "Keys whose writes the other node missed and has not received yet.",
			Use:  "Does not shrink although the node is up: look at repair_keys_total with result error.",
		},
		{
			Name: "repair_keys_total", Unit: "keys", Labels: []telemetry.Label{RepairCauses, RepairResults}, Essential: true, Fold: foldRepaired, Into: &f.RepairKeys,
			Help: "Keys that repair examined, by cause and result.",
			Use:  "taught and settled follow outages; damage and suspect follow a bad disk; blocked: see repair_blocked_keys; error in plenty: the log says why.",
		},
		{
			Name: "repair_value_bytes_total", Unit: "bytes", Into: &f.RepairBytes,
			Help: "Bytes of values that were moved to copies that lagged behind.",
			Use:  "The rate is what repair takes of the network; it is paced, and slower while requests are under way.",
		},
		{
			Name: "repair_rounds_total", Unit: "rounds", Labels: []telemetry.Label{RepairRounds}, Into: &f.RepairRounds,
			Help: "Times that this node compared its copies with another one's.",
			Use:  "equal is the rule; divergent for long: copies do not come to agree, see repair_differing_partitions.",
		},
		{
			Name: "repair_round_duration_seconds", Unit: "seconds", Buckets: doubling(0.01, 4, 10), Into: &f.RepairRoundDuration,
			Help: "Time that a comparison with another node took, repairs included.",
			Use:  "Milliseconds where nothing differs.",
		},
		{
			Name: "repair_partitions_compared_total", Unit: "partitions", Labels: []telemetry.Label{RepairPartitions}, Into: &f.RepairPartitions,
			Help: "Partitions whose digests were compared with another node's.",
			Use:  "divergent: they differed at two looks a second apart.",
		},
		{
			Name: "repair_listed_entries_total", Unit: "entries", Into: &f.RepairListed,
			Help: "Entries that other nodes listed because digests differed.",
			Use:  "0 as long as copies agree.",
		},
		{
			Name: "repair_differing_partitions", Unit: "partitions", Labels: peer, Essential: true, Into: &f.RepairDiffering,
			Help: "Partitions whose copies differed from the other node's when they were last compared.",
			Use:  "Not 0 for long after an outage: repair does not get on.",
		},
		{
			Name: "repair_last_agreement_timestamp_seconds", Unit: "seconds", Labels: peer, Essential: true, Into: &f.RepairAgreed,
			Help: "When the copies were last found to be the same as the other node's, in seconds since 1970; 0 if not since that node came up.",
			Use:  "time() minus this, above some minutes: the copies differ, or are not compared.",
		},
		{
			Name: "repair_tombstones_proven_total", Unit: "keys", Labels: []telemetry.Label{DoneFailed}, Into: &f.TombstonesProven,
			Help: "Tombstones that every replica was found to hold, so that they may be purged; error: not all could be told yet.",
			Use:  "Follows deletes by a minute or more; slow while copies are mended, and stands still while a node is down.",
		},
		{
			Name: "repair_leaves_acquitted_total", Unit: "leaves", Labels: []telemetry.Label{DoneFailed}, Into: &f.LeavesCleared,
			Help: "Attempts to repair parts of folders that had lost files.",
			Use:  "Any: files vanished from the data directory.",
		},
		{
			Name: "repair_blocked_keys", Unit: "keys", Labels: []telemetry.Label{RepairObstacles}, Essential: true, Into: &f.RepairBlockedKeys,
			Help: "Keys whose damaged copy cannot be repaired now, because other replicas are damaged too, or silent.",
			Use:  "Not 0: most likely these keys answer 503. silent: start the nodes that the log names; damaged: write these keys anew, see the runbook.",
		},
		{
			Name: "repair_catching_up", Unit: "0 or 1", Into: &f.RepairCatching,
			Help: "1 while this node has not caught up with the others since it was away.",
			Use:  "1 for long after a start: see repair_differing_partitions.",
		},
		{
			Name: "repair_speed_ratio", Unit: "ratio", Into: &f.RepairSpeed,
			Help: "How fast repair may copy while clients are served, as a multiple of 90 keys or 4 MiB a second.",
			Use:  "Between 1 and 8. It grows while the clients' p99 stays near the usual one. 1 during a long repair: clients already notice it, or there are too few to tell.",
		},
	}
}
