package health

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// Each node counts how often it has lost each peer without a goodbye, and reports that in its heartbeats. So a node that
// has crashed learns of its own past from the others.

const (
	// Memory is how long a fault that comes and goes stays named after its last sign.
	Memory = 10 * time.Minute
	// Once a fault has come so often within Memory, it is no accident.
	recurrences = 3
	// Sessions that break in such quick succession are one dropout.
	sameDropout = 1500 * time.Millisecond
)

// Dropouts counts the sessions with one peer that have broken.
type Dropouts struct {
	Count       int
	Crashes     int // those after which the peer came back as a new process
	First, Last time.Time
}

// Add returns d with one more dropout.
func (d Dropouts) Add(now time.Time) Dropouts {
	switch {
	case !d.AreRecent(now):
		d = Dropouts{First: now}
	case now.Sub(d.Last) < sameDropout:
		return d
	case d.Count < recurrences && now.Sub(d.First) > Memory:
		d = Dropouts{Count: 1, Crashes: min(d.Crashes, 1), First: d.Last}
	}
	d.Count, d.Last = d.Count+1, now
	return d
}

// AreRecent reports whether the dropouts still count.
func (d Dropouts) AreRecent(now time.Time) bool { return now.Sub(d.Last) < Memory }

// rememberDropouts keeps what the reports say, so that it outlasts a witness that falls silent or restarts.
func (h History) rememberDropouts(c Cluster) {
	maps.DeleteFunc(h.dropouts, func(_ Symptom, d Dropouts) bool { return !d.AreRecent(c.Now) })
	for node, r := range c.Reports {
		for peer, d := range r.Dropouts {
			if s := (Symptom{Unsteady, node, peer}); d.AreRecent(c.Now) && d.Count >= h.dropouts[s].Count {
				h.dropouts[s] = d
			}
		}
	}
}

// unsteady blames the dropouts on nodes where it can, and otherwise on links.
func (c Cluster) unsteady(h History) (faults []Fault) {
	links := map[[2]ring.NodeID]Dropouts{}
	for s, d := range h.dropouts {
		_, isMember := c.member(s.Node)
		if _, isPeer := c.member(s.Peer); isMember && isPeer {
			links[s.ends()] = larger(links[s.ends()], d)
		}
	}
	for left := slices.Clone(c.Members); ; {
		worst, dropouts := c.leastSteady(left, links, h)
		if dropouts.Count == 0 {
			break
		}
		for _, node := range worst {
			if dropouts.Count >= recurrences {
				faults = append(faults, c.describeDropouts(node, 0, dropouts))
			}
			for ends, d := range links { // what a node explains must not count against the other ends
				if d.Count = max(d.Count-dropouts.Count, 0); slices.Contains(ends[:], node) {
					links[ends] = d
				}
			}
		}
		left = slices.DeleteFunc(left, func(m ring.Member) bool { return slices.Contains(worst, m.ID) })
	}
	for ends, d := range links {
		isNamed := func(f Fault) bool { return len(f.Peers) == 0 && slices.Contains(ends[:], f.id) }
		if d.Count >= recurrences && !slices.ContainsFunc(faults, isNamed) {
			if c.culprit([]Symptom{{Unsteady, ends[0], ends[1]}}, h) == ends[1] { // it has more trouble with its links
				ends[0], ends[1] = ends[1], ends[0]
			}
			faults = append(faults, c.describeDropouts(ends[0], ends[1], d))
		}
	}
	slices.SortFunc(faults, func(a, b Fault) int { return cmp.Compare(a.Text, b.Text) })
	return faults
}

func larger(a, b Dropouts) Dropouts {
	if cmp.Or(a.Count-b.Count, a.Last.Compare(b.Last)) < 0 {
		return b
	}
	return a
}

// leastSteady returns the candidates that have dropped out most often. A node drops out if it crashes, or if it loses
// most of its links. One link alone does not tell which end is at fault.
func (c Cluster) leastSteady(candidates []ring.Member, links map[[2]ring.NodeID]Dropouts, h History) (worst []ring.NodeID, most Dropouts) {
	mostInAll := 0
	for _, m := range candidates {
		var own []Dropouts
		var d, crashes Dropouts
		inAll := 0
		for _, peer := range c.Members {
			if link := links[Symptom{Node: m.ID, Peer: peer.ID}.ends()]; link.Count > 0 {
				own, inAll = append(own, link), inAll+link.Count
			}
			if seen := h.dropouts[Symptom{Unsteady, peer.ID, m.ID}]; seen.Crashes > crashes.Crashes {
				crashes = seen
			}
		}
		slices.SortFunc(own, func(a, b Dropouts) int { return cmp.Or(b.Count-a.Count, b.Last.Compare(a.Last)) })
		if majority := max((len(c.Members)-1)/2+1, 2); len(own) >= majority {
			d = own[majority-1]
		}
		if d.Crashes = crashes.Crashes; d.Count < crashes.Crashes {
			d, d.Count = crashes, crashes.Crashes
		}
		switch order := cmp.Or(d.Count-most.Count, d.Crashes-most.Crashes, inAll-mostInAll); {
		case order > 0:
			worst, most, mostInAll = []ring.NodeID{m.ID}, d, inAll
		case order == 0:
			worst = append(worst, m.ID)
		}
	}
	return worst, most
}

// describeDropouts puts the dropouts of a node into words. If peer is not 0, they are those of a link.
func (c Cluster) describeDropouts(node, peer ring.NodeID, d Dropouts) Fault {
	f := Fault{Cause: Unsteady, Node: c.Name(node), Since: d.First, Size: float64(d.Count), id: node}
	often := fmt.Sprintf("%d times in %.0f minutes", d.Count, math.Ceil(max(d.Last.Sub(d.First), Memory).Minutes()))
	f.say("NODE dropped out "+often, Unsteady.kind().Step, 0)
	if peer != 0 {
		f.Peers = []string{c.Name(peer)}
		f.say("the link between ENDS broke "+often, "Check the network between ENDS. Meanwhile stop no other node.", 0)
	} else if 2*d.Crashes > d.Count {
		f.say("", "The process of NODE keeps ending: see why with 'journalctl -u estorajed' and 'dmesg' there. Meanwhile stop no other node.", 0)
	}
	return f
}

// Unsteadiness says why a balancer should prefer other nodes to this one, or returns "". That needs a majority that is
// well, so the rule never takes all nodes out.
func (c Cluster) Unsteadiness() string {
	i := slices.IndexFunc(c.Faults, func(f Fault) bool { return f.Cause == Unsteady && f.id == c.Self && len(f.Peers) == 0 })
	if i < 0 {
		return ""
	}
	well := 0
	for node, r := range c.Reports {
		if r.Ready && !c.isBlamed(node, Fault.counts) {
			well++
		}
	}
	if 2*well <= len(c.Members) {
		return ""
	}
	return c.Faults[i].Text
}
