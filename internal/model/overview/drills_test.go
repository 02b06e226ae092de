package overview

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/testing/seeds"
)

// These drills feed simulated facts to the code with which n1 judges. The facts include the timeouts by which each fault
// misleads. 'make chaos ARGS=-drills' has the same drills with real nodes.

// The effects are what a fault does to its node in one check.
type effects struct {
	away, orderly, crashed bool
	calls                  bool // its heartbeats arrive, although the others have no session with it
	latePackets, lateEtcd  bool
	report                 health.Report
	failed, slow           uint64 // of the five requests there
}

type drillKind struct {
	name     string
	causes   string // the true ones
	harmless bool
	effect   func(strength float64, chance func(float64) bool) effects // strength is from 0 to 1
}

func one(yes bool) uint64 { return map[bool]uint64{true: 1}[yes] }

func drillKinds() []drillKind {
	return []drillKind{
		{name: "crash", effect: func(float64, func(float64) bool) effects { return effects{away: true, crashed: true} }},
		{name: "cut", causes: "cut", effect: func(s float64, _ func(float64) bool) effects { return effects{away: true, calls: s > 0.5, failed: 1} }},
		{name: "loss", causes: "slow_link", effect: func(s float64, chance func(float64) bool) effects {
			return effects{away: chance(s / 8), calls: true, latePackets: chance(s), slow: one(chance(s)), failed: one(chance(s / 10))}
		}},
		{name: "quota", causes: "cpu_shortage pauses", effect: func(s float64, chance func(float64) bool) effects {
			r := health.Report{Delay: time.Duration(float64(health.LongDelay) * (1 + 3*s)), SyncTime: time.Duration(s * float64(time.Second))}
			return effects{away: chance(s / 4), calls: true, latePackets: chance(s), lateEtcd: chance(2 * s), report: r, slow: one(chance(s))}
		}},
		{name: "descriptors", causes: "no_descriptors", effect: func(s float64, chance func(float64) bool) effects {
			return effects{latePackets: true, lateEtcd: true, report: health.Report{NoDescriptors: true}, failed: one(chance(s))}
		}},
		{name: "disk", causes: "slow_disk", effect: func(s float64, chance func(float64) bool) effects {
			return effects{lateEtcd: chance(s), report: health.Report{SyncTime: time.Duration((0.4 + s) * float64(time.Second))}, slow: one(s > 0.6)}
		}},
		{name: "unknown", effect: func(s float64, chance func(float64) bool) effects { return effects{failed: one(chance(0.2 + s))} }},
		{name: "restart", harmless: true, effect: func(float64, func(float64) bool) effects { return effects{away: true, orderly: true} }},
		{name: "import", harmless: true, effect: func(s float64, chance func(float64) bool) effects {
			return effects{report: health.Report{Delay: health.LongDelay / 2, SyncTime: time.Duration(one(chance(0.05))) * time.Second}}
		}},
	}
}

// A simulated holds what the nodes of a drill remember.
type simulated struct {
	size     int
	victim   ring.NodeID
	now      time.Time
	last     effects
	dropouts health.Dropouts
	counts   health.Requests
	window   health.RequestWindow
	history  health.History
	memory   Memory
}

// advance returns the reports that n1 has after one more check.
func (s *simulated) advance(e effects) map[ring.NodeID]health.Report {
	s.now = s.now.Add(health.CheckInterval)
	if e.away && !s.last.away && !e.orderly {
		s.dropouts = s.dropouts.Add(s.now)
	}
	if s.last.crashed && !e.away {
		s.dropouts.Crashes++
	}
	s.last, s.counts = e, health.Requests{Total: s.counts.Total + 5, Failed: s.counts.Failed + e.failed, Slow: s.counts.Slow + e.slow}
	e.report.Ready, e.report.State, e.report.Requests = true, health.Serving, s.window.Add(s.now, s.counts)
	reports := map[ring.NodeID]health.Report{s.victim: e.report}
	other := health.Report{Ready: true, State: health.Serving, Dropouts: map[ring.NodeID]health.Dropouts{s.victim: s.dropouts}}
	if e.away {
		delete(reports, s.victim)
		other.Unreachable = []ring.NodeID{s.victim}
	}
	if e.away && e.calls {
		other.Paths = []health.Path{{Node: s.victim, Obstacle: health.Cut}}
	} else if !e.away && e.latePackets {
		other.Paths = []health.Path{{Node: s.victim, RTT: time.Second, Obstacle: health.SlowLink}}
	}
	for node := ring.NodeID(1); int(node) <= s.size; node++ {
		if node != s.victim {
			reports[node] = other
		}
	}
	return reports
}

func (s *simulated) judge(e effects) *Cluster {
	c := health.Cluster{Self: 1, Reports: s.advance(e), Now: s.now, Table: &ring.Table{Sets: []ring.Set{{Current: []ring.NodeID{1, 2, 3}}}}}
	c.Name = func(node ring.NodeID) string { return fmt.Sprint("n", int(node)) }
	facts := healthy(s.size)
	for i := range s.size {
		c.Members = append(c.Members, ring.Member{ID: ring.NodeID(i + 1)})
		facts.Own.Members[i].Recent = c.Reports[ring.NodeID(i+1)].Requests
	}
	if e.away {
		facts.stop(int(s.victim))
		facts.Own.Members[s.victim-1].DownSeconds = s.now.Sub(s.dropouts.Last).Seconds()
	}
	if s.victim <= 3 {
		facts.Own.Etcd.Voters[s.victim-1].Healthy = !e.away && !e.lateEtcd
	}
	s.history.Check(c, facts.Own.Etcd.Voters)
	facts.Own.Faults, facts.Now = c.Diagnose(s.history), s.now
	s.memory.look(facts)
	s.memory.Complete(&facts.Own)
	return facts.Cluster()
}

const drillPatience = 30 * time.Second

// runDrill reports whether clients felt the drill that the seed draws, and whether its node was named in time.
func runDrill(t *testing.T, seed uint64) (felt, named bool) {
	random := rand.New(rand.NewPCG(seed, 0))
	kind, size, strength := drillKinds()[random.IntN(len(drillKinds()))], 3+2*random.IntN(2), random.Float64()
	period := 8 + random.IntN(73) // in checks
	on := []int{period, period * (2 + random.IntN(6)) / 10}[random.IntN(2)]
	s := &simulated{size: size, victim: ring.NodeID(2 + random.IntN(size-1)), now: healthy(1).Now, history: health.NewHistory()}
	began, victim := s.now, fmt.Sprint("n", int(s.victim))
	var failingSince, failedAt time.Time
	for i := range int(3 * drillPatience / health.CheckInterval) {
		var e effects
		if i%period < on {
			e = kind.effect(strength, func(p float64) bool { return random.Float64() < p })
		}
		o := s.judge(e)
		fail := func(what string) {
			t.Fatalf("seed %d: %s of %s, strength %.2f, on for %d of %d checks; after %v: %s: %s", seed, kind.name, victim, strength, on, period, s.now.Sub(began), what, codesOf(o.Findings))
		}
		if s.now.Sub(failedAt) > drillPatience/2 { // a longer gap ends a series of failures
			failingSince = s.now
		}
		if e.failed > 0 {
			failedAt = s.now
		}
		if o.Severity == apitypes.SeverityOK && failedAt.Sub(failingSince) >= drillPatience {
			fail("healthy, although requests have been failing")
		}
		felt = felt || !kind.harmless && (e.failed+e.slow > 0 || e.away) && s.now.Sub(began) < drillPatience/2
		for _, f := range o.Findings {
			isCause := slices.ContainsFunc(health.Kinds(), func(k health.Kind) bool { return string(k.Cause) == f.Code && k.Cause != health.Unsteady })
			switch {
			case f.Node != "" && f.Node != victim:
				fail("another node is blamed")
			case isCause && !slices.Contains(strings.Fields(kind.causes), f.Code):
				fail("a false cause")
			case kind.harmless && !IsRoutine(f):
				fail("a warning of a fault")
			}
			named = named || f.Node == victim && s.now.Sub(began) <= drillPatience
		}
	}
	return felt, named
}

func TestVerdictAgreesWithWhatClientsGet(t *testing.T) {
	felt, named := 0, 0
	seeds.Run(t, 200, 200, func(seed uint64) {
		if wasFelt, wasNamed := runDrill(t, seed); wasFelt {
			felt, named = felt+1, named+int(one(wasNamed))
		}
	}, func() []string { return nil })
	if t.Logf("%d of %d felt faults were named in time", named, felt); felt >= 100 && 100*named < 95*felt {
		t.Error("that is less than 95 %")
	}
}
