package health

import (
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
)

func TestTrailingWritesCountInTheVerdictAndTheGates(t *testing.T) {
	asked, voters := time.Now(), []Voter{{Name: "n1", Healthy: true}, {Name: "n2", Healthy: true}, {Name: "n3", Healthy: true}}
	for _, tc := range []struct {
		name               string
		reportedAfter, lag time.Duration // of n1, for n3
		state              State         // of n1
		survives           int
		undecided, mayStop bool
	}{
		{"only later writes trail", time.Second, time.Millisecond, Serving, 1, false, true},
		{"an earlier write trails", time.Millisecond, time.Second, Serving, 1, true, false},
		{"it has trailed for long", time.Millisecond, time.Minute, Serving, 0, false, false},
		{"its coordinator is about to stop", time.Millisecond, time.Minute, Draining, 0, false, false},
		{"the report is older than the question", -time.Millisecond, 0, Serving, 1, true, false},
	} {
		c := testCluster(3, 1, 2, 3)
		c.Reports = map[ring.NodeID]Report{
			1: {Ready: true, State: tc.state, At: asked.Add(tc.reportedAfter), Lags: map[ring.NodeID]time.Duration{3: tc.lag}},
			2: {Ready: true, At: asked}, 3: {Ready: true, At: asked},
		}
		survives := c.Verdict(Verdict{}).Survives(voters)
		c.Asked = asked
		_, err := c.Staying(map[ring.NodeID]bool{1: false, 2: false, 3: false}).PlanStop(1, voters)
		if survives != tc.survives || c.Undecided() != tc.undecided || (err == nil) != tc.mayStop {
			t.Errorf("%s: survives %d, undecided %v, plan stop: %v", tc.name, survives, c.Undecided(), err)
		}
	}
}

func TestUnsettled(t *testing.T) {
	three, without := testCluster(3, 1, 2, 3), testCluster(4, 1, 3, 4)
	half, all := testCluster(4, 1, 3, 4), &ring.Table{Sets: append(three.Table.Sets, three.Table.Sets...)}
	half.Table.Sets = append(half.Table.Sets, three.Table.Sets...)
	oneWay := three.with("++-")
	oneWay.Reports[1] = Report{Paths: []Path{{Node: 3, RTT: time.Millisecond}}}
	for _, tc := range []struct {
		name    string
		cluster Cluster
		arrival Arrival // of n2
		want    string
	}{
		{"all is well", three.with("+++"), Arrival{}, ""},
		{"the third node is down", three.with("++-"), Arrival{}, ""},
		{"another node is catching up", three.with("++i"), Arrival{}, ""},
		{"the node is catching up", three.with("+i+"), Arrival{}, "catching up in 1 partitions"},
		{"a peer has writes for it", three.with("o++"), Arrival{}, "writes have yet to reach"},
		{"a peer does not reach it", three.with("c++"), Arrival{}, "n1 cannot reach this node"},
		{"it does not reach a peer", oneWay, Arrival{}, "this node cannot reach n3"},
		{"it holds nothing, and is cut off", without.with("-+--"), Arrival{}, "reaches no other node"},
		{"it lacks its vote", three.with("+++"), Arrival{Vote: "no vote"}, "no vote"},
		{"it has half of its share", half.with("++++"), Arrival{Plan: all}, "1 partitions have yet to move"},
		{"the same in a pause", half.with("++++"), Arrival{Plan: all, Stalled: "paused"}, ""},
		{"it has nothing in a pause", without.with("++++"), Arrival{Plan: three.Table, Stalled: "paused"}, "to this node; paused"},
		{"others take over from its predecessor", testCluster(4, 1, 3, lostNode).with("++++"), Arrival{Predecessors: []ring.NodeID{lostNode}}, "replaces"},
	} {
		tc.arrival.Node = 2
		if got := tc.cluster.Unsettled(tc.arrival); !strings.Contains(got, tc.want) || (got == "") != (tc.want == "") {
			t.Errorf("%s: %q, want %q", tc.name, got, tc.want)
		}
	}
}
