package health

import (
	"maps"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// A symptom is looked for once in each CheckInterval. It counts once it was seen lastingChecks times in a row, and until
// it was missed as often. So a restart or a hiccup names nobody, and packet loss is not taken for a cut.
//
// A symptom whose kind recurs is forgotten more slowly, so it counts if it is there a quarter of the time. Once it has
// counted three times, it stays named until it has been gone for Memory.
const (
	CheckInterval = 500 * time.Millisecond
	lastingChecks = 10
	silentChecks  = 6   // for so long, a node that has fallen silent keeps its symptoms
	starvedChecks = 120 // the same for a starved node that shows any sign of life; its heartbeats are starved too

	sighting  = 3 // what a check adds to a symptom's score
	fullScore = lastingChecks * sighting
)

// A History tells the symptoms that last or recur from those that pass.
type History struct {
	symptoms map[Symptom]record
	dropouts map[Symptom]Dropouts // Node has lost Peer
}

// NewHistory returns a History that remembers nothing.
func NewHistory() History { return History{map[Symptom]record{}, map[Symptom]Dropouts{}} }

type record struct {
	score          int
	missed, silent int // checks since the last sighting; those in which the node had no report
	episodes       int // how often it has begun to count
	lasts          bool
	measured       time.Duration
	since, last    time.Time
}

func (r record) isPresent() bool { return r.missed < lastingChecks }

func (r record) comesAndGoes() bool { return r.episodes >= recurrences }

// Check adds what the cluster shows now.
func (h History) Check(c Cluster, voters []Voter) {
	h.rememberDropouts(c)
	seen, running := c.symptoms(voters), c.running()
	h.hideTimeouts(seen, c.Self)
	for s, measured := range seen {
		r := h.symptoms[s]
		r.see(s.Cause.kind().recurs, c.Now)
		r.measured = measured
		h.symptoms[s] = r
	}
	for s, r := range h.symptoms {
		if _, isSeen := seen[s]; isSeen {
			continue
		}
		patience := silentChecks
		if s.Cause.Starves() && running[s.Node] {
			patience = starvedChecks
		}
		if c.isUp(s.Node) {
			r.miss(s.Cause.kind().recurs)
		} else if r.silent++; r.silent > patience {
			r.score, r.missed = 0, lastingChecks
		}
		if !s.Cause.kind().recurs {
			r.lasts, r.episodes = r.lasts && r.score > 0, 0
		} else if !r.isPresent() && !r.comesAndGoes() {
			r.lasts = false
		}
		if h.symptoms[s] = r; r.score == 0 && (r.episodes == 0 || c.Now.Sub(r.last) >= Memory) {
			delete(h.symptoms, s)
		}
	}
}

// hiddenTimeouts is the symptom of a starved node that has a part in timeouts. It is never named, but the gates count it.
const hiddenTimeouts Cause = "hidden_timeouts"

// hideTimeouts removes the symptoms that a starved node explains. This node, self, is the one that polls the voters.
func (h History) hideTimeouts(seen map[Symptom]time.Duration, self ring.NodeID) {
	for _, s := range slices.Collect(maps.Keys(seen)) {
		suspects := []ring.NodeID{s.Node, s.Peer}
		if s.Cause == UnhealthyVoter {
			suspects[1] = self
		}
		for _, node := range suspects {
			if s.Cause.kind().byTimeout && h.isStarved(node, seen) {
				delete(seen, s)
				seen[Symptom{Cause: hiddenTimeouts, Node: node}] = 0
			}
		}
	}
}

func (r *record) see(recurs bool, now time.Time) {
	if r.score == 0 && !r.lasts {
		r.since = now
	}
	r.score, r.silent = min(r.score+sighting, fullScore), 0
	if r.score >= fullScore/2 || !recurs { // a hiccup does not keep an old fault named
		r.missed, r.last = 0, now
	}
	if r.score == fullScore && !r.lasts {
		r.lasts, r.episodes = true, r.episodes+1
	}
}

func (r *record) miss(recurs bool) {
	switch r.missed++; {
	case recurs:
		r.score = max(r.score-1, 0)
	case r.lasts:
		r.score = max(r.score-sighting, 0)
	default:
		r.score = 0
	}
}

// isStarved reports whether a node knows why it is late: now, or often enough that its silence has the same cause.
func (h History) isStarved(node ring.NodeID, seen map[Symptom]time.Duration) bool {
	return slices.ContainsFunc([]Cause{NoDescriptors, CPUShortage, Pauses}, func(cause Cause) bool {
		s := Symptom{Cause: cause, Node: node}
		_, isSeen := seen[s]
		return isSeen || h.symptoms[s].score >= fullScore/2
	})
}

// troubledLinks returns the links that show a symptom, or have broken lately.
func (h History) troubledLinks() []Symptom {
	links := slices.Collect(maps.Keys(h.dropouts))
	for s, r := range h.symptoms {
		if s.Peer != 0 && (r.score > 0 || r.lasts) {
			links = append(links, s)
		}
	}
	return links
}
