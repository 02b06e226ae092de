package observe_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/node/observe"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
	"github.com/estorajed/estorajed/internal/store"
)

func TestEventsAreCountedAndLogged(t *testing.T) {
	failure := errors.New("input/output error")
	m, log := observe.NewMetrics(observe.Build{}), &logBuffer{}
	o := newLoggingObserver(t, m, log, "info")
	ctx := t.Context()
	storeEvents, replicaEvents, coordEvents := o.StoreEvents(), o.ReplicaEvents(), o.CoordinatorEvents(1)
	for _, tc := range []struct {
		name   string
		emit   func()
		metric string
		labels []string
		want   float64
		line   string // message that must be logged once; "" skips the check
	}{
		{"batch", func() { storeEvents.Synced(store.Synced{Entries: 3}) }, "journal_syncs_total", []string{"result", "ok"}, 1, ""},
		{"batch size", func() {}, "journal_batch_entries", nil, 1, ""},
		{"failed batch", func() { storeEvents.Synced(store.Synced{Err: failure}) }, "journal_syncs_total", []string{"result", "error"}, 1, ""},
		{"wait for the journal", func() { storeEvents.Durable(ctx, 1, time.Second) }, "journal_wait_seconds", nil, 1, ""},
		{"file", func() { storeEvents.WrittenBack(1, time.Second, nil) }, "store_filed_total", []string{"result", "ok"}, 1, ""},
		{
			"file that fails again and again", func() { storeEvents.WrittenBack(1, 0, failure); storeEvents.WrittenBack(1, 0, failure) },
			"store_filed_total",
			[]string{"result", "error"},
			2, "key files cannot be written from the journal",
		},
		{"checkpoint", func() { storeEvents.Checkpointed(time.Second, nil) }, "store_checkpoints_total", []string{"result", "ok"}, 1, ""},
		{
			"failed checkpoint", func() { storeEvents.Checkpointed(0, failure); storeEvents.Checkpointed(0, failure) },
			"store_checkpoints_total",
			[]string{"result", "error"},
			2, "checkpoint failed; old journal segments cannot be removed",
		},
		{"recovery", func() { storeEvents.Recovered(store.Recovered{Entries: 7}) }, "store_recovery_entries", nil, 7, "journal replayed"},
		{"unclaimed staged values", func() { storeEvents.StagedExpired(2, 7) }, "", nil, 0, "removed staged values that no write claimed in time"},
		{"damage", func() { storeEvents.Damaged(ctx, "file", "checksum", "scrub") }, "store_damages_total", []string{"detected_by", "scrub"}, 1, "damaged copy"},
		{"scrub", func() { storeEvents.Scrubbed(5, nil) }, "store_scrub_files_total", []string{"result", "ok"}, 1, ""},
		{"scrubbed bytes", func() {}, "store_scrub_bytes_total", nil, 5, ""},
		{"suspect leaf", func() { storeEvents.Suspected("folder", 3) }, "store_scrub_suspect_leaves_total", nil, 1, "files vanished or reverted to older versions"},
		{"stray", func() { storeEvents.Stray("file") }, "store_scrub_strays_total", nil, 1, "ignoring a file that belongs to no key"},
		{"scrub pass", func() { storeEvents.ScrubCompleted(store.ScrubStatus{}) }, "store_scrub_passes_total", []string{"result", "ok"}, 1, "scrub finished"},
		{"failed scrub pass", func() { storeEvents.ScrubFailed(failure); storeEvents.ScrubFailed(failure) }, "store_scrub_passes_total", []string{"result", "error"}, 2, "the scrub cannot go on; will retry"},
		{"lost index", func() { storeEvents.IndexFailed(failure) }, "store_index_failures_total", nil, 1, "the index of keys is unusable and will be built anew"},
		{"build of the index", func() { storeEvents.IndexBuilding(failure) }, "", nil, 0, "building the index of keys; this node serves keys meanwhile, but takes no part in lists"},
		{"built index", func() { storeEvents.IndexBuilt(5, time.Second) }, "", nil, 0, "the index of keys is complete"},
		{"delayed index", func() { storeEvents.IndexDelayed(failure) }, "", nil, 0, "work on the index of keys cannot go on; will retry"},
		{"failure", func() { storeEvents.Failed(failure) }, "", nil, 0, "the store takes no more writes until the node is restarted; check its disk first"},
		{"full", func() { storeEvents.Full(store.Usage{}) }, "", nil, 0, "the disk is full; writes are refused until disk space is free"},
		{"room", func() { storeEvents.SpaceAvailable(store.Usage{}) }, "", nil, 0, "the disk has free space again; accepting writes"},
		{"hit", func() { storeEvents.CacheHit(); storeEvents.CacheHit() }, "cache_hits_total", nil, 2, ""},
		{"miss", func() { storeEvents.CacheMiss() }, "cache_misses_total", nil, 1, ""},
		{"wait for a key's lock", func() { replicaEvents.Waited(ctx, register.Accept, time.Second) }, "replica_wait_seconds", []string{"phase", "accept"}, 1, ""},
		{"ceiling", func() { replicaEvents.CeilingRaised(1, time.Second, true, nil) }, "replica_ceiling_raises_total", []string{"result", "ok"}, 1, ""},
		{"failure to raise the ceiling", func() { replicaEvents.CeilingRaised(1, 0, true, failure) }, "replica_ceiling_raises_total", []string{"result", "error"}, 1, "the promise ceiling (the on-disk upper bound of ballots) cannot be raised; writes will stop"},
		{"fetch", func() { replicaEvents.Fetched(ctx, 2, 5, time.Second, nil) }, "replica_fetches_total", []string{"result", "ok"}, 1, ""},
		{"failed fetch", func() { replicaEvents.Fetched(ctx, 2, 5, time.Second, failure) }, "replica_fetches_total", []string{"result", "error"}, 1, ""},
		{"forward", func() { coordEvents.Forwarded(ctx, 2, coordinator.ReasonPreferred) }, "coordinator_forwards_total", []string{"reason", "preferred"}, 1, ""},
		{"forward from a node without a copy", func() { coordEvents.Forwarded(ctx, 2, coordinator.ReasonNoCopy) }, "coordinator_forwards_total", []string{"reason", "no_copy"}, 1, ""},
		{"late", func() { coordEvents.TakenOver(ctx, 2, 1, fmt.Errorf("2s: %w", coordinator.ErrLate)) }, "coordinator_takeovers_total", []string{"cause", "late"}, 1, ""},
		{"lost", func() { coordEvents.TakenOver(ctx, 2, 1, coordinator.ErrLost) }, "coordinator_takeovers_total", []string{"cause", "lost"}, 1, ""},
		{"unreachable", func() { coordEvents.TakenOver(ctx, 2, 1, register.ErrUnreachable) }, "coordinator_takeovers_total", []string{"cause", "unreachable"}, 1, ""},
		{"failed", func() { coordEvents.TakenOver(ctx, 2, 1, failure) }, "coordinator_takeovers_total", []string{"cause", "failed"}, 1, ""},
		{"hedge", func() { coordEvents.Hedged(ctx, 2) }, "coordinator_hedges_total", nil, 1, ""},
		{"fold", func() { coordEvents.Folded(ctx, 8, true) }, "coordinator_folded_writes_total", []string{"result", "shared"}, 8, ""},
		{"overload", func() { coordEvents.Overloaded(ctx, "turn") }, "coordinator_overloads_total", []string{"where", "turn"}, 1, ""},
		{"wait for an earlier write", func() { coordEvents.Waited(ctx, time.Second) }, "coordinator_turn_wait_seconds", nil, 1, ""},
		{"quorum", func() { coordEvents.Quorum(ctx, register.Prepare, time.Second) }, "coordinator_quorum_duration_seconds", []string{"phase", "prepare"}, 1, ""},
		{"conflict", func() { coordEvents.Conflict(ctx, ring.NodeID(2), register.Prepare, register.Stamp{}) }, "register_ballot_conflicts_total", []string{"phase", "prepare"}, 1, ""},
		{"silence", func() { coordEvents.Silent(ctx, 2, register.Look, failure) }, "coordinator_silences_total", []string{"phase", "look"}, 1, ""},
		{"retry", func() { coordEvents.Retry(ctx, 2, time.Second) }, "register_retries_total", nil, 1, ""},
		{"settle", func() { coordEvents.Settle(ctx, register.Stamp{}) }, "register_settles_total", nil, 1, ""},
		{"overwrite", func() { coordEvents.Overwrote(ctx, "k", register.Stamp{}) }, "register_overwrites_total", nil, 1, "a write is replacing an unreadable value; too many copies of the key are damaged"},
		{"unknown", func() { coordEvents.Unknown(ctx, failure) }, "register_unknown_total", nil, 1, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			tc.emit()
			if tc.metric != "" {
				if got := metricValue(t, m, tc.metric, tc.labels...); got != tc.want {
					t.Errorf("%s%q is %v, want %v", tc.metric, tc.labels, got, tc.want)
				}
			}
			if tc.line != "" {
				if got := log.withMessage(t, tc.line); len(got) != 1 {
					t.Errorf("%d lines say %q, want 1", len(got), tc.line)
				}
			}
		})
	}
}

func TestScrubDueTimeFollowsPeriod(t *testing.T) {
	began := time.Unix(1_000_000, 0)
	for _, tc := range []struct {
		name   string
		status store.ScrubStatus
		want   float64
	}{
		{"no deadline before the first pass", store.ScrubStatus{}, 0},
		{"a running pass is due after one period", store.ScrubStatus{Started: began, Done: 0.5}, 1_003_600},
		{"the next pass is due after two periods", store.ScrubStatus{Started: began, Done: 1}, 1_007_200},
	} {
		m := observe.NewMetrics(observe.Build{})
		observe.New(observe.Config{Metrics: m, ScrubPeriod: time.Hour}).RegisterStatus(observe.Status{Store: func() store.Status { return store.Status{Scrub: tc.status} }})
		if got := metricValue(t, m, "store_scrub_due_timestamp_seconds"); got != tc.want {
			t.Errorf("%s: due at %v, want %v", tc.name, got, tc.want)
		}
	}
}
