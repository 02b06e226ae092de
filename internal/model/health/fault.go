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
	Cause Cause    `json:"cause"`
	Node  string   `json:"node"`
	Peers []string `json:"peers,omitempty"` // the other ends, if the cause lies in links
	Text  string   `json:"text"`            // without a full stop
	Step  string   `json:"next_step"`

	id ring.NodeID // of Node
}

// Matches reports whether both faults have the same cause at the same node.
func (f Fault) Matches(other Fault) bool { return f.Cause == other.Cause && f.Node == other.Node }

// Cuts reports whether the fault lies in a link of the named node. That node is then known to run.
func (f Fault) Cuts(node string) bool {
	return len(f.Peers) > 0 && (f.Node == node || slices.Contains(f.Peers, node))
}

// Diagnose blames the lasting symptoms on as few nodes as possible. A cause hides the later ones that it explains.
func (c Cluster) Diagnose(h History) (faults []Fault) {
	running, involved, explained := c.running(), map[ring.NodeID]bool{}, map[[2]ring.NodeID]bool{}
	for _, cause := range []Cause{Pauses, ForeignCA, ExpiredCertificate, BadCertificate, LargePacketsLost, Cut, SlowDisk, UnhealthyVoter, RepairStalled} {
		var left []Symptom
		for s, r := range h {
			switch {
			case s.Cause != cause || !r.lasts:
			case s.Peer != 0 && (!running[s.Node] || !running[s.Peer] || explained[s.ends()]):
			case s.Peer == 0 && c.Reports[s.Node].State.UnfitCause() != "":
			case cause == SlowDisk && h[Symptom{Cause: Pauses, Node: s.Node}].lasts: // its syncs only seem to be slow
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
				own, involved[s.Node], involved[s.Peer], explained[s.ends()] = append(own, s), true, true, true
				return true
			})
			for _, m := range c.Members {
				if cause == Pauses || cause.isOfCertificate() { // all its links fail, although the network works
					explained[Symptom{Node: culprit, Peer: m.ID}.ends()] = true
				}
			}
			faults = append(faults, c.describe(culprit, own, h[own[0]].measured))
		}
	}
	return faults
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
	for s := range h {
		for node, other := range map[ring.NodeID]ring.NodeID{s.Node: s.Peer, s.Peer: s.Node} {
			if links[node] != nil && other != 0 {
				links[node][other] = true
			}
		}
	}
	return slices.MinFunc(slices.Collect(maps.Keys(links)), func(a, b ring.NodeID) int {
		return cmp.Or(len(links[b])-len(links[a]), suspicion[b]-suspicion[a], strings.Compare(c.Name(a), c.Name(b)))
	})
}

// describe puts the symptoms of one cause at one node into words.
func (c Cluster) describe(node ring.NodeID, symptoms []Symptom, measured time.Duration) Fault {
	var to, from []ring.NodeID
	for _, s := range symptoms {
		if s.Node != node {
			from = append(from, s.Node)
		} else if s.Peer != 0 {
			to = append(to, s.Peer)
		}
	}
	f := Fault{Cause: symptoms[0].Cause, Node: c.Name(node), id: node}
	f.Peers = slices.Sorted(slices.Values(c.Names(slices.Concat(to, ring.Without(from, to)))))
	ends := f.Node + " and each of " + And(f.Peers)
	if len(f.Peers) == 1 {
		ends = And([]string{f.Node, f.Peers[0]})
	}
	say := func(text, step string) {
		words := strings.NewReplacer("NODE", f.Node, "PEERS", And(f.Peers), "ENDS", ends, "TIME", fmt.Sprintf("%.1f s", measured.Seconds()))
		f.Text, f.Step = words.Replace(text), words.Replace(step)
	}
	if f.Cause != ForeignCA && f.Cause.isOfCertificate() && len(from) == 0 {
		say("NODE refuses the certificates of PEERS", "Check the clock of NODE. Its log says what it finds wrong.")
		return f
	}
	switch f.Cause {
	case ForeignCA:
		say("NODE has a certificate of another CA", "Give NODE a certificate of the cluster's CA, and that ca.crt. If its machine was set up anew, replace it like a lost node.")
	case ExpiredCertificate:
		say("NODE has a certificate that has expired, or is not valid yet", "Renew the certificate of NODE, and check the clocks.")
	case BadCertificate:
		say("NODE has a certificate that other nodes refuse", "Give NODE a node's certificate that lists its -host. The logs of the others say what is wrong.")
	case LargePacketsLost:
		say("large packets between ENDS are lost", "Check the MTU of the path between ENDS, and let ICMP through its firewalls.")
	case Cut:
		say("", "Check the routes and firewalls between ENDS, for the peer port.")
		f.Text = c.describeCut(node, to, from)
	case SlowDisk:
		say("NODE's disk takes TIME for a sync", "Run 'iostat -x 5' on NODE. Stop whatever else keeps the disk busy, or replace the disk.")
	case Pauses:
		say("NODE keeps standing still, for TIME at a time", "Check NODE for swapping, a CPU limit, or a host that pauses its virtual machine.")
	case UnhealthyVoter:
		say("NODE's etcd is not healthy", "Run 'estorajed health' on NODE, and check the firewalls for etcd's two ports.")
	case RepairStalled:
		say("NODE's repair has made no progress for TIME", "Read the log of NODE, and check its -repair-rate. Stop no other node meanwhile.")
	}
	return f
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

func (f Fault) isInLinks() bool { return len(f.Peers) > 0 }

// slowsNode reports whether the fault makes all of its node's answers late.
func (f Fault) slowsNode() bool { return f.Cause == SlowDisk || f.Cause == Pauses }

// Survives returns how many more nodes may fail, whichever they are. A half-broken node counts as one that has failed,
// because clients would depend on it next. etcd must keep its quorum too, unless it has few voters on purpose.
func (v Verdict) Survives(voters []Voter) int {
	spare, sound := v.Spare, maps.Clone(v.conditions)
	maps.DeleteFunc(sound, func(node ring.NodeID, _ ring.Condition) bool {
		return v.isBlamed(node, Fault.isInLinks) || v.isBlamed(node, Fault.slowsNode)
	})
	if len(sound) < len(v.conditions) {
		spare = v.Table.Assess(sound, v.wanted).Spare
	}
	healthy := len(slices.DeleteFunc(slices.Clone(voters), func(v Voter) bool { return !v.Healthy }))
	if etcd := healthy - (len(voters)/2 + 1); healthy < len(voters) || etcd < (min(len(v.Members), v.MaxVoters)-1)/2 {
		spare = min(spare, etcd)
	}
	return max(spare, 0)
}
