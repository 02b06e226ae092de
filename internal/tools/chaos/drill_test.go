package main

import (
	"slices"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/seeds"
)

func firstDrills(seed uint64, n int, kinds ...drillKind) (drills []drill) {
	for d := range drawDrills(seed, minNodes, kinds) {
		if drills = append(drills, d); len(drills) == n {
			break
		}
	}
	return drills
}

func TestSeedDeterminesDrillsWhateverKindsAreSelected(t *testing.T) {
	seed, kinds := seeds.First(t), drillKinds()
	all := firstDrills(seed, 5*len(kinds), kinds...)
	for _, kind := range kinds {
		want := slices.DeleteFunc(slices.Clone(all), func(d drill) bool { return d.kind != kind })
		if got := firstDrills(seed, 5, kind); !slices.EqualFunc(got, want, func(a, b drill) bool { return a.String() == b.String() }) {
			t.Errorf("seed %d: got %v, want %v", seed, got, want)
		}
	}
}

func TestDrillsVaryWithinTheirBounds(t *testing.T) {
	seed := seeds.First(t)
	bounds := map[drillKind][2]int{lossDrill: {2, 30}, cpuDrill: {2, 30}, diskDrill: {400, 2000}, importDrill: {2000, 5000}}
	for _, kind := range drillKinds() {
		nodes, isSteady := map[int]bool{}, map[bool]bool{}
		for _, d := range firstDrills(seed, 200, kind) {
			nodes[d.nodes[0]], isSteady[d.period == 0] = true, true
			if d.strength < bounds[kind][0] || d.strength > bounds[kind][1] {
				t.Errorf("seed %d: %v has a strength out of bounds", seed, d)
			}
			if d.period != 0 && (d.isHarmless() || d.period < minPeriod || d.period > maxPeriod || d.on <= 0 || d.on >= d.period) {
				t.Errorf("seed %d: %v has a rhythm out of bounds", seed, d)
			}
		}
		if len(nodes) != minNodes || !isSteady[true] || isSteady[false] == (drill{kind: kind}).isHarmless() {
			t.Errorf("seed %d: %s hit the nodes %v, and was steady: %v", seed, kind, nodes, isSteady)
		}
	}
}

func TestFindingsAreRuledByWhatTheDrillDid(t *testing.T) {
	at1 := func(kind drillKind) drillRecord { return drillRecord{drill: drill{kind: kind, nodes: []int{0}}} }
	link, flapping, slowMachine := at1(cutDrill), at1(cutDrill), at1(crashDrill)
	link.drill.nodes, flapping.drill.period, slowMachine.slowestSync, slowMachine.longestDelay = []int{0, 1}, minPeriod, time.Second, busyDelay
	for _, tc := range []struct {
		name   string
		record drillRecord
		f      finding
		label  string
		named  bool
	}{
		{"the injected cause is true", at1(cutDrill), finding{Code: "cut", Node: "node_1"}, "", true},
		{"blaming another node is false", at1(cutDrill), finding{Code: "cut", Node: "node_2", Peers: []string{"node_1"}}, "FALSE", false},
		{"either end of a link may be blamed", link, finding{Code: "cut", Node: "node_2"}, "", true},
		{"a peer names a link", link, finding{Code: "unsteady", Node: "node_3", Peers: []string{"node_2"}}, "", true},
		{"loss is no MTU fault", at1(lossDrill), finding{Code: "large_packets_lost", Node: "node_1"}, "FALSE", true},
		{"a steady cut is no loss", at1(cutDrill), finding{Code: "slow_link", Node: "node_1"}, "FALSE", true},
		{"a flapping cut is loss", flapping, finding{Code: "slow_link", Node: "node_1"}, "", true},
		{"a quota causes pauses", at1(cpuDrill), finding{Code: "pauses", Node: "node_1"}, "", true},
		{"an idle machine has CPU", at1(cpuDrill), finding{Code: "cpu_shortage", Node: "node_2"}, "FALSE", false},
		{"a busy one may not", slowMachine, finding{Code: "cpu_shortage", Node: "node_2"}, "apart", false},
		{"a fast disk is not slow", at1(crashDrill), finding{Code: "slow_disk", Node: "node_2"}, "FALSE", false},
		{"the shared disk may be slow", slowMachine, finding{Code: "slow_disk", Node: "node_2"}, "apart", false},
		{"no drill breaks etcd", at1(crashDrill), finding{Code: "etcd_failed"}, "FALSE", false},
		{"a symptom may be anywhere", at1(crashDrill), finding{Code: "requests_slow", Node: "node_2"}, "", false},
		{"an untouched node is not down", at1(crashDrill), finding{Code: "node_down", Node: "node_2"}, "FALSE", false},
		{"a restart takes nodes down", at1(restartDrill), finding{Code: "node_down", Node: "node_2"}, "", false},
		{"a restart is not unsteady", at1(restartDrill), finding{Code: "unsteady", Node: "node_2"}, "WARNING", false},
		{"a join has no cause", at1(joinDrill), finding{Code: "cut", Node: "node_2"}, "WARNING", false},
		{"a notice is ignored", at1(crashDrill), finding{Code: "cut", Node: "node_1", Severity: "notice"}, "", false},
		{"an unknown code is ignored", at1(crashDrill), finding{Code: "new", Node: "node_1"}, "", false},
		{"an older finding is ignored", at1(crashDrill), finding{Code: "cut", Node: "node_1", Since: timeAt(-1)}, "", false},
		{"the drill's first second counts", at1(cutDrill), finding{Code: "cut", Node: "node_1", Since: timeAt(0)}, "", true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			tc.record.from, tc.record.looks = timeAt(0.5), []look{{at: timeAt(3), Findings: []finding{tc.f}}}
			s, label := tc.record.score(), ""
			for _, f := range s.sightings {
				label += f.label()
			}
			if named := s.namedAfter > 0; label != tc.label || named != tc.named {
				t.Errorf("got %q and named %v, want %q and %v", label, named, tc.label, tc.named)
			}
		})
	}
}

func TestHealthyIsWrongOnlyAfterLastingFailures(t *testing.T) {
	for _, tc := range []struct {
		name, severity string // of the look at 40 s
		failures       []float64
		want           int
	}{
		{"failures come and go", "ok", []float64{5, 18, 31}, 1},
		{"a warning is right", "warning", []float64{5, 18, 31}, 0},
		{"they began too late", "ok", []float64{11, 20, 30, 39, 45}, 0},
		{"they have ended", "ok", []float64{1, 10, 20}, 0},
		{"two blips are no series", "ok", []float64{1, 39}, 0},
		{"they began before the drill", "ok", []float64{-1, 12, 25, 38}, 0},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := drillRecord{from: timeAt(0), to: timeAt(50), looks: []look{{at: timeAt(40), Severity: tc.severity}}}
			for _, at := range tc.failures {
				r.sent = append(r.sent, harness.Request{Began: timeAt(at), Ended: timeAt(at), Result: harness.Failed})
			}
			if got := r.score().wronglyHealthy; got != tc.want {
				t.Errorf("got %d, want %d", got, tc.want)
			}
		})
	}
}

func TestBothFormsOfTheOverviewAreScored(t *testing.T) {
	r := drillRecord{drill: drill{kind: cutDrill, nodes: []int{0}}, from: timeAt(0), before: look{Severity: "ok"}}
	for i, body := range []string{
		`{"severity":"ok","findings":[],"faults":[{"cause":"pauses","node":"node_1"}]}`,
		`{"severity":"warning","members":[{"name":"node_1","state":"down"},{"name":"node_2","ready":true}]}`,
		`{"severity":"warning","faults":[{"cause":"cut","node":"node_1"}]}`,
		`{"severity":"warning","findings":[{"code":"cut","severity":"warning","node":"node_1","since":"2999-01-01T00:00:00Z"}]}`,
	} {
		l, err := parseLook([]byte(body), timeAt(float64(i+1)))
		if err != nil {
			t.Fatal(err)
		}
		r.looks = append(r.looks, l)
	}
	if s := r.score(); s.changes != 2 || s.namedAfter != 2*time.Second || len(s.sightings) != 2 {
		t.Errorf("got %d changes, named after %v, and %v; want 2, 2s, and node_down and cut", s.changes, s.namedAfter, s.sightings)
	}
}
