package observe

import (
	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/store"
)

// This file holds rows of the metrics catalogue, grouped by area. The Help and Use texts are written for operators.

func (f *families) store() []telemetry.Metric {
	return []telemetry.Metric{
		{
			Name: "store_ops_total", Unit: "operations", Labels: []telemetry.Label{StoreOps, Results}, Fold: foldStore, Target: &f.StoreOps,
			Help: "Calls to the store, by result.",
			Use:  "The results 'full', 'damaged', 'overload' and 'error' reveal problems before clients notice them.",
		},
		{
			Name: "store_op_duration_seconds", Unit: "seconds", Labels: []telemetry.Label{StoreOps}, Essential: true, Buckets: telemetry.DurationBuckets(), Target: &f.StoreDuration,
			Help: "Duration of a store call: a put until it is durable, a read to its first byte.",
			Use:  "Put latency depends on journal_sync_duration_seconds. Read latency depends on the page cache.",
		},
		{
			Name: "store_keys", Unit: "keys", Essential: true,
			Help:   "Keys that have a value on this node.",
			Use:    "Use it with disk_free_inodes to plan capacity.",
			Target: telemetry.GaugeOf(func(s store.Status) float64 { return float64(s.Keys) }),
		},
		{
			Name: "store_tombstones", Unit: "keys",
			Help:   "Deleted keys whose tombstone is still kept on this node.",
			Use:    "Each tombstone uses an inode. It can be removed only when every replica is known to hold it.",
			Target: telemetry.GaugeOf(func(s store.Status) float64 { return float64(s.Tombstones) }),
		},
		{
			Name: "store_value_bytes", Unit: "bytes", Essential: true,
			Help:   "Total size of all values on this node.",
			Use:    "Compare with the used space (disk_size_bytes minus disk_free_bytes) to see the storage overhead.",
			Target: telemetry.GaugeOf(func(s store.Status) float64 { return float64(s.Bytes) }),
		},
		{
			Name: "store_pending_files", Unit: "files",
			Help:   "Keys whose latest write is only in the journal so far.",
			Use:    "Grows while key files are written more slowly than the journal. Writes block when the journal reaches its size limit.",
			Target: telemetry.GaugeOf(func(s store.Status) float64 { return float64(s.Pending) }),
		},
		{
			Name: "store_filed_total", Unit: "files", Labels: []telemetry.Label{DoneFailed}, Target: &f.StoreFiled,
			Help: "Attempts to write a journal entry back to its key file.",
			Use:  "On an error, the log names the file and the cause. The entry stays in the journal.",
		},
		{
			Name: "store_filed_duration_seconds", Unit: "seconds", Buckets: telemetry.DurationBuckets(), Target: &f.StoreFiledDuration,
			Help: "Time to write a journal entry back to its key file.",
			Use:  "If it rises with the rate of puts, the file system is nearing saturation.",
		},
		{
			Name: "store_staging_files", Unit: "files",
			Help:   "Large values in staging files, from their upload until the write is decided.",
			Use:    "A high count points to slow uploads.",
			Target: telemetry.GaugeOf(func(s store.Status) float64 { return float64(s.Staged) }),
		},
		{
			Name: "store_staging_bytes", Unit: "bytes",
			Help:   "Bytes of the large values in temporary (staging) files.",
			Use:    "This space is freed automatically, at most two minutes after an upload.",
			Target: telemetry.GaugeOf(func(s store.Status) float64 { return float64(s.StagedBytes) }),
		},
		{
			Name: "store_damaged_files", Unit: "files", Essential: true,
			Help:   "Local copies that are known to be damaged and are awaiting repair.",
			Use:    "A value above 0 means that the disk is failing or files were tampered with. The damaged files are named in the log and kept in quarantine/.",
			Target: telemetry.GaugeOf(func(s store.Status) float64 { return float64(s.Damaged) }),
		},
		{
			Name: "store_damages_total", Unit: "files", Labels: []telemetry.Label{DetectedBy}, Target: &f.StoreDamages,
			Help: "Damaged copies, by how they were detected.",
			Use:  "If it increases at all, check the disk.",
		},
		{
			Name: "store_suspect_leaves", Unit: "leaves",
			Help:   "Leaves (groups of keys) whose files vanished or reverted.",
			Use:    "A value above 0 means that something other than the node has changed the data directory. The value returns to 0 once repair has fetched the keys from other nodes.",
			Target: telemetry.GaugeOf(func(s store.Status) float64 { return float64(s.Suspects) }),
		},
		{
			Name: "store_scrub_files_total", Unit: "files", Labels: []telemetry.Label{DoneFailed}, Target: &f.ScrubFiles,
			Help: "Key files that the scrub (a background check) has read, by whether they were intact.",
			Use:  "If the result is 'error', check the disk. The log names the affected files.",
		},
		{
			Name: "store_scrub_bytes_total", Unit: "bytes", Target: &f.ScrubBytes,
			Help: "Bytes of values that the scrub has read from the disk.",
			Use:  "The rate is the disk bandwidth used by the scrub.",
		},
		{
			Name: "store_scrub_suspect_leaves_total", Unit: "leaves", Target: &f.ScrubSuspects,
			Help: "Leaves (groups of keys) whose files did not match their hash in a scrub.",
			Use:  "Any increase means that files vanished or were replaced by older versions.",
		},
		{
			Name: "store_scrub_strays_total", Unit: "files", Target: &f.ScrubStrays,
			Help: "Files that the scrub found among the key files and that belong to no key.",
			Use:  "The log names these files. The node does not touch them.",
		},
		{
			Name: "store_scrub_passes_total", Unit: "passes", Labels: []telemetry.Label{DoneFailed}, Target: &f.ScrubPasses,
			Help: "Completed scrub passes, and errors that interrupted a pass.",
			Use:  "If the result is 'error', see the log for the cause.",
		},
		{
			Name: "store_scrub_progress_ratio", Unit: "ratio",
			Help:   "Progress of the current scrub pass, from 0 to 1.",
			Use:    "If it is stuck below 1, see the log.",
			Target: telemetry.GaugeOf(func(s store.Status) float64 { return s.Scrub.Done }),
		},
		{
			Name: "store_scrub_due_timestamp_seconds", Unit: "seconds",
			Help:   "Unix time by which the scrub pass should finish; 0 before the first.",
			Use:    "If it is in the past, the scrub is late. Either an error blocks the scrub (see the log), or there is too much data to read in one period.",
			Target: telemetry.GaugeOf(scrubStatus.due),
		},
		{
			Name: "store_scrub_last_success_timestamp_seconds", Unit: "seconds", Essential: true,
			Help:   "Unix time at which the last scrub pass finished; 0 if none has.",
			Use:    "If it is older than twice -scrub-period, the scrub is late. Either an error blocks the scrub (see the log), or there is too much data to read in one period.",
			Target: telemetry.GaugeOf(func(s store.Status) float64 { return unixSeconds(s.Scrub.Finished) }),
		},
		{
			Name: "store_index_ready", Unit: "0 or 1", Essential: true,
			Help:   "1 if the node's index of keys is complete and serves lists.",
			Use:    "It is 0 while the index is built, as after the first upgrade. Keys are served meanwhile.",
			Target: telemetry.FlagOf(func(s store.Status) bool { return s.Index.Ready }),
		},
		{
			Name: "store_index_build_progress_ratio", Unit: "ratio",
			Help:   "Progress of the index's build, from 0 to 1 (complete).",
			Use:    "If it is stuck below 1, 'estorajed status' and the log say why.",
			Target: telemetry.GaugeOf(func(s store.Status) float64 { return s.Index.Done }),
		},
		{
			Name: "store_index_failures_total", Unit: "failures", Target: &f.IndexFailures,
			Help: "Times that the running node gave up a damaged, wrong or unwritable index.",
			Use:  "The node builds a new index by itself. If it happens again, see the log and check the disk.",
		},
		{
			Name: "store_index_files", Unit: "files",
			Help:   "Files of the index. Each checkpoint adds one, and merges keep them few.",
			Use:    "Dozens mean that merges fail or lack disk space; lists are slower then.",
			Target: telemetry.GaugeOf(func(s store.Status) float64 { return float64(s.Index.Runs) }),
		},
		{
			Name: "store_index_entries", Unit: "entries",
			Help:   "Entries in the index's files, including outdated ones.",
			Use:    "Merges keep it below about twice store_keys plus store_tombstones.",
			Target: telemetry.GaugeOf(func(s store.Status) float64 { return float64(s.Index.Entries) }),
		},
		{
			Name: "store_index_size_bytes", Unit: "bytes",
			Help:   "Size of the files of the index.",
			Use:    "A merge needs up to as much free space again.",
			Target: telemetry.GaugeOf(func(s store.Status) float64 { return float64(s.Index.Bytes) }),
		},
		{
			Name: "store_failed", Unit: "0 or 1", Essential: true,
			Help:   "1 after a sync failed: the store refuses writes until the node is restarted.",
			Use:    "Copy the data directory to a good disk, as the runbook says, and start the node there.",
			Target: telemetry.FlagOf(func(s store.Status) bool { return s.Failed != nil }),
		},
		{
			Name: "store_checkpoints_total", Unit: "checkpoints", Labels: []telemetry.Label{DoneFailed}, Target: &f.Checkpoints,
			Help: "Journal checkpoints, by result.",
			Use:  "See the log if checkpoints fail, or if there are none while journal_size_bytes grows.",
		},
		{
			Name: "store_checkpoint_duration_seconds", Unit: "seconds", Buckets: telemetry.DurationBuckets(), Target: &f.CheckpointDuration,
			Help: "Duration of a checkpoint, until the old journal segments are dropped.",
			Use:  "Writes have to wait if the journal fills up before a checkpoint finishes.",
		},
		{
			Name: "store_checkpoint_age_seconds", Unit: "seconds",
			Help:   "Time since the last checkpoint was saved.",
			Use:    "Use it with journal_size_bytes to estimate how long crash recovery would take.",
			Target: telemetry.GaugeOf(func(s store.Status) float64 { return s.CheckpointAge.Seconds() }),
		},
		{
			Name: "store_recovery_duration_seconds", Unit: "seconds", Target: &f.RecoveryDuration,
			Help: "Time spent replaying the journal at startup.",
			Use:  "The replay adds to the downtime of every unplanned restart.",
		},
		{
			Name: "store_recovery_entries", Unit: "entries", Target: &f.RecoveryEntries,
			Help: "Journal entries that were replayed when this process started.",
			Use:  "0 after a clean stop.",
		},
		{
			Name: "store_recovery_torn_bytes", Unit: "bytes", Target: &f.RecoveryTorn,
			Help: "Bytes of a torn, unacknowledged journal batch discarded at startup.",
			Use:  "A value above 0 is normal after a crash. Expect 0 after a clean stop.",
		},
	}
}

func (f *families) journal() []telemetry.Metric {
	return []telemetry.Metric{
		{
			Name: "journal_syncs_total", Unit: "syncs", Labels: []telemetry.Label{DoneFailed}, Essential: true, Target: &f.JournalSyncs,
			Help: "Syncs of journal batches to stable storage, by result.",
			Use:  "Expect one sync per write with a single writer, and far fewer under load. After an error, the store refuses all writes.",
		},
		{
			Name: "journal_sync_duration_seconds", Unit: "seconds", Essential: true, Buckets: telemetry.DurationBuckets(), Target: &f.JournalSyncDuration,
			Help: "Time to sync one batch.",
			Use:  "If p99 exceeds 100 ms, the disk is too slow or too busy. Every write waits for a sync.",
		},
		{
			Name: "journal_batch_entries", Unit: "entries", Buckets: exponentialBuckets(1, 2, 11), Target: &f.JournalBatch,
			Help: "Entries that one sync made durable.",
			Use:  "Grows with the number of concurrent writers.",
		},
		{
			Name: "journal_wait_seconds", Unit: "seconds", Buckets: telemetry.DurationBuckets(), Target: &f.JournalWait,
			Help: "How long a put waited in the queue before its batch was written.",
			Use:  "If the wait is longer than a sync, the journal is full and is waiting for a checkpoint.",
		},
		{
			Name: "journal_written_bytes_total", Unit: "bytes", Target: &f.JournalWritten,
			Help: "Bytes written to the journal.",
			Use:  "Compare with http_request_body_bytes to see how much of the written data passes through the journal.",
		},
		{
			Name: "journal_size_bytes", Unit: "bytes",
			Help:   "Size of the journal's live segments.",
			Use:    "Writes block when this size reaches journal_limit_bytes.",
			Target: telemetry.GaugeOf(func(s store.Status) float64 { return float64(s.JournalBytes) }),
		},
		{
			Name: "journal_limit_bytes", Unit: "bytes",
			Help:   "Size of the journal at which writes wait for the checkpoint.",
			Use:    "Compare with journal_size_bytes.",
			Target: telemetry.GaugeOf(func(s store.Status) float64 { return float64(s.JournalLimit) }),
		},
		{
			Name: "journal_entries", Unit: "entries",
			Help:   "Entries in the journal's live segments.",
			Use:    "Crash recovery would have to replay these entries.",
			Target: telemetry.GaugeOf(func(s store.Status) float64 { return float64(s.JournalEntries) }),
		},
		{
			Name: "journal_queue_entries", Unit: "entries",
			Help:   "Entries waiting to be written.",
			Use:    "A long queue means that the journal is saturated.",
			Target: telemetry.GaugeOf(func(s store.Status) float64 { return float64(s.JournalQueue) }),
		},
		{
			Name: "journal_segments", Unit: "segments",
			Help:   "Live segments of the journal.",
			Use:    "More than a few means that checkpoints are not completing.",
			Target: telemetry.GaugeOf(func(s store.Status) float64 { return float64(s.Segments) }),
		},
	}
}

func (f *families) cache() []telemetry.Metric {
	return []telemetry.Metric{
		{
			Name: "cache_hits_total", Unit: "reads", Target: &f.CacheHits,
			Help: "Reads that were answered from memory.",
			Use:  "Use it with cache_misses_total to compute the hit ratio.",
		},
		{
			Name: "cache_misses_total", Unit: "reads", Target: &f.CacheMisses,
			Help: "Reads that went to the file system.",
			Use:  "Use it with cache_hits_total to compute the hit ratio.",
		},
		{
			Name: "cache_evictions_total", Unit: "entries",
			Help:   "Entries that were evicted from the cache.",
			Use:    "Many evictions per hit mean that the cache is too small to help.",
			Target: telemetry.CounterOf(func(s store.Status) float64 { return float64(s.Evictions) }),
		},
		{
			Name: "cache_entries", Unit: "entries",
			Help:   "Keys whose value is in the cache.",
			Use:    "Divide cache_size_bytes by this number to get the mean entry size.",
			Target: telemetry.GaugeOf(func(s store.Status) float64 { return float64(s.CacheEntries) }),
		},
		{
			Name: "cache_size_bytes", Unit: "bytes",
			Help:   "Memory used by cache entries.",
			Use:    "The cache is full when this reaches cache_limit_bytes.",
			Target: telemetry.GaugeOf(func(s store.Status) float64 { return float64(s.CacheBytes) }),
		},
		{
			Name: "cache_limit_bytes", Unit: "bytes",
			Help:   "Memory limit of the cache.",
			Use:    "Compare with cache_size_bytes.",
			Target: telemetry.GaugeOf(func(s store.Status) float64 { return float64(s.CacheLimit) }),
		},
	}
}

func (f *families) disk() []telemetry.Metric {
	return []telemetry.Metric{
		{
			Name: "disk_size_bytes", Unit: "bytes", Essential: true,
			Help:   "Size of the file system that holds the data directory.",
			Use:    "Divide disk_free_bytes by this number to get the free share.",
			Target: telemetry.GaugeOf(func(s store.Status) float64 { return float64(s.Usage.Size) }),
		},
		{
			Name: "disk_free_bytes", Unit: "bytes", Essential: true,
			Help:   "Free disk space that is available to this process.",
			Use:    "Use predict_linear to estimate when space will run out.",
			Target: telemetry.GaugeOf(func(s store.Status) float64 { return float64(s.Usage.Free) }),
		},
		{
			Name: "disk_reserve_bytes", Unit: "bytes",
			Help:   "Free space below which writes are refused with 507.",
			Use:    "Subtract it from disk_free_bytes to get the space left for writes.",
			Target: telemetry.GaugeOf(func(s store.Status) float64 { return float64(s.Usage.ReserveBytes) }),
		},
		{
			Name: "disk_inodes", Unit: "inodes",
			Help:   "Total number of inodes; 0 if the file system reports no total.",
			Use:    "Every key uses one inode.",
			Target: telemetry.GaugeOf(func(s store.Status) float64 { return float64(s.Usage.Inodes) }),
		},
		{
			Name: "disk_free_inodes", Unit: "inodes", Essential: true,
			Help:   "Inodes that are still free.",
			Use:    "If most stored values are small, the disk runs out of inodes before it runs out of space.",
			Target: telemetry.GaugeOf(func(s store.Status) float64 { return float64(s.Usage.FreeInodes) }),
		},
		{
			Name: "disk_reserve_inodes", Unit: "inodes",
			Help:   "Minimum number of free inodes; with fewer, writes are refused with 507.",
			Use:    "Subtract it from disk_free_inodes to get the inodes left for writes.",
			Target: telemetry.GaugeOf(func(s store.Status) float64 { return float64(s.Usage.ReserveInodes) }),
		},
		{
			Name: "disk_full", Unit: "0 or 1", Essential: true,
			Help:   "1 while writes are refused for lack of free space or inodes.",
			Use:    "Delete keys or enlarge the disk. Writes resume automatically.",
			Target: telemetry.FlagOf(func(s store.Status) bool { return s.Full }),
		},
	}
}
