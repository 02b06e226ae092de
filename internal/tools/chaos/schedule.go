package main

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/testing/rotation"
)

// A kind of fault.
type kind string

// Kinds that leave the product able to answer every request: each key misses at most one of its replicas.
const (
	killed             kind = "kill -9"
	restarted          kind = "restart"
	paused             kind = "SIGSTOP"
	isolated           kind = "cut off"          // both ways from all others
	deaf               kind = "deaf"             // hears none of the others, is heard by all
	mute               kind = "mute"             // hears all of the others, is heard by none
	linkCut            kind = "link cut"         // two nodes do not hear each other, all others hear both
	oneWay             kind = "link cut one way" // the second node does not hear the first
	diskFull           kind = "disk full"
	syncFailed         kind = "sync error"
	powerCut           kind = "power cut" // what was not synced is gone
	damaged            kind = "files damaged"
	wiped              kind = "directory wiped"
	rolledBack         kind = "directory rolled back"
	journalFlipped     kind = "bit flipped in the journal"
	skewed             kind = "clock skew"
	backWithWrongClock kind = "kill -9, back with a wrong clock"
	diskLost           kind = "disk lost"    // and a successor takes the node's place
	drained            kind = "drained"      // and takes its partitions back
	removed            kind = "removed"      // and joins again, as a new node
	balancerKilled     kind = "Caddy killed" // strikes no node
)

// Kinds that exceed the product's promise of availability. The product may refuse requests, but must not give wrong
// answers.
const (
	manyKilled    kind = "majority killed"
	manyPaused    kind = "majority stopped"
	split         kind = "split in two"
	allCutOff     kind = "all cut off from all"
	powerCutOfAll kind = "power cut of all"
)

// single returns the kinds that strike one or two nodes, or the balancer.
func single() []kind {
	return append(common(), restarted, mute, linkCut, oneWay, powerCut, rolledBack, journalFlipped, backWithWrongClock, diskLost, drained, removed, balancerKilled)
}

// common returns the kinds from the function single that every campaign must include, even one of three minutes.
func common() []kind {
	return []kind{killed, paused, isolated, deaf, diskFull, syncFailed, damaged, wiped, skewed}
}

// beyond returns the kinds during which only safety counts.
func beyond() []kind { return []kind{manyKilled, manyPaused, split, allCutOff, powerCutOfAll} }

// besides returns the kinds that can be combined: with a wrong clock at another node or, beyond the promises, with each
// other.
func besides() []kind {
	return []kind{killed, paused, isolated, deaf, mute, linkCut, diskFull, powerCut}
}

// A fault is one thing that goes wrong.
type fault struct {
	kind  kind
	nodes []int         // the nodes that it strikes, from 0; empty if it strikes the balancer
	skew  time.Duration // of a wrong clock
	seed  uint64        // for its other random choices
}

func (f fault) String() string {
	var names []string
	for _, i := range f.nodes {
		names = append(names, fmt.Sprint(i+1))
	}
	said := string(f.kind)
	if len(names) > 0 {
		said += ": node " + strings.Join(names, ", ")
	}
	if f.skew != 0 {
		said += fmt.Sprintf(" by %v", f.skew)
	}
	return said
}

// A step is one or more faults at the same time, with load before, during and after them.
type step struct {
	faults []fault
	lead   time.Duration // before the faults
	length time.Duration // of the faults
	rest   time.Duration // after everything works again
	beyond bool          // only safety counts
}

// name is the step's name in the report.
func (s step) name() string {
	var kinds []string
	for _, f := range s.faults {
		kinds = append(kinds, string(f.kind))
	}
	if s.beyond && len(kinds) > 1 {
		return "two nodes: " + strings.Join(kinds, " and ")
	}
	return strings.Join(kinds, " and ")
}

func (s step) String() string {
	var all []string
	for _, f := range s.faults {
		all = append(all, f.String())
	}
	said := fmt.Sprintf("%s, for %v", strings.Join(all, "; "), s.length.Round(100*time.Millisecond))
	if s.beyond {
		said += "; only safety counts"
	}
	return said
}

// struck returns the nodes whose own clients notice the faults.
func (s step) struck() (list []int) {
	for _, f := range s.faults {
		if f.kind != skewed && f.kind != damaged && f.kind != drained && f.kind != oneWay && f.kind != linkCut {
			list = append(list, f.nodes...)
		}
	}
	return list
}

// Limits for the parts of a step.
const (
	leadMost   = time.Second
	lengthMin  = 2 * time.Second
	lengthMost = 5 * time.Second
	restMost   = time.Second
	skewMost   = 10 * time.Hour // in either direction: two clocks then differ by less than a day, the skew at which messages are refused
)

// A schedule deals the steps of a campaign, all drawn from its seed. It deals kinds like cards from a deck: each comes
// once before any comes again. The common kinds come before the others.
type schedule struct {
	rng   *rand.Rand
	nodes int
	only  string        // if not empty: the name of each step must contain this text
	part  rotation.Part // the part of all steps to deal; every step of that part is dealt
	deck  []func() step
	dealt int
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
	st.lead, st.rest = s.upTo(leadMost), s.upTo(restMost)
	st.length = lengthMin + s.upTo(lengthMost-lengthMin)
	return st
}

// incomplete tells whether a common kind has not come yet. If only a part of the steps is dealt, it tells whether any
// step of that part has not come yet.
func (s *schedule) incomplete() bool {
	first, others := s.steps()
	owed := len(first)
	if s.part.Of > 0 {
		owed += len(others)
	}
	return s.only == "" && s.dealt < owed
}

func (s *schedule) shuffle() {
	first, others := s.steps()
	for _, part := range [][]func() step{first, others} {
		s.rng.Shuffle(len(part), func(i, j int) { part[i], part[j] = part[j], part[i] })
		s.deck = append(s.deck, part...)
	}
}

// steps returns the steps of one deck, or of a part of it: those with common faults, and the others.
func (s *schedule) steps() (first, others []func() step) {
	for _, k := range single() {
		others = append(others, func() step { return step{faults: []fault{s.fault(k, s.some(2))}} })
	}
	n := len(common())
	first, others = others[:n:n], others[n:]
	for range 2 { // a wrong clock, and something else at another node
		others = append(others, func() step {
			nodes, k := s.some(3), besides()[s.rng.IntN(len(besides()))]
			return step{faults: []fault{s.fault(skewed, nodes[:1]), s.fault(k, nodes[1:])}}
		})
	}
	for _, k := range beyond() {
		others = append(others, func() step { return step{faults: []fault{s.fault(k, s.some(s.nodes))}, beyond: true} })
	}
	others = append(others, func() step { // two of five nodes hold a majority of some keys' replicas
		nodes := s.some(4)
		a, b := besides()[s.rng.IntN(len(besides()))], besides()[s.rng.IntN(len(besides()))]
		return step{faults: []fault{s.fault(a, nodes[:2]), s.fault(b, nodes[2:])}, beyond: true}
	})
	return rotation.Share(s.part, first), rotation.Share(s.part, others)
}

// fault draws the details of a fault. It strikes as many of the nodes as its kind needs.
func (s *schedule) fault(k kind, nodes []int) fault {
	f := fault{kind: k, nodes: nodes[:1], seed: s.rng.Uint64()}
	switch k {
	case linkCut, oneWay:
		f.nodes = nodes[:2]
	case balancerKilled:
		f.nodes = nil
	case manyKilled, manyPaused:
		f.nodes = nodes[:s.nodes/2+1]
	case split:
		f.nodes = nodes[:s.nodes/2]
	case allCutOff, powerCutOfAll:
		f.nodes = nodes
	case skewed, backWithWrongClock:
		f.skew = (s.upTo(2*skewMost) - skewMost).Round(time.Second)
	}
	return f
}

// some draws n different nodes.
func (s *schedule) some(n int) []int { return s.rng.Perm(s.nodes)[:min(n, s.nodes)] }

func (s *schedule) upTo(d time.Duration) time.Duration { return time.Duration(s.rng.Int64N(int64(d))) }

// unaffected tells whether a node has no part in a step, so that its answers count.
func (s step) unaffected(node int) bool { return !slices.Contains(s.struck(), node) }

// balanced tells whether the balancer has no part in the step.
func (s step) balanced() bool {
	return !slices.ContainsFunc(s.faults, func(f fault) bool { return f.kind == balancerKilled })
}
