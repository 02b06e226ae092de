package node

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/admin"
	"github.com/estorajed/estorajed/internal/api/apitypes"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/peer"
	"github.com/estorajed/estorajed/internal/rebalance"
	"github.com/estorajed/estorajed/internal/ring"
	"github.com/estorajed/estorajed/internal/store"
)

const lostNode = 9 // the former n3

// testView returns a cluster of the members n1, n2, ... with one partition.
func testView(members int, holders ...ring.NodeID) *cluster.View {
	v := &cluster.View{
		Settings: cluster.Settings{Replicas: 3, MaxVoters: 5}, Table: &ring.Table{Sets: []ring.Set{{Current: holders}}},
		Expelled: []ring.NodeID{lostNode}, Names: map[ring.NodeID]string{lostNode: "n3"},
	}
	for i := range members {
		v.Members = append(v.Members, cluster.Member{Node: ring.NodeID(i + 1), Name: fmt.Sprint("n", i+1), Weight: 1})
	}
	return v
}

// testReports reads one letter for each node: well (+), down (-), incomplete (i), full (f), failed disk (r), or cut off
// from n2 (c).
func testReports(letters string) map[ring.NodeID]peer.State {
	reports := map[ring.NodeID]peer.State{}
	for i, letter := range letters {
		if r, up := map[rune]peer.State{
			'+': {Ready: true}, 'i': {Ready: true, Incomplete: ring.NewPartitions([]int{0})}, 'f': {Ready: true, Full: true},
			'r': {Name: "read_only"}, 'c': {Ready: true, Unreachable: []ring.NodeID{2}},
		}[letter]; up {
			reports[ring.NodeID(i+1)] = r
		}
	}
	return reports
}

func TestVerdictNamesEffectCauseAndOutlook(t *testing.T) {
	three, replaced := testView(3, 1, 2, 3), testView(3, 1, 2, lostNode)
	for _, tc := range []struct {
		view             *cluster.View
		nodes            string
		moves            rebalance.Status
		verdict, outlook string
	}{
		{three, "+++", rebalance.Status{}, "All keys can be served", ""},
		{
			three, "++-",
			rebalance.Status{},
			"All keys can be served; 1 of 1 partitions are missing a copy (unreachable: n3)", "The copies will be back once n3 is back or replaced",
		},
		{
			testView(4, 1, 2, 3), "++-+",
			rebalance.Status{ReplaceIn: map[ring.NodeID]time.Duration{3: time.Minute}},
			"All keys can be served; 1 of 1", "The copies will be back once n3 is back (or else other nodes begin to take its place in 1m0s)",
		},
		{
			three, "++i",
			rebalance.Status{Left: 1, TimeLeft: 90 * time.Second},
			"All keys can be served; 1 of 1 partitions are missing a copy (still copying: n3)", "The copies will be back in about 1m30s",
		},
		{
			replaced, "+++",
			rebalance.Status{Misplaced: 1, Paused: true},
			"All keys can be served; 1 of 1 partitions are missing a copy (lost: the former n3)", "The copies will be back once moves go on after 'estorajed resume'",
		},
		{
			replaced, "i-+",
			rebalance.Status{Misplaced: 1},
			"Trouble: the keys of 1 of 1 partitions cannot be served (except for eventual reads), because too few of their copies can be reached (lost: the former n3; unreachable: n2)",
			"The copies will be back once n2 is back or replaced",
		},
		{three, "+-f", rebalance.Status{}, "Trouble: the keys of 1 of 1 partitions cannot be written", "The copies will be back once n2 is back or replaced, and the disk of n3 takes writes again"},
		{three, "+rr", rebalance.Status{}, "Trouble: the keys of 1 of 1 partitions cannot be written", "The copies will be back once the disk of n2 takes writes again, and the disk of n3 takes writes again"},
	} {
		v := newVerdict(tc.view, 3, testReports(tc.nodes)).judged()
		if got := v.String(); !strings.HasPrefix(got, tc.verdict) || outlook(v, tc.moves) != tc.outlook {
			t.Errorf("nodes %s:\n got %s. %s\nwant %s. %s", tc.nodes, got, outlook(v, tc.moves), tc.verdict, tc.outlook)
		}
	}
}

func TestNodeThatTakesNoWritesSaysSo(t *testing.T) {
	v := newVerdict(testView(3, 1, 2, 3), 3, testReports("f++")).judged().withoutWrites("its disk is full")
	const want = "Trouble: this node takes no writes, because its disk is full: send them to other nodes; 1 of 1 partitions are missing a copy (disk is full or has failed: n1)"
	if v.String() != want || v.Count[ring.ReadOnly] != 1 || v.Count[ring.Degraded] != 0 {
		t.Errorf("%s, %v; want %s, and one read-only partition", v, v.Count, want)
	}
}

func TestPlanStop(t *testing.T) {
	const yes, notYet, never = "yes", "not yet", "never"
	three := testView(3, 1, 2, 3)
	for _, tc := range []struct {
		name          string
		view          *cluster.View
		nodes, voters string // a voter is healthy (+), not healthy (-), or former (x)
		stop          int
		answer, text  string
	}{
		{"all is well", three, "+++", "+++", 1, yes, "etcd keeps 2 of 3 voters"},
		{"another node is down", three, "++-", "++-", 1, notYet, "unreachable: n3"},
		{"the node itself is down", three, "++-", "++-", 3, yes, "n3 may be stopped now"},
		{"the asked node is cut off", three, "+--", "---", 2, notYet, "too few complete copies"},
		{"another node is catching up", three, "++i", "+++", 1, notYet, "still copying: n3"},
		{"the node itself is catching up", three, "++i", "+++", 3, yes, "n3 may be stopped now"},
		{"another disk is full", three, "+f+", "+++", 1, notYet, "disk is full or has failed: n2"},
		{"a copy is lost", testView(3, 1, 2, lostNode), "+++", "++x", 1, notYet, "lost: the former n3"},
		{"the successor of a voter has no vote", testView(3, 1, 2, lostNode), "+++", "++x", 3, yes, "it holds no partitions"},
		{"the others cannot reach each other", three, "c++", "+++", 3, notYet, "n1 cannot reach n2"},
		{"only the node itself is cut off", three, "c++", "+++", 2, yes, "n2 may be stopped now"},
		{"only etcd would lose its quorum", three, "+++", "++-", 1, notYet, "etcd would have no quorum, with 1 of 3 voters healthy"},
		{"a node without a vote", testView(4, 1, 2, 4), "++++", "++-", 4, yes, "n4 may be stopped now"},
		{"the only voter", &cluster.View{Settings: cluster.Settings{Replicas: 3, MaxVoters: 1}, Members: three.Members, Table: three.Table}, "+++", "+", 1, never, "too few voters"},
		{"the only copy is being drained", &cluster.View{Settings: cluster.Settings{Replicas: 1}, Members: testView(5).Members, Table: testView(5, 5).Table}, "+++++", "+++", 5, notYet, "have not moved"},
		{"two nodes", testView(2, 1, 2), "++", "++", 1, never, "each key has only 2 copies"},
	} {
		var voters []apitypes.Voter
		for i, letter := range tc.voters {
			voters = append(voters, apitypes.Voter{Name: fmt.Sprint("n", i+1), Healthy: letter == '+', Former: letter == 'x'})
		}
		text, err := planStop(tc.view, cluster.Intent{Nodes: map[string]cluster.NodeIntent{"n5": {Drain: true}}}, testReports(tc.nodes), voters, tc.view.Members[tc.stop-1])
		answer := yes
		if err != nil {
			answer, text = never, err.Error()
		}
		if _, ok := errors.AsType[admin.NotYetError](err); ok {
			answer = notYet
		}
		if answer != tc.answer || !strings.Contains(text, tc.text) {
			t.Errorf("%s: %s: %s; want %s: %s", tc.name, answer, text, tc.answer, tc.text)
		}
	}
}

func TestTooFewZonesAreNamed(t *testing.T) {
	for zones, want := range map[string]string{
		"- - - -": "", "a b c c": "", "a b - -": "", "a a b b": "zone a or b fails", "a a a b": "zone a fails", "a a a a": "zone a fails",
	} {
		view := testView(4)
		for i, zone := range strings.Fields(zones) {
			view.Members[i].Zone = strings.Trim(zone, "-")
		}
		plan, err := ring.Plan(&ring.Table{Sets: make([]ring.Set, 16)}, cluster.Intent{}.RingMembers(view.Members), 3)
		if err != nil {
			t.Fatal(err)
		}
		if got := zoneRisk(plan, view.Members); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("zones %s: got %q, want %q", zones, got, want)
		}
	}
}

func TestDiskIsFullWhileItRefusesWrites(t *testing.T) {
	var d fullDetector
	now := time.Unix(1e9, 0)
	for _, step := range []struct {
		name     string
		after    time.Duration
		refusals int64
		free     int64
		want     bool
	}{
		{"nothing was refused", 0, 0, 1, false},
		{"a long value was refused", 0, 1, 1, true},
		{"a moment later", time.Second, 1, 1, true},
		{"space was freed", time.Second, 1, fullRoom, false},
		{"only a very long value was refused", time.Second, 2, 50 << 20, false},
		{"another refusal", time.Second, 3, 1, true},
		{"no refusal for a while", fullFor, 3, 1, false},
	} {
		now = now.Add(step.after)
		s := store.Status{Refusals: step.refusals}
		s.Usage.Free = step.free
		if got := d.full(s, now); got != step.want {
			t.Errorf("%s: full = %v", step.name, got)
		}
	}
}
