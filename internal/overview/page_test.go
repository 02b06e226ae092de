package overview

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/estorajed/estorajed/internal/api/apitypes"
	"github.com/estorajed/estorajed/internal/health"
	"github.com/estorajed/estorajed/internal/ring"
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
