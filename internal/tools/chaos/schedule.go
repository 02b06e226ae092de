package main

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/testing/rotation"
)

// A faultKind identifies a type of fault by the name that the report shows.
type faultKind string

// Kinds of fault that the product must tolerate. The cluster stays available, because each key loses at most one of its
// replicas.
const (
	killed            faultKind = "kill -9"
	restarted         faultKind = "restart"
	paused            faultKind = "SIGSTOP"
	isolated          faultKind = "cut off"          // packets to and from all other nodes are dropped
	inboundCut        faultKind = "deaf"             // packets from all other nodes are dropped
	outboundCut       faultKind = "mute"             // packets to all other nodes are dropped
	linkCut           faultKind = "link cut"         // packets between two nodes are dropped in both directions
	oneWayCut         faultKind = "link cut one way" // packets from the first node to the second are dropped
	distant           faultKind = "40 ms away"
	slowLink          faultKind = "link of 16 Mbit/s"
	largePacketsLost  faultKind = "large packets lost" // to and from all other nodes
	slowDisk          faultKind = "syncs take 2 s"
	slowDisks         faultKind = "syncs take 0.8 s on all nodes"
	diskFull          faultKind = "disk full"
	syncFailed        faultKind = "sync error"
	powerCut          faultKind = "power cut" // unsynced data is lost
	filesDamaged      faultKind = "files damaged"
	wiped             faultKind = "directory wiped"
	rolledBack        faultKind = "directory rolled back"
	journalFlipped    faultKind = "bit flipped in the journal"
	skewed            faultKind = "clock skew"
	restartedWithSkew faultKind = "kill -9, back with a wrong clock"
	diskLost          faultKind = "disk lost"    // afterwards, a new node replaces the lost one
	drained           faultKind = "drained"      // afterwards, the node takes its partitions back
	removed           faultKind = "removed"      // afterwards, the node joins again as a new member
	balancerKilled    faultKind = "Caddy killed" // affects no node
)

// Kinds of fault that are too severe for the product to stay available. It may refuse requests, but must not give wrong
// answers.
const (
	majorityKilled  faultKind = "majority killed"
	majorityPaused  faultKind = "majority stopped"
	split           faultKind = "split in two"
	allIsolated     faultKind = "all cut off from all"
	clusterPowerCut faultKind = "power cut on all nodes"
	disksFilled     faultKind = "all disks fill up, one node killed"
)

// toleratedKinds returns the kinds that affect one or two nodes, or the balancer.
func toleratedKinds() []faultKind {
	return append(commonKinds(), restarted, outboundCut, linkCut, oneWayCut, powerCut, rolledBack, journalFlipped, restartedWithSkew, diskLost, drained, removed, balancerKilled,
		distant, slowLink, largePacketsLost, slowDisk, slowDisks)
}

// commonKinds returns the subset of toleratedKinds that a campaign (one run of this tool) injects first. A campaign
// that lasts minFullCampaign or longer must inject them all (see schedule.incomplete).
func commonKinds() []faultKind {
	return []faultKind{killed, paused, isolated, inboundCut, diskFull, syncFailed, filesDamaged, wiped, skewed}
}

// safetyOnlyKinds returns the kinds during which the product may be unavailable. For these, only safety (no wrong
// answers) is checked.
func safetyOnlyKinds() []faultKind {
	return []faultKind{majorityKilled, majorityPaused, split, allIsolated, clusterPowerCut, disksFilled}
}

// combinableKinds returns the kinds that can be combined with a second fault at another node. The second fault is
// either clock skew or also from this list. With clock skew, the cluster must stay available. Otherwise only safety is
// checked.
func combinableKinds() []faultKind {
	return []faultKind{killed, paused, isolated, inboundCut, outboundCut, linkCut, diskFull, powerCut}
}

// A fault is one thing that goes wrong.
type fault struct {
	kind  faultKind
	nodes []int         // zero-based indexes of the affected nodes; empty for a fault of the balancer
	skew  time.Duration // clock offset, for the kinds that skew a clock
	seed  uint64        // seeds the random choices made while injecting the fault
}

func (f fault) String() string {
	var names []string
	for _, i := range f.nodes {
		names = append(names, fmt.Sprint(i+1))
	}
	text := string(f.kind)
	if len(names) > 0 {
		text += ": node " + strings.Join(names, ", ")
	}
	if f.skew != 0 {
		text += fmt.Sprintf(" by %v", f.skew)
	}
	return text
}

// A step is one or more faults at the same time, with load before, during and after them.
type step struct {
	faults     []fault
	warmup     time.Duration // how long the load runs before the faults
	duration   time.Duration // how long the faults last
	cooldown   time.Duration // how long the load continues after recovery
	safetyOnly bool          // the cluster may refuse requests; only safety is checked
}

// name is the step's name in the report.
func (s step) name() string {
	var kinds []string
	for _, f := range s.faults {
		kinds = append(kinds, string(f.kind))
	}
	if s.safetyOnly && len(kinds) > 1 {
		return "two nodes: " + strings.Join(kinds, " and ")
	}
	return strings.Join(kinds, " and ")
}

func (s step) String() string {
	var parts []string
	for _, f := range s.faults {
		parts = append(parts, f.String())
	}
	text := fmt.Sprintf("%s, for %v", strings.Join(parts, "; "), s.duration.Round(100*time.Millisecond))
	if s.safetyOnly {
		text += "; only safety is checked"
	}
	return text
}

// affectedNodes returns the nodes whose direct clients may see failures during the step.
func (s step) affectedNodes() (list []int) {
	for _, f := range s.faults {
		if !slices.Contains([]faultKind{skewed, filesDamaged, drained, oneWayCut, linkCut, slowDisks}, f.kind) {
			list = append(list, f.nodes...)
		}
	}
	return list
}

// Bounds for the random durations and clock skew of a step.
const (
	maxWarmup        = time.Second
	minFaultDuration = 2 * time.Second
	maxFaultDuration = 5 * time.Second
	maxCooldown      = time.Second
	// maxSkew is the largest clock skew, forwards or backwards. Nodes refuse each other's messages if their clocks are
	// a day apart. Two clocks may be skewed in opposite directions, so 2*maxSkew must be less than a day.
	maxSkew = 10 * time.Hour
)

// A schedule generates the steps of a campaign from a random seed. It deals the kinds of fault like cards from a
// shuffled deck: each kind occurs once before any is repeated. The common kinds come before the others.
type schedule struct {
	rng   *rand.Rand
	nodes int
	only  string        // if not empty: the name of each step must contain this text
	part  rotation.Part // restricts the deck to a subset; the zero value means the whole deck
	deck  []func() step
	dealt int // steps that next has returned
}

func newSchedule(seed uint64, nodes int, only string, part rotation.Part) *schedule {
	return &schedule{rng: rand.New(rand.NewPCG(seed, 0)), nodes: nodes, only: only, part: part}
}

// next draws the next step.
func (s *schedule) next() step {
	var st step
	for st.faults == nil || !strings.Contains(st.name(), s.only) {
		if len(s.deck) == 0 {
			s.shuffle()
		}
		st = s.deck[0]()
		s.deck = s.deck[1:]
	}
	s.dealt++
	st.warmup, st.cooldown = s.randDuration(maxWarmup), s.randDuration(maxCooldown)
	st.duration = minFaultDuration + s.randDuration(maxFaultDuration-minFaultDuration)
	return st
}

// incomplete reports whether a required step is still to be dealt. A full campaign does not end before that step. By
// default, the steps with the common kinds are required. If s.part selects a subset of the deck, the whole subset is
// required. If s.only is set, no step is required.
func (s *schedule) incomplete() bool {
	commonSteps, otherSteps := s.steps()
	required := len(commonSteps)
	if s.part.Of > 0 {
		required += len(otherSteps)
	}
	return s.only == "" && s.dealt < required
}

func (s *schedule) shuffle() {
	commonSteps, otherSteps := s.steps()
	for _, part := range [][]func() step{commonSteps, otherSteps} {
		s.rng.Shuffle(len(part), func(i, j int) { part[i], part[j] = part[j], part[i] })
		s.deck = append(s.deck, part...)
	}
}

// steps returns the steps of one deck, restricted to s.part. The first list has the common faults, and the second has
// the rest.
func (s *schedule) steps() (commonSteps, otherSteps []func() step) {
	for _, k := range toleratedKinds() {
		otherSteps = append(otherSteps, func() step { return step{faults: []fault{s.fault(k, s.pickNodes(s.nodes))}} })
	}
	n := len(commonKinds())
	commonSteps, otherSteps = otherSteps[:n:n], otherSteps[n:]
	for range 2 { // clock skew at one node, and a different fault at another
		otherSteps = append(otherSteps, func() step {
			nodes, k := s.pickNodes(3), combinableKinds()[s.rng.IntN(len(combinableKinds()))]
			return step{faults: []fault{s.fault(skewed, nodes[:1]), s.fault(k, nodes[1:])}}
		})
	}
	for _, k := range safetyOnlyKinds() {
		otherSteps = append(otherSteps, func() step { return step{faults: []fault{s.fault(k, s.pickNodes(s.nodes))}, safetyOnly: true} })
	}
	otherSteps = append(otherSteps, func() step { // faults at two nodes, so some keys lose a majority of their replicas
		nodes := s.pickNodes(4)
		a, b := combinableKinds()[s.rng.IntN(len(combinableKinds()))], combinableKinds()[s.rng.IntN(len(combinableKinds()))]
		return step{faults: []fault{s.fault(a, nodes[:2]), s.fault(b, nodes[2:])}, safetyOnly: true}
	})
	return rotation.Select(s.part, commonSteps), rotation.Select(s.part, otherSteps)
}

// fault chooses the random details of a fault. It uses as many of the given nodes as the kind needs.
func (s *schedule) fault(k faultKind, nodes []int) fault {
	f := fault{kind: k, nodes: nodes[:1], seed: s.rng.Uint64()}
	switch k {
	case linkCut, oneWayCut:
		f.nodes = nodes[:2]
	case balancerKilled:
		f.nodes = nil
	case majorityKilled, majorityPaused:
		f.nodes = nodes[:s.nodes/2+1]
	case split:
		f.nodes = nodes[:s.nodes/2]
	case allIsolated, clusterPowerCut, disksFilled, slowDisks:
		f.nodes = nodes
	case skewed, restartedWithSkew:
		f.skew = (s.randDuration(2*maxSkew) - maxSkew).Round(time.Second)
	}
	return f
}

// pickNodes picks n distinct nodes at random.
func (s *schedule) pickNodes(n int) []int { return s.rng.Perm(s.nodes)[:min(n, s.nodes)] }

func (s *schedule) randDuration(d time.Duration) time.Duration {
	return time.Duration(s.rng.Int64N(int64(d)))
}

// unaffected reports whether the node's clients should see no failures during the step. Availability measurements
// ignore requests sent directly to affected nodes.
func (s step) unaffected(node int) bool { return !slices.Contains(s.affectedNodes(), node) }

// balancerStaysUp reports whether the balancer stays up during the step.
func (s step) balancerStaysUp() bool {
	return !slices.ContainsFunc(s.faults, func(f fault) bool { return f.kind == balancerKilled })
}

// mayUnsettle reports whether a full disk meets another fault, so that some keys can be read but not settled.
func (s step) mayUnsettle() bool {
	return s.safetyOnly && slices.ContainsFunc(s.faults, func(f fault) bool { return f.kind == diskFull || f.kind == disksFilled })
}

// stops reports whether a fault that can be combined with another keeps the node from running.
func (s step) stops(node int) bool {
	return slices.ContainsFunc(s.faults, func(f fault) bool {
		return slices.Contains([]faultKind{killed, paused, powerCut}, f.kind) && f.nodes[0] == node
	})
}
