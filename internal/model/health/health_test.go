package health

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

const lostNode = 9 // the former n3

// testCluster returns a cluster of the members n1, n2, ... with one partition. n5 is being drained.
func testCluster(members int, holders ...ring.NodeID) Cluster {
	c := Cluster{Replicas: 3, MaxVoters: 5, Table: &ring.Table{Sets: []ring.Set{{Current: holders}}}}
	c.Name = func(id ring.NodeID) string {
		if id == lostNode {
			return "the former n3"
		}
		return fmt.Sprint("n", uint32(id))
	}
	for i := range members {
		c.Members = append(c.Members, ring.Member{ID: ring.NodeID(i + 1), Weight: 1, State: map[int]ring.State{4: ring.Draining}[i]})
	}
	return c
}

// with reads one letter for each node: well (+), down (-), incomplete (i), full (f), failed disk (r), hung disk (h),
// about to stop (d), cut off from n2 (c) or also from n3 (a), owing writes to n2 (o), late by its own answer (l), or
// silent when asked (s).
func (c Cluster) with(letters string) Cluster {
	c.Reports = map[ring.NodeID]Report{}
	for i, letter := range letters {
		if r, up := map[rune]Report{
			'+': {Ready: true}, 'i': {Ready: true, Incomplete: ring.NewPartitions([]int{0})}, 'f': {Ready: true, Full: true},
			'r': {State: ReadOnly}, 'h': {State: DiskHung}, 'd': {State: Draining}, 'l': {Ready: true}, 's': {Ready: true},
			'o': {Ready: true, Behind: []ring.NodeID{2}}, 'c': {Ready: true, Unreachable: []ring.NodeID{2}},
			'a': {Ready: true, Unreachable: []ring.NodeID{2, 3}},
		}[letter]; up {
			c.Reports[ring.NodeID(i+1)] = r
		}
	}
	return c
}

func TestVerdictNamesEffectCauseAndOutlook(t *testing.T) {
	three, replaced := testCluster(3, 1, 2, 3), testCluster(3, 1, 2, lostNode)
	for _, tc := range []struct {
		cluster          Cluster
		nodes            string
		moves            Moves
		verdict, outlook string
	}{
		{three, "+++", Moves{}, "All keys can be served", ""},
		{
			three, "++-",
			Moves{},
			"All keys can be served; 1 of 1 partitions are missing a copy (unreachable: n3)", "The copies will be back once n3 is back or replaced",
		},
		{
			testCluster(4, 1, 2, 3), "++-+",
			Moves{ReplaceIn: map[ring.NodeID]time.Duration{3: time.Minute}},
			"All keys can be served; 1 of 1", "The copies will be back once n3 is back (or else other nodes begin to take its place in 1m0s)",
		},
		{
			three, "++i",
			Moves{TimeLeft: 90 * time.Second},
			"All keys can be served; 1 of 1 partitions are missing a copy (still copying: n3)", "The copies will be back in about 1m30s",
		},
		{
			replaced, "+++",
			Moves{Held: true},
			"All keys can be served; 1 of 1 partitions are missing a copy (lost: the former n3)", "The copies will be back once moves go on after 'estorajed resume'",
		},
		{
			replaced, "i-+",
			Moves{},
			"Trouble: the keys of 1 of 1 partitions cannot be served (except for eventual reads), because too few of their copies can be reached (lost: the former n3; unreachable: n2)",
			"The copies will be back once n2 is back or replaced",
		},
		{three, "+h+", Moves{}, "All keys can be served; 1 of 1 partitions are missing a copy (disk does not answer: n2)", "The copies will be back once n2 is back or replaced"},
		{three, "+-f", Moves{}, "Trouble: the keys of 1 of 1 partitions cannot be written", "The copies will be back once n2 is back or replaced, and the disk of n3 takes writes again"},
		{three, "+rr", Moves{}, "Trouble: the keys of 1 of 1 partitions cannot be written", "The copies will be back once the disk of n2 takes writes again, and the disk of n3 takes writes again"},
	} {
		v := tc.cluster.with(tc.nodes).Verdict(tc.cluster.with("+-+").Verdict(Verdict{}))
		if got := v.String(); !strings.HasPrefix(got, tc.verdict) || v.Outlook(tc.moves) != tc.outlook {
			t.Errorf("nodes %s:\n got %s. %s\nwant %s. %s", tc.nodes, got, v.Outlook(tc.moves), tc.verdict, tc.outlook)
		}
	}
}

func TestNodeThatTakesNoWritesSaysSo(t *testing.T) {
	v := testCluster(3, 1, 2, 3).with("f++").Verdict(Verdict{}).WithoutWrites("its disk is full")
	const want = "Trouble: this node takes no writes, because its disk is full: send them to other nodes; 1 of 1 partitions are missing a copy (disk is full: n1)"
	if v.String() != want || v.Count[ring.ReadOnly] != 1 || v.Count[ring.Degraded] != 0 {
		t.Errorf("%s, %v; want %s, and one read-only partition", v, v.Count, want)
	}
}

func TestPlanStop(t *testing.T) {
	const yes, notYet, never = "yes", "not yet", "never"
	three, forgotten := testCluster(3, 1, 2, 3), testCluster(2, 1, 2)
	forgotten.Forgotten = []string{"n3"}
	for _, tc := range []struct {
		name          string
		cluster       Cluster
		nodes, voters string // a voter is healthy (+), not healthy (-), or former (x)
		stop          ring.NodeID
		answer, text  string
	}{
		{"all is well", three, "+++", "+++", 1, yes, "etcd keeps 2 of 3 voters"},
		{"another node is down", three, "++-", "++-", 1, notYet, "unreachable: n3"},
		{"the node itself is down", three, "++-", "++-", 3, yes, "n3 may be stopped now"},
		{"the asked node is cut off", three, "+--", "---", 2, notYet, "too few complete copies"},
		{"another node is catching up", three, "++i", "+++", 1, notYet, "still copying: n3"},
		{"the node itself is catching up", three, "++i", "+++", 3, yes, "n3 may be stopped now"},
		{"another disk is full", three, "+f+", "+++", 1, notYet, "disk is full: n2"},
		{"another node is about to stop", three, "+d+", "+++", 1, notYet, "unreachable: n2"},
		{"another node has just missed writes", three, "o++", "+++", 3, notYet, "still copying: n2"},
		{"an older node is catching up", three, "+l+", "+++", 1, notYet, "still copying: n2"},
		{"another node has only just gone", three, "+s+", "+++", 1, notYet, "unreachable: n2"},
		{"a forgotten node will not return", forgotten, "++", "++", 1, never, "each key has only 2 copies"},
		{"a copy is lost", testCluster(3, 1, 2, lostNode), "+++", "++x", 1, notYet, "lost: the former n3"},
		{"the successor of a voter has no vote", testCluster(3, 1, 2, lostNode), "+++", "++x", 3, yes, "it holds no partitions"},
		{"the others cannot reach each other", three, "c++", "+++", 3, notYet, "n1 cannot reach n2"},
		{"only the node itself is cut off", three, "c++", "+++", 2, yes, "n2 may be stopped now"},
		{"only etcd would lose its quorum", three, "+++", "++-", 1, notYet, "etcd would have no quorum, with 1 of 3 voters healthy"},
		{"the node may be the second voter any moment", three, "+++", "+", 2, notYet, "still adding its voters"},
		{"a node without a vote", testCluster(4, 1, 2, 4), "++++", "++-", 4, yes, "n4 may be stopped now"},
		{"the only voter", Cluster{Replicas: 3, MaxVoters: 1, Name: three.Name, Members: three.Members, Table: three.Table}, "+++", "+", 1, never, "too few voters"},
		{"the only copy is being drained", Cluster{Replicas: 1, Name: three.Name, Members: testCluster(5).Members, Table: testCluster(5, 5).Table}, "+++++", "+++", 5, notYet, "have not moved"},
		{"two nodes", testCluster(2, 1, 2), "++", "++", 1, never, "each key has only 2 copies"},
	} {
		var voters []Voter
		for i, letter := range tc.voters {
			voters = append(voters, Voter{Name: fmt.Sprint("n", i+1), Healthy: letter == '+', Former: letter == 'x'})
		}
		answered := map[ring.NodeID]bool{}
		for i, letter := range tc.nodes {
			if letter != 's' {
				answered[ring.NodeID(i+1)] = letter == 'l'
			}
		}
		text, err := tc.cluster.with(tc.nodes).Staying(answered).PlanStop(tc.stop, voters)
		answer := yes
		if err != nil {
			answer, text = never, err.Error()
		}
		if _, ok := errors.AsType[NotYetError](err); ok {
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
		members := testCluster(4).Members
		for i, zone := range strings.Fields(zones) {
			members[i].Zone = strings.Trim(zone, "-")
		}
		plan, err := ring.Plan(&ring.Table{Sets: make([]ring.Set, 16)}, members, 3)
		if err != nil {
			t.Fatal(err)
		}
		if got := ZoneRisk(plan, members); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("zones %s: got %q, want %q", zones, got, want)
		}
	}
}

func TestForecastNamesCostAndRisk(t *testing.T) {
	set := func(nodes ...ring.NodeID) ring.Set { return ring.Set{Epoch: 1, Current: nodes} }
	c := testCluster(4).with("++-+")
	c.Table = &ring.Table{Epoch: 1, Sets: []ring.Set{set(1, 2, 3), set(1, 2, 3), set(2, 3, 4), set(1, 3, 4)}}
	target := &ring.Table{Epoch: 2, Sets: []ring.Set{set(1, 2, 4), set(1, 2, 4), set(2, 1, 4), set(1, 2, 4)}}
	held := map[int]Size{0: {3000, 3e6}, 1: {6000, 9e6}, 3: {3000, 3e6}}
	pace := func(in Size, moves int) (time.Duration, time.Duration) {
		return time.Duration(moves) * time.Second, time.Duration(in.Keys) * time.Millisecond
	}
	const want = "copy 4 partitions, about 20 MB, to n1, n2, n4, in about 4s when idle and up to 9s under load; each key keeps 2 or more reachable copies"
	if got := c.Forecast(target, held, pace); got != want {
		t.Errorf("%s\nwant %s", got, want)
	}
	if got := c.with("++++").Forecast(c.Table, held, pace); got != "make no copies, and each key keeps 3 or more reachable copies" {
		t.Errorf("forecast for an unchanged table: %s; want no copies made", got)
	}
}

func TestJudgeNamesTheWorstFault(t *testing.T) {
	failed, old := errors.New("sync failed"), errors.New("old table")
	for _, tc := range []struct {
		facts    Facts
		state    State
		notReady string
		writes   bool
	}{
		{Facts{Phase: Serving}, Serving, "", true},
		{Facts{Phase: Starting, Waiting: "waiting for n2", Failed: failed}, Starting, "waiting for n2", false},
		{Facts{Phase: Stopping, OldTable: old}, Stopping, "the node is draining", true},
		{Facts{Phase: Draining, Unfit: register.ErrHung}, Draining, "when the disk answers", false},
		{Facts{Phase: Serving, Unfit: register.ErrHung, OldTable: old, Failed: failed}, DiskHung, "when the disk answers", false},
		{Facts{Phase: Serving, Unfit: register.ErrClock, Failed: failed}, ClockAhead, ClockAdvice, false},
		{Facts{Phase: Serving, Failed: failed, Full: true}, ReadOnly, "sync failed; move this data directory", false},
		{Facts{Phase: Serving, OldTable: old, Failed: failed}, ReadOnly, "old table", false},
		{Facts{Phase: Serving, Full: true}, Serving, "", false},
		{Facts{Phase: Serving, Full: true, RoomElsewhere: true}, Serving, "the disk is so full", false},
	} {
		got := Judge(tc.facts)
		if got.State != tc.state || got.Ready() != (tc.notReady == "") || !strings.Contains(got.NotReady, tc.notReady) || (got.NoWrites == "") != tc.writes {
			t.Errorf("%+v: got %+v; want %s, %q, %v", tc.facts, got, tc.state, tc.notReady, tc.writes)
		}
	}
}

func TestOnlyANodeThatIsWorseOffIsIsolated(t *testing.T) {
	for _, tc := range []struct {
		name, nodes string
		want        bool
	}{
		{"all are well", "+++++", false},
		{"one is down", "+-+++", false},
		{"n1 reaches nobody", "+----", true},
		{"n1 misses two that the others reach", "+--++", true},
		{"two are down for all", "+--aa", false},
	} {
		c := testCluster(5, 1, 2, 3).with(tc.nodes)
		c.Table.Sets = append(c.Table.Sets, ring.Set{Current: []ring.NodeID{1, 4, 5}}, ring.Set{Current: []ring.NodeID{2, 4, 5}})
		if got := c.Verdict(Verdict{}).Isolated(1); got != tc.want {
			t.Errorf("%s: got %v", tc.name, got)
		}
	}
}
