package observe

import (
	"github.com/estorajed/estorajed/internal/telemetry"
)

// The rows of the table, by package. Every text in them is for an operator.

func (f *families) store() []telemetry.Metric {
	return []telemetry.Metric{
		{
			Name: "store_ops_total", Unit: "operations", Labels: []telemetry.Label{StoreOps, Results}, Fold: foldStore, Into: &f.StoreOps,
			Help: "Calls of the store, by how they ended.",
			Use:  "full, damaged and error name the trouble before clients do.",
		},
		{
			Name: "store_op_duration_seconds", Unit: "seconds", Labels: []telemetry.Label{StoreOps}, Essential: true, Buckets: telemetry.Durations(), Into: &f.StoreDuration,
			Help: "Time that a call of the store took; a put ends on stable storage, a read at its first byte.",
			Use:  "put follows journal_sync_duration_seconds; read follows the page cache.",
		},
		{
			Name: "store_keys", Unit: "keys", Essential: true, Into: &f.StoreKeys,
			Help: "Keys that have a value here.",
			Use:  "Capacity, together with disk_free_inodes.",
		},
		{
			Name: "store_tombstones", Unit: "keys", Into: &f.StoreTombstones,
			Help: "Deleted keys whose tombstone is still kept here.",
			Use:  "Each costs an inode until it is proven everywhere.",
		},
		{
			Name: "store_value_bytes", Unit: "bytes", Essential: true, Into: &f.StoreValueBytes,
			Help: "Sum of the lengths of all values here.",
			Use:  "Against disk_size_bytes: what files cost beyond their bytes.",
		},
		{
			Name: "store_pending_files", Unit: "files", Into: &f.StorePending,
			Help: "Key files that are still to be written behind their journal entries.",
			Use:  "Grows while the file system is slower than the journal; writes wait at the journal's limit.",
		},
		{
			Name: "store_filed_total", Unit: "files", Labels: []telemetry.Label{DoneFailed}, Into: &f.StoreFiled,
			Help: "Attempts to write a journal entry back to its key file.",
			Use:  "error: the log says which and why; the entry stays in the journal.",
		},
		{
			Name: "store_filed_duration_seconds", Unit: "seconds", Buckets: telemetry.Durations(), Into: &f.StoreFiledDuration,
			Help: "Time for writing one key file behind its journal entry.",
			Use:  "Against the rate of puts: how near the file system is to its limit.",
		},
		{
			Name: "store_staging_files", Unit: "files", Into: &f.StagingFiles,
			Help: "Large values that are being uploaded, or wait for their write to be decided.",
			Use:  "Slow uploads.",
		},
		{
			Name: "store_staging_bytes", Unit: "bytes", Into: &f.StagingBytes,
			Help: "Bytes of the values in staging.",
			Use:  "Space that comes back by itself, two minutes after an upload at the latest.",
		},
		{
			Name: "store_damaged_files", Unit: "files", Essential: true, Into: &f.StoreDamaged,
			Help: "Copies here that are known to be damaged and wait for repair.",
			Use:  "Not 0: the disk is rotten or was tampered with; the log names the files, quarantine/ keeps them.",
		},
		{
			Name: "store_damages_total", Unit: "files", Labels: []telemetry.Label{DetectedBy}, Into: &f.StoreDamages,
			Help: "Damaged copies found, by what found them.",
			Use:  "Any increase: check the disk.",
		},
		{
			Name: "store_suspect_leaves", Unit: "leaves", Into: &f.StoreSuspects,
			Help: "Leaves of digests, each a small share of a partition's keys, that do not match the files: some vanished, or are older than they were.",
			Use:  "Not 0: somebody, or something, was at the data directory; back to 0 once repair has fetched these keys from other nodes.",
		},
		{
			Name: "store_scrub_files_total", Unit: "files", Labels: []telemetry.Label{DoneFailed}, Into: &f.ScrubFiles,
			Help: "Key files that the scrub has read from the disk, by whether they were sound.",
			Use:  "error: the log names the files; check the disk.",
		},
		{
			Name: "store_scrub_bytes_total", Unit: "bytes", Into: &f.ScrubBytes,
			Help: "Bytes of values that the scrub has read from the disk.",
			Use:  "What the scrub takes of the disk.",
		},
		{
			Name: "store_scrub_suspect_leaves_total", Unit: "leaves", Into: &f.ScrubSuspects,
			Help: "Leaves of digests that the scrub found not to match the files.",
			Use:  "Any increase: files vanished, or came back from an older copy.",
		},
		{
			Name: "store_scrub_strays_total", Unit: "files", Into: &f.ScrubStrays,
			Help: "Files that the scrub found among the key files, and that belong to no key.",
			Use:  "The log names them; they are left alone.",
		},
		{
			Name: "store_scrub_passes_total", Unit: "passes", Labels: []telemetry.Label{DoneFailed}, Into: &f.ScrubPasses,
			Help: "Passes of the scrub over all files that ended, and errors that held one up.",
			Use:  "error: the log says why.",
		},
		{
			Name: "store_scrub_progress_ratio", Unit: "ratio", Into: &f.ScrubProgress,
			Help: "How far the scrub is with its pass, 1 when it is over.",
			Use:  "Stands still: see the log.",
		},
		{
			Name: "store_scrub_due_timestamp_seconds", Unit: "seconds", Into: &f.ScrubDue,
			Help: "When the scrub should have read every file, by -scrub-period, in seconds since 1970; 0 before its first pass.",
			Use:  "In the past: it is late; the log says what stops it, or there is more data than its rate can read in the time.",
		},
		{
			Name: "store_scrub_last_success_timestamp_seconds", Unit: "seconds", Essential: true, Into: &f.ScrubFinished,
			Help: "When the scrub had last read every file, in seconds since 1970; 0: never.",
			Use:  "Older than twice -scrub-period: there is more data than its rate can read in the time, or the log says what stops it.",
		},
		{
			Name: "store_failed", Unit: "0 or 1", Essential: true, Into: &f.StoreFailed,
			Help: "1 after a sync failed: the store takes no more writes until the node is started again.",
			Use:  "Copy the data directory to a good disk, as the runbook says, and start the node there.",
		},
		{
			Name: "store_checkpoints_total", Unit: "checkpoints", Labels: []telemetry.Label{DoneFailed}, Into: &f.Checkpoints,
			Help: "Checkpoints of the journal that ended.",
			Use:  "error, or none while journal_size_bytes grows: the log says why.",
		},
		{
			Name: "store_checkpoint_duration_seconds", Unit: "seconds", Buckets: telemetry.Durations(), Into: &f.CheckpointDuration,
			Help: "Time from a checkpoint's new segment to the dropped old ones.",
			Use:  "Longer than the journal takes to fill: writes wait.",
		},
		{
			Name: "store_checkpoint_age_seconds", Unit: "seconds", Into: &f.CheckpointAge,
			Help: "Time since the last checkpoint was saved.",
			Use:  "Together with journal_size_bytes: how long a recovery would take.",
		},
		{
			Name: "store_recovery_duration_seconds", Unit: "seconds", Into: &f.RecoveryDuration,
			Help: "Time that the replay of the journal took when this process started.",
			Use:  "Part of every unplanned restart.",
		},
		{
			Name: "store_recovery_entries", Unit: "entries", Into: &f.RecoveryEntries,
			Help: "Journal entries that were replayed when this process started.",
			Use:  "0 after a clean stop.",
		},
		{
			Name: "store_recovery_torn_bytes", Unit: "bytes", Into: &f.RecoveryTorn,
			Help: "Bytes of an unfinished, never acknowledged batch that were cut off when this process started.",
			Use:  "Normal after a crash, 0 otherwise.",
		},
	}
}

func (f *families) journal() []telemetry.Metric {
	return []telemetry.Metric{
		{
			Name: "journal_syncs_total", Unit: "syncs", Labels: []telemetry.Label{DoneFailed}, Essential: true, Into: &f.JournalSyncs,
			Help: "Batches of the journal that were synced to stable storage, or failed to be.",
			Use:  "Per acknowledged write: 1 alone, far below 1 under load; error ends writing.",
		},
		{
			Name: "journal_sync_duration_seconds", Unit: "seconds", Essential: true, Buckets: telemetry.Durations(), Into: &f.JournalSyncDuration,
			Help: "Time of the sync of one batch.",
			Use:  "p99 over 100 ms: the disk is too slow or too busy; it bounds the latency of every write.",
		},
		{
			Name: "journal_batch_entries", Unit: "entries", Buckets: doubling(1, 2, 11), Into: &f.JournalBatch,
			Help: "Entries that one sync made durable.",
			Use:  "Grows with the number of writers that wait at once.",
		},
		{
			Name: "journal_wait_seconds", Unit: "seconds", Buckets: telemetry.Durations(), Into: &f.JournalWait,
			Help: "Time that a put waited for its batch's turn, before the batch was written and synced.",
			Use:  "Above the sync's own time: the journal is full and waits for a checkpoint.",
		},
		{
			Name: "journal_written_bytes_total", Unit: "bytes", Into: &f.JournalWritten,
			Help: "Bytes written to the journal.",
			Use:  "Against http_request_body_bytes: the journal's share of what is written.",
		},
		{
			Name: "journal_size_bytes", Unit: "bytes", Into: &f.JournalBytes,
			Help: "Size of the journal's live segments.",
			Use:  "Against journal_limit_bytes: at the limit writes wait.",
		},
		{
			Name: "journal_limit_bytes", Unit: "bytes", Into: &f.JournalLimit,
			Help: "Size of the journal at which writes wait for the checkpoint.",
			Use:  "For comparison.",
		},
		{
			Name: "journal_entries", Unit: "entries", Into: &f.JournalEntries,
			Help: "Entries in the journal's live segments.",
			Use:  "What a recovery would have to replay.",
		},
		{
			Name: "journal_queue_entries", Unit: "entries", Into: &f.JournalQueue,
			Help: "Entries that wait for their batch.",
			Use:  "Saturation of the journal.",
		},
		{
			Name: "journal_segments", Unit: "segments", Into: &f.JournalSegments,
			Help: "Live segments of the journal.",
			Use:  "More than a few: checkpoints do not come to an end.",
		},
	}
}

func (f *families) cache() []telemetry.Metric {
	return []telemetry.Metric{
		{
			Name: "cache_hits_total", Unit: "reads", Into: &f.CacheHits,
			Help: "Reads that were answered from memory.",
			Use:  "Hits per read: whether a larger cache would pay.",
		},
		{
			Name: "cache_misses_total", Unit: "reads", Into: &f.CacheMisses,
			Help: "Reads that went to the file system.",
			Use:  "With cache_hits_total, the hit ratio.",
		},
		{
			Name: "cache_evictions_total", Unit: "entries", Into: &f.CacheEvictions,
			Help: "Entries that were evicted from the cache.",
			Use:  "Many per hit: the cache is too small to help.",
		},
		{
			Name: "cache_entries", Unit: "entries", Into: &f.CacheEntries,
			Help: "Keys whose value is in the cache.",
			Use:  "For the mean size of an entry.",
		},
		{
			Name: "cache_size_bytes", Unit: "bytes", Into: &f.CacheBytes,
			Help: "Memory that the cache's entries take.",
			Use:  "At the limit it is in full use.",
		},
		{
			Name: "cache_limit_bytes", Unit: "bytes", Into: &f.CacheLimit,
			Help: "Memory that the cache may take.",
			Use:  "For comparison.",
		},
	}
}

func (f *families) disk() []telemetry.Metric {
	return []telemetry.Metric{
		{
			Name: "disk_size_bytes", Unit: "bytes", Essential: true, Into: &f.DiskSize,
			Help: "Size of the file system under the data directory.",
			Use:  "For the share that is free.",
		},
		{
			Name: "disk_free_bytes", Unit: "bytes", Essential: true, Into: &f.DiskFree,
			Help: "Space that this process may still use.",
			Use:  "predict_linear tells when it ends.",
		},
		{
			Name: "disk_reserve_bytes", Unit: "bytes", Into: &f.DiskReserve,
			Help: "Free space below which writes are refused with 507.",
			Use:  "The real end of disk_free_bytes.",
		},
		{
			Name: "disk_inodes", Unit: "inodes", Into: &f.DiskInodes,
			Help: "Inodes of the file system; 0 where it does not count them.",
			Use:  "Every key takes one.",
		},
		{
			Name: "disk_free_inodes", Unit: "inodes", Essential: true, Into: &f.DiskFreeInodes,
			Help: "Inodes that are still free.",
			Use:  "Small values run out of inodes before they run out of bytes.",
		},
		{
			Name: "disk_reserve_inodes", Unit: "inodes", Into: &f.DiskReserveInodes,
			Help: "Free inodes below which writes are refused with 507.",
			Use:  "The real end of disk_free_inodes.",
		},
		{
			Name: "disk_full", Unit: "0 or 1", Essential: true, Into: &f.DiskFull,
			Help: "1 while writes are refused because the reserve was reached.",
			Use:  "Delete, or grow the disk; writes come back by themselves.",
		},
	}
}
