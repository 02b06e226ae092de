package overview

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/ring"
)

func TestRingSpansFollowTheVerdict(t *testing.T) {
	ids, names := func(nodes ...ring.NodeID) []ring.NodeID { return nodes }, strings.Fields
	const lostNode = 9
	c := health.Cluster{
		Replicas: 3, Table: &ring.Table{}, Members: []ring.Member{{ID: 1, Weight: 1}, {ID: 2, Weight: 1}, {ID: 3, Weight: 1}, {ID: 4, Weight: 1}},
		Reports: map[ring.NodeID]health.Report{1: {}, 2: {Incomplete: ring.NewPartitions([]int{0})}, 4: {}},
		Name:    func(id ring.NodeID) string { return []string{1: "n1", "n2", "n3", "n4", lostNode: "the former n3"}[id] },
	}
	c.Table.Sets = []ring.Set{
		{Current: ids(1, 2, 4)},
		{Current: ids(1, 2, 4)},
		{Current: ids(1, 2, 4)},
		{Current: ids(1, 2, 3), Next: ids(1, 2, 4)},
		{Current: ids(1, 3, lostNode)},
	}
	v := c.Verdict(health.Verdict{})
	want := []apitypes.RingSpan{
		{Owners: names("n1 n2 n4"), Missing: names("n2"), State: "degraded", Count: 1},
		{Owners: names("n1 n2 n4"), Count: 2},
		{Owners: names("n1 n2 n3"), Next: names("n1 n2 n4"), Missing: names("n3"), State: "degraded", Count: 1},
		{Owners: []string{"n1", "n3", "the former n3"}, Missing: []string{"n3", "the former n3"}, State: "unavailable", Count: 1},
	}
	asJSON := func(spans []apitypes.RingSpan) string {
		b, _ := json.Marshal(spans)
		return string(b)
	}
	if diff := cmp.Diff(asJSON(want), asJSON(Spans(v, true))); diff != "" {
		t.Error(diff)
	}
	v = v.WithoutWrites("its disk has failed")
	count := map[string]int{}
	for _, span := range Spans(v, true) {
		count[span.State] += span.Count
	}
	if diff := cmp.Diff(map[string]int{"read_only": v.Count[ring.ReadOnly], "unavailable": v.Count[ring.Unavailable]}, count); diff != "" {
		t.Error("at a node that takes no writes:", diff)
	}
}

func TestEachVersionShowsItsRelease(t *testing.T) {
	for want, m := range map[string]apitypes.Member{
		"0.4+1234567": {Version: "0.4+1234567", Release: "0.4"},
		"0.3+79037c4": {Version: "79037c4", Release: "0.3"},
		"79037c4":     {Version: "79037c4"}, // as an older node tells it
	} {
		page := ForPage(Sources{Own: apitypes.Status{Members: []apitypes.Member{m}}})
		if got := page.Members[0].VersionText; got != want {
			t.Errorf("%+v shows as %s, want %s", m, got, want)
		}
	}
}

func TestHeadlineBeginsWithWhatMatters(t *testing.T) {
	for want, tc := range map[string]struct {
		nodes  string // a letter for each: ready, down, full or starting
		status apitypes.Status
	}{
		"All keys are served.":                                                       {"rrr", apitypes.Status{}},
		"All keys are served, but some lack a copy.":                                 {"rrr", apitypes.Status{Degraded: 2}},
		"c is down. All keys are served.":                                            {"rrd", apitypes.Status{Degraded: 8}},
		"b and c are down, or a is cut off. No keys are served.":                     {"rdd", apitypes.Status{Unavailable: 8}},
		"b is down. a is not ready. Some keys are not served.":                       {"sdrr", apitypes.Status{Unavailable: 4}},
		"4 of 5 nodes are down, or a is cut off. No keys are served.":                {"rdddd", apitypes.Status{Unavailable: 8}},
		"a cannot reach c. All keys are served.":                                     {"rrd", apitypes.Status{Degraded: 8, Faults: []health.Fault{{Cause: health.Cut, Node: "a", Peers: []string{"c"}, Text: "a cannot reach c"}}}},
		"Some keys are damaged.":                                                     {"r", apitypes.Status{Damaged: 1}},
		"a does not serve yet.":                                                      {"sdd", apitypes.Status{Waiting: "for b"}},
		"a is out of disk space. Some or all writes fail, but all keys can be read.": {"f", apitypes.Status{ReadOnly: 8}},
	} {
		o := Cluster{Status: tc.status}
		o.Node, o.Verdict, o.Partitions = "a", "any", 8
		for i, state := range tc.nodes {
			m := apitypes.Member{Ready: state == 'r' || state == 'f', Full: state == 'f'}
			if m.Name = "abcde"[i : i+1]; state == 'd' {
				m.State = health.Down
			}
			o.Status.Members = append(o.Status.Members, m)
		}
		if got := Merge(o.Status, make([]apitypes.Status, len(tc.nodes)), time.Time{}, 0).headline(); got != want {
			t.Errorf("%s: %q, want %q", tc.nodes, got, want)
		}
	}
}
