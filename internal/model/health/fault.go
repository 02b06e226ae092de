package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// A Fault names a node that runs but is half broken, and says what to do.
type Fault struct {
	Cause Cause     `json:"cause"`
	Node  string    `json:"node"`
	Peers []string  `json:"peers,omitempty"` // the other ends, if the cause lies in links
	Text  string    `json:"text"`            // without a full stop
	Step  string    `json:"next_step"`
	Since time.Time `json:"since,omitzero"`
	Past  bool      `json:"past,omitempty"` // it comes and goes, and is not there now
	Size  float64   `json:"-"`              // grows with the time, the count or the peers in Text

	id       ring.NodeID // of Node
	harmless bool        // clients may still depend on the node
}

// Matches reports whether both faults have the same cause at the same node.
func (f Fault) Matches(other Fault) bool { return f.Cause == other.Cause && f.Node == other.Node }

// Cuts reports whether the fault lies in a link of the named node. That node is then known to run.
func (f Fault) Cuts(node string) bool {
	return len(f.Peers) > 0 && f.Cause != Unsteady && (f.Node == node || slices.Contains(f.Peers, node))
}

// Diagnose blames the lasting symptoms on as few nodes as possible. A cause hides the later ones that it explains.
func (c Cluster) Diagnose(h History) (faults []Fault) {
	running, involved, explained := c.running(), map[ring.NodeID]bool{}, map[[2]ring.NodeID]bool{}
	unsteady := c.unsteady(h)
	for _, f := range unsteady {
		involved[f.id] = true
	}
	for _, kind := range Kinds() {
		cause := kind.Cause
		var left []Symptom
		for s, r := range h.symptoms {
			switch _, isMember := c.member(s.Node); {
			case s.Cause != cause || !r.lasts || !isMember:
			case s.Peer != 0 && (!running[s.Node] || !running[s.Peer] || explained[s.ends()]):
			case s.Peer == 0 && c.Reports[s.Node].State.UnfitCause() != "":
			case (cause == UnhealthyVoter || cause == RepairStalled) && involved[s.Node]:
			default:
				left = append(left, s)
			}
		}
		for len(left) > 0 {
			culprit := c.culprit(left, h)
			// Several certificates can expire at once. A node whose own is refused then explains none that it refuses.
			onlyOwn := cause != ForeignCA && cause.isOfCertificate() && slices.ContainsFunc(left, func(s Symptom) bool { return s.Peer == culprit })
			var own []Symptom
			left = slices.DeleteFunc(left, func(s Symptom) bool {
				if s.Peer != culprit && (s.Node != culprit || onlyOwn) {
					return false
				}
				own = append(own, s)
				return true
			})
			f := c.describe(culprit, own, h)
			if faults = append(faults, f); f.harmless {
				continue
			}
			for _, s := range own {
				involved[s.Node], involved[s.Peer], explained[s.ends()] = true, true, true
			}
			for _, m := range c.Members {
				if cause.isOfCertificate() { // all its links fail, although the network works
					explained[Symptom{Node: culprit, Peer: m.ID}.ends()] = true
				}
			}
		}
	}
	return append(faults, unsteady...)
}

func (s Symptom) ends() [2]ring.NodeID {
	return [2]ring.NodeID{min(s.Node, s.Peer), max(s.Node, s.Peer)}
}

// culprit returns the node that has a part in most broken links. Those in h count too, as links are noticed one by one.
// Of the two ends of a single link, it is the one whose certificate is refused, or else the one that cannot reach the
// other.
func (c Cluster) culprit(symptoms []Symptom, h History) ring.NodeID {
	links, suspicion := map[ring.NodeID]map[ring.NodeID]bool{}, map[ring.NodeID]int{}
	for _, s := range symptoms {
		first, second := s.Node, s.Peer
		if s.Cause.isOfCertificate() {
			first, second = s.Peer, s.Node // but a node with another CA, or a wrong clock, refuses all others
		}
		links[first], links[second] = map[ring.NodeID]bool{}, map[ring.NodeID]bool{}
		suspicion[first]++
	}
	delete(links, 0)
	for _, s := range h.troubledLinks() {
		for node, other := range map[ring.NodeID]ring.NodeID{s.Node: s.Peer, s.Peer: s.Node} {
			if links[node] != nil {
				links[node][other] = true
			}
		}
	}
	return slices.MinFunc(slices.Collect(maps.Keys(links)), func(a, b ring.NodeID) int {
		return cmp.Or(len(links[b])-len(links[a]), suspicion[b]-suspicion[a], strings.Compare(c.Name(a), c.Name(b)))
	})
}

// describe puts the symptoms of one cause at one node into words.
func (c Cluster) describe(node ring.NodeID, symptoms []Symptom, h History) Fault {
	f := Fault{Cause: symptoms[0].Cause, Node: c.Name(node), Since: c.Now, Past: true, id: node, harmless: true}
	var to, from []ring.NodeID
	var measured time.Duration
	comesAndGoes := false
	for _, s := range symptoms {
		if s.Node != node {
			from = append(from, s.Node)
		} else if s.Peer != 0 {
			to = append(to, s.Peer)
		}
		r := h.symptoms[s]
		if r.since.Before(f.Since) {
			f.Since = r.since
		}
		measured, comesAndGoes = r.measured, comesAndGoes || r.comesAndGoes()
		f.Past, f.harmless = f.Past && !r.isPresent(), f.harmless && c.isHarmless(s, h)
	}
	f.Peers = slices.Sorted(slices.Values(c.Names(slices.Concat(to, ring.Without(from, to)))))
	f.Size = measured.Seconds() + float64(len(f.Peers))
	f.say(f.Cause.kind().text, f.Cause.kind().Step, measured)
	switch {
	case f.Cause == Cut:
		f.Text = c.describeCut(node, to, from)
	case f.Cause == LookupFailed && len(from) == 0:
		f.say("NODE cannot look up PEERS", "", 0)
	case f.Cause == LookupFailed && len(to) == 0:
		f.say("PEERS cannot look up NODE", "", 0)
	case f.Cause == LookupFailed:
		f.say("lookups of names fail between ENDS", "", 0)
	case f.Cause != ForeignCA && f.Cause.isOfCertificate() && len(from) == 0:
		f.say("NODE refuses the certificates of PEERS", "Check the clock of NODE. Its log says what it finds wrong.", 0)
	case comesAndGoes:
		f.Text += ", on and off"
	}
	return f
}

// isHarmless reports whether clients may depend on a node despite a symptom.
func (c Cluster) isHarmless(s Symptom, h History) bool {
	switch {
	case s.Cause == LookupFailed: // the last address may still work
		return !slices.Contains(c.Reports[s.Node].Unreachable, s.Peer)
	case s.Cause == CPUShortage && c.isBusyEverywhere(h) && !h.symptoms[Symptom{Cause: hiddenTimeouts, Node: s.Node}].lasts:
		return true // no node is a better choice, and none misses a deadline
	}
	return !h.symptoms[s].isPresent()
}

func (c Cluster) isBusyEverywhere(h History) bool {
	return !slices.ContainsFunc(c.Members, func(m ring.Member) bool {
		return h.symptoms[Symptom{Cause: CPUShortage, Node: m.ID}].score < fullScore/2
	})
}

// say fills in the words of a Kind. An empty one changes nothing.
func (f *Fault) say(text, step string, measured time.Duration) {
	ends := f.Node + " and each of " + And(f.Peers)
	if len(f.Peers) == 1 {
		ends = And([]string{f.Node, f.Peers[0]})
	}
	words := strings.NewReplacer("NODE", f.Node, "PEERS", And(f.Peers), "ENDS", ends, "TIME", fmt.Sprintf("%.1f s", measured.Seconds()))
	f.Text, f.Step = cmp.Or(words.Replace(text), f.Text), cmp.Or(words.Replace(step), f.Step)
}

// describeCut says in which directions a node's links are cut, and what its clients get.
func (c Cluster) describeCut(node ring.NodeID, to, from []ring.NodeID) string {
	name := c.Name(node)
	if len(to) == 1 && slices.Equal(to, from) {
		return And(c.Names([]ring.NodeID{node, to[0]})) + " cannot reach each other"
	}
	var outward, inward string
	if len(to) > 0 {
		outward = name + " cannot reach " + And(c.Names(to))
		reached := map[ring.NodeID]ring.Condition{}
		for _, m := range c.Members {
			reached[m.ID] = ring.Condition{Up: !slices.Contains(to, m.ID)}
		}
		if unavailable := c.Table.Assess(reached, 0).Count[ring.Unavailable]; unavailable == len(c.Table.Sets) {
			outward += ", so requests at " + name + " fail"
		} else if unavailable > 0 {
			outward += ", so some requests at " + name + " fail"
		}
	}
	if from = ring.Without(from, to); len(from) > 0 {
		inward = And(c.Names(from)) + " cannot reach " + name
	}
	return Join(outward, inward)
}

// And lists names in a sentence, in alphabetical order: "a, b and c".
func And(names []string) string {
	names = slices.Sorted(slices.Values(names))
	if last := len(names) - 1; last > 0 {
		return strings.Join(names[:last], ", ") + " and " + names[last]
	}
	return strings.Join(names, "")
}

// isBlamed reports whether a fault that matches lies with the node.
func (c Cluster) isBlamed(node ring.NodeID, matches func(Fault) bool) bool {
	return slices.ContainsFunc(c.Faults, func(f Fault) bool { return f.id == node && matches(f) })
}

func (f Fault) isInLinks() bool { return len(f.Peers) > 0 && !f.harmless }

// impairsNode reports whether any answer of the fault's node may be late or missing.
func (f Fault) impairsNode() bool {
	return len(f.Peers) == 0 && !f.harmless && (f.Cause.Starves() || f.Cause == SlowDisk || f.Cause == Unsteady)
}

// counts reports whether the fault's node counts as one that has failed.
func (f Fault) counts() bool { return f.isInLinks() || f.impairsNode() }

// Survives returns how many more nodes may fail, whichever they are. A half-broken node counts as one that has failed,
// because clients would depend on it next. etcd must keep its quorum too, unless it has few voters on purpose.
func (v Verdict) Survives(voters []Voter) int {
	spare, sound := v.Spare, maps.Clone(v.conditions)
	maps.DeleteFunc(sound, func(node ring.NodeID, _ ring.Condition) bool { return v.isBlamed(node, Fault.counts) })
	if len(sound) < len(v.conditions) {
		spare = v.Table.Assess(sound, v.wanted).Spare
	}
	healthy := len(slices.DeleteFunc(slices.Clone(voters), func(voter Voter) bool { return !v.canRelyOn(voter) }))
	if etcd := healthy - (len(voters)/2 + 1); healthy < len(voters) || etcd < (min(len(v.Members), v.MaxVoters)-1)/2 {
		spare = min(spare, etcd)
	}
	return max(spare, 0)
}

// canRelyOn reports whether etcd can rely on a voter.
func (c Cluster) canRelyOn(v Voter) bool {
	return v.Healthy && !slices.ContainsFunc(c.Faults, func(f Fault) bool { return f.Cause == Unsteady && f.Node == v.Name && len(f.Peers) == 0 })
}
