package observe_test

import (
	"errors"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/node/observe"
	"github.com/estorajed/estorajed/internal/replication/repair"
)

func TestRepairEventsAreCountedAndLogged(t *testing.T) {
	failure := errors.New("input/output error")
	m, log := observe.NewMetrics(observe.Build{}), &logBuffer{}
	o := newLoggingObserver(t, m, log, "info")
	ctx, e := t.Context(), o.RepairEvents()
	for _, tc := range []struct {
		name   string
		emit   func()
		metric string
		labels []string
		want   float64
		line   string // message that must be logged once; "" skips the check
	}{
		{"caught up", func() { e.CaughtUp(3 * time.Second) }, "", nil, 0, "this node has caught up with the other replicas"},
		{"hint", func() { e.Hinted(2, true) }, "repair_hints_stored_total", nil, 1, ""},
		{"dropped hints", func() { e.Hinted(2, false); e.Hinted(2, false) }, "repair_hints_dropped_total", nil, 2, "a peer missed more writes than this node can track; comparing digests will find the rest"},
		{"taught key", func() { e.Key(ctx, "k", repair.CauseHint, repair.Updated, 7, nil) }, "repair_keys_total", []string{"cause", "hint", "result", "taught"}, 1, ""},
		{"bytes of the updated key", func() {}, "repair_value_bytes_total", nil, 7, ""},
		{"settled key", func() { e.Key(ctx, "k", repair.CauseRound, repair.Settled, 0, nil) }, "repair_keys_total", []string{"cause", "round", "result", "settled"}, 1, ""},
		{"mended key", func() { e.Key(ctx, "k", repair.CauseDamage, repair.Mended, 0, nil) }, "repair_keys_total", []string{"cause", "damage", "result", "mended"}, 1, ""},
		{
			"key that cannot be repaired", func() { e.Key(ctx, "k", repair.CauseSuspect, repair.Failed, 0, failure) },
			"repair_keys_total",
			[]string{"cause", "suspect", "result", "error"},
			1, "a key could not be repaired; it will be tried again",
		},
		{
			"key blocked by a second damaged copy", func() {
				damaged := &register.QuorumError{Partition: 7, Answered: 1, Replicas: 2, Damaged: 1, Detail: "n2 has a damaged copy: rot"}
				e.Key(ctx, "k", repair.CauseDamage, repair.Blocked, 0, damaged)
				e.Key(ctx, "l", repair.CauseDamage, repair.Blocked, 0, damaged)
			},
			"repair_keys_total",
			[]string{"cause", "damage", "result", "blocked"},
			2, "a damaged copy cannot be repaired",
		},
		{"listed entries", func() { e.Listed(2, 5) }, "repair_listed_entries_total", nil, 5, ""},
		{"equal round", func() { e.Round(ctx, repair.Round{Node: 2, Partitions: 9}) }, "repair_rounds_total", []string{"result", "equal"}, 1, ""},
		{"divergent round", func() { e.Round(ctx, repair.Round{Node: 2, Partitions: 9, Divergent: 4, Updated: 1}) }, "repair_rounds_total", []string{"result", "divergent"}, 1, "copies differed"},
		{"divergent round with nothing to do", func() { e.Round(ctx, repair.Round{Node: 2, Partitions: 9, Divergent: 1}) }, "repair_rounds_total", []string{"result", "divergent"}, 2, "copies differed"},
		{"aborted round", func() { e.Round(ctx, repair.Round{Node: 2, Partitions: 9, Err: failure}) }, "repair_rounds_total", []string{"result", "error"}, 1, ""},
		{"equal partitions", func() {}, "repair_partitions_compared_total", []string{"result", "equal"}, 9 + 5 + 8, ""},
		{"divergent partitions", func() {}, "repair_partitions_compared_total", []string{"result", "divergent"}, 4 + 1, ""},
		{"purge", func() { e.Purging(ctx, "k", nil) }, "repair_tombstones_proven_total", []string{"result", "ok"}, 1, ""},
		{"purge that did not reach all replicas", func() { e.Purging(ctx, "k", failure) }, "repair_tombstones_proven_total", []string{"result", "error"}, 1, ""},
		{"leaf", func() { e.SuspectCleared(inventory.LeafID{}, 3, nil) }, "repair_leaves_acquitted_total", []string{"result", "ok"}, 1, "repaired a part of a partition that had lost files"},
		{"leaf that cannot be repaired", func() { e.SuspectCleared(inventory.LeafID{}, 3, failure) }, "repair_leaves_acquitted_total", []string{"result", "error"}, 1, "could not repair a part of a partition that has lost files; will retry"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			tc.emit()
			if tc.metric != "" {
				if got := metricValue(t, m, tc.metric, tc.labels...); got != tc.want {
					t.Errorf("%s%q is %v, want %v", tc.metric, tc.labels, got, tc.want)
				}
			}
			if tc.line == "" {
				return
			}
			if got := log.withMessage(t, tc.line); len(got) != 1 {
				t.Errorf("%d lines say %q, want 1", len(got), tc.line)
			}
		})
	}
}

// When a peer has caught up after an outage, the log says so and shows how much was repaired.
func TestEndOfOutageIsLogged(t *testing.T) {
	log := &logBuffer{}
	o := newLoggingObserver(t, observe.NewMetrics(observe.Build{}), log, "info")
	o.RepairEvents().HintsReplayed(repair.ReplayResult{Node: 2, Keys: 1, Took: time.Second}) // no outage, so no info line
	o.RepairEvents().HintsReplayed(repair.ReplayResult{Node: 2, Keys: 40, Failed: 2, Bytes: 700, WasDown: true, Took: 1_234_567 * time.Microsecond})
	got := log.withMessage(t, "a peer has received the writes that it missed")
	if len(got) != 1 {
		t.Fatalf("%d lines, want 1", len(got))
	}
	for field, want := range map[string]any{"peer": "n2", "keys": 40.0, "left_to_rounds": 2.0, "bytes": 700.0, "took": "1.235s", "@level": "info"} {
		if got[0][field] != want {
			t.Errorf("%s is %v, want %v", field, got[0][field], want)
		}
	}
}

func TestRepairStatusIsScraped(t *testing.T) {
	m := observe.NewMetrics(observe.Build{})
	o := newLoggingObserver(t, m, &logBuffer{}, "info")
	agreed := time.UnixMilli(1_500_000_000_250)
	o.RegisterStatus(observe.Status{Repair: func() repair.Status {
		return repair.Status{CatchingUp: true, Blocked: map[repair.Obstacle]int{repair.ObstacleSilent: 6}, Peers: []repair.PeerStatus{{Node: 2, Owed: 3, Differing: 4, AgreedAt: agreed}, {Node: 5}}}
	}})
	for _, tc := range []struct {
		metric, peer string
		want         float64
	}{
		{"repair_hints_pending_keys", "n2", 3},
		{"repair_differing_partitions", "n2", 4},
		{"repair_last_agreement_timestamp_seconds", "n2", 1_500_000_000.25},
		{"repair_last_agreement_timestamp_seconds", "n5", 0},
	} {
		if got := metricValue(t, m, tc.metric, "peer", tc.peer); got != tc.want {
			t.Errorf("%s of %s is %v, want %v", tc.metric, tc.peer, got, tc.want)
		}
	}
	for cause, want := range map[string]float64{"damaged": 0, "silent": 6} {
		if got := metricValue(t, m, "repair_blocked_keys", "cause", cause); got != want {
			t.Errorf("repair_blocked_keys of cause %s is %v, want %v", cause, got, want)
		}
	}
	if got := metricValue(t, m, "repair_catching_up"); got != 1 {
		t.Errorf("repair_catching_up is %v, want 1", got)
	}
}

func TestIndexesMatchLabelValues(t *testing.T) {
	for _, tc := range []struct {
		label telemetry.Label
		name  string
		index int
	}{
		{observe.Requests, "read", observe.RequestRead},
		{observe.Requests, "carry", observe.RequestExecute},
		{observe.Requests, "get", observe.RequestGet},
		{observe.Requests, "stage", observe.RequestStage},
	} {
		if got := tc.label.Values[tc.index]; got != tc.name {
			t.Errorf("label %s has %q, want %q", tc.label.Name, got, tc.name)
		}
	}
}

func TestRepairsAreSampledAtABoundedRate(t *testing.T) {
	const keys = 1000
	for _, tc := range []struct {
		name        string
		fraction    float64
		least, most int
	}{
		{"0 traces no repair", 0, 0, 0},
		{"1 traces only some keys of a large repair", 1, 1, keys / 2},
	} {
		t.Run(tc.name, func(t *testing.T) {
			sink := newSink(t)
			s := &testNode{log: &logBuffer{}, metrics: observe.NewMetrics(observe.Build{})}
			events := s.newObserver(t, sink.url, tc.fraction).RepairEvents()
			for range keys {
				_, end := events.Begin(t.Context(), repair.CauseRound)
				end(nil)
			}
			s.flush(t)
			if got := len(sink.spansNamed("repair key")); got < tc.least || got > tc.most {
				t.Errorf("%d of %d repairs were traced, want %d to %d", got, keys, tc.least, tc.most)
			}
		})
	}
}
