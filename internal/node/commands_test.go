package node

import (
	"maps"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/base/release"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/rebalance"
)

func TestDrainRemoveAndWeightRequests(t *testing.T) {
	four := []cluster.Member{{Node: 1, Name: "a", Weight: 1, Level: release.Moves}, {Node: 2, Name: "b", Weight: 1, Level: release.Moves}, {Node: 3, Name: "c", Weight: 1, Level: release.Moves}, {Node: 4, Name: "d", Weight: 1, Level: release.Moves}}
	old := append([]cluster.Member{{Node: 5, Name: "old", Weight: 1}}, four...)
	lost := append([]cluster.Member{{Node: 5, Name: "old", Weight: 1, Version: "lost"}}, four...)
	drained := map[string]cluster.NodeIntent{"a": {Drain: true}}
	stopping := map[string]cluster.NodeIntent{"a": {Drain: true, Start: 1}}
	drain := func(node string, start uint64) func(*cluster.Intent, []cluster.Member) error {
		return func(intent *cluster.Intent, members []cluster.Member) error {
			return requestDrain(intent, members, node, start, 3)
		}
	}
	setWeight := func(node string, weight float64) func(*cluster.Intent, []cluster.Member) error {
		return func(intent *cluster.Intent, members []cluster.Member) error {
			_, err := requestWeight(intent, members, node, weight)
			return err
		}
	}
	remove := func(node string) func(*cluster.Intent, []cluster.Member) error {
		return func(intent *cluster.Intent, members []cluster.Member) error {
			_, err := requestRemoval(intent, members, node, 3, func(m cluster.Member) bool { return m.Version == "lost" })
			return err
		}
	}
	for _, tc := range []struct {
		name    string
		members []cluster.Member
		before  map[string]cluster.NodeIntent
		request func(*cluster.Intent, []cluster.Member) error
		node    string
		want    cluster.NodeIntent
		wantErr string
	}{
		{"drain one of four nodes", four, nil, drain("a", 0), "a", cluster.NodeIntent{Drain: true}, ""},
		{"drain a drained node", four, drained, drain("a", 0), "a", cluster.NodeIntent{Drain: true}, ""},
		{"drain a second of four nodes", four, drained, drain("b", 0), "", cluster.NodeIntent{}, "only 2 nodes would be left"},
		{"drain one of three nodes", four[:3], nil, drain("a", 0), "", cluster.NodeIntent{}, "only 2 nodes would be left"},
		{"drain the only node", four[:1], nil, drain("a", 0), "", cluster.NodeIntent{}, "only 0 nodes would be left"},
		{"drain an unknown node", four, nil, drain("e", 0), "", cluster.NodeIntent{}, `there is no node "e"; the nodes are a, b, c, d`},
		{"drain while a member's release cannot move partitions", old, nil, drain("a", 0), "", cluster.NodeIntent{}, "the release running on old cannot move partitions"},
		{"drain on stop", four, nil, drain("a", 7), "a", cluster.NodeIntent{Drain: true, Start: 7}, ""},
		{"a drained node that stops stays drained", four, drained, drain("a", 7), "a", cluster.NodeIntent{Drain: true}, ""},
		{"an explicit drain makes a drain on stop permanent", four, stopping, drain("a", 0), "a", cluster.NodeIntent{Drain: true}, ""},
		{"remove one of three nodes", four[:3], nil, remove("a"), "a", cluster.NodeIntent{Remove: true}, ""},
		{"remove the only node", four[:1], nil, remove("a"), "", cluster.NodeIntent{}, "no other node is left"},
		{"remove the only node that is not drained", four[:2], drained, remove("b"), "", cluster.NodeIntent{}, "no other node is left"},
		{"remove a live node whose release cannot move partitions", old, nil, remove("old"), "", cluster.NodeIntent{}, "the release running on old cannot move partitions"},
		{"remove a lost node whose release cannot move partitions", lost, nil, remove("old"), "old", cluster.NodeIntent{Remove: true}, ""},
		{"change the weight", four, nil, setWeight("b", 2.5), "b", cluster.NodeIntent{Weight: 2.5, FlagWeight: 1}, ""},
		{"reset to the configured weight", four, map[string]cluster.NodeIntent{"b": {Weight: 2, FlagWeight: 1}}, setWeight("b", 0), "b", cluster.NodeIntent{}, ""},
		{"a negative weight", four, nil, setWeight("b", -1), "", cluster.NodeIntent{}, "more than 0"},
		{"too much weight", four, nil, setWeight("b", 2e6), "", cluster.NodeIntent{}, "at most 1000000"},
		{"NaN as weight", four, nil, setWeight("b", math.NaN()), "", cluster.NodeIntent{}, "more than 0"},
	} {
		intent := cluster.Intent{Nodes: map[string]cluster.NodeIntent{}}
		maps.Copy(intent.Nodes, tc.before)
		err := tc.request(&intent, tc.members)
		switch {
		case tc.wantErr == "" && (err != nil || intent.Nodes[tc.node] != tc.want):
			t.Errorf("%s: %+v, %v; want %+v", tc.name, intent.Nodes[tc.node], err, tc.want)
		case tc.wantErr != "" && (err == nil || !strings.Contains(err.Error(), tc.wantErr)):
			t.Errorf("%s: %v, want %q", tc.name, err, tc.wantErr)
		}
	}
}

func TestStoppingNodeWaitsOnlyForMovesThatCanComplete(t *testing.T) {
	moves := []rebalance.Move{{Set: ring.Set{Current: []ring.NodeID{1}, Next: []ring.NodeID{2}}}}
	for _, tc := range []struct {
		name   string
		status rebalance.Status
		want   time.Duration
	}{
		{"nothing moves", rebalance.Status{}, drainIdleTimeout},
		{"moves are paused", rebalance.Status{Paused: true}, 0},
		{"a partition moves", rebalance.Status{Moves: moves}, drainMoveTimeout},
		{"etcd holds an election", rebalance.Status{Moves: moves, Offline: 5 * time.Second}, drainMoveTimeout},
		{"etcd stays down", rebalance.Status{Moves: moves, Offline: 2 * drainIdleTimeout}, drainIdleTimeout},
	} {
		if got := handOffTimeout(tc.status, 1); got != tc.want {
			t.Errorf("%s: the node waits for %v, want %v", tc.name, got, tc.want)
		}
	}
}
