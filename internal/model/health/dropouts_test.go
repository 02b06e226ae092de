package health

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// A past holds what each node has counted: by witness, and then by peer.
type past map[ring.NodeID]map[ring.NodeID]Dropouts

// play lets events happen, ten seconds apart: "k3" kills n3, "c3" cuts it off for a moment, "l13" breaks one link, and
// "all" breaks all. It returns the time of the last.
func (p past) play(size int, events string) (now time.Time) {
	now = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	for event := range strings.FieldsSeq(events) {
		now = now.Add(10 * time.Second)
		for from := range ring.NodeID(size) {
			for to := range ring.NodeID(size) {
				p.note(event, from+1, to+1, now)
			}
		}
		if event[0] == 'k' {
			delete(p, ring.NodeID(event[1]-'0'))
		}
	}
	return now
}

func (p past) note(event string, from, to ring.NodeID, now time.Time) {
	has := func(node ring.NodeID) bool { return strings.Contains(event, fmt.Sprint(int(node))) }
	if from == to || event != "all" && !has(from) && !has(to) || event[0] == 'l' && has(from) != has(to) {
		return
	}
	if p[from] == nil {
		p[from] = map[ring.NodeID]Dropouts{}
	}
	d := p[from][to].Add(now)
	if event[0] == 'k' {
		d.Crashes++
	}
	p[from][to] = d
}

func (p past) seenFrom(n network, asked ring.NodeID, now time.Time, h History) (Cluster, []Voter) {
	n.reports = map[ring.NodeID]Report{}
	for node, dropouts := range p {
		n.reports[node] = Report{Dropouts: dropouts}
	}
	c, voters := n.at(asked)
	c.Self, c.Now = asked, now
	for range lastingChecks {
		h.Check(c, voters)
	}
	c.Faults = c.Diagnose(h)
	return c, voters
}

func TestDropoutsAreBlamedOnTheRightNodes(t *testing.T) {
	const thrice = " dropped out 3 times in 10 minutes"
	for _, tc := range []struct {
		name, events string
		network      network
		want         string
		mayStop      []ring.NodeID
		leftOut      []ring.NodeID // by balancers
	}{
		{"a single crash", "k3", network{}, "", []ring.NodeID{1, 2, 3}, nil},
		{"two crashes of each node", "k1 k2 k3 k1 k2 k3", network{}, "", []ring.NodeID{1, 2, 3}, nil},
		{"two cuts of two nodes", "c2 c3 c2 c3", network{}, "", []ring.NodeID{1, 2, 3}, nil},
		{"a crash loop", "k3 k3 k3 k3", network{}, "n3 dropped out 4 times in 10 minutes", []ring.NodeID{3}, []ring.NodeID{3}},
		{"a flapping node", "c3 c3 c3", network{}, "n3" + thrice, []ring.NodeID{3}, []ring.NodeID{3}},
		{"its witness crashes", "c3 c3 c3 k1", network{}, "n3" + thrice, []ring.NodeID{3}, []ring.NodeID{3}},
		{"one link", "l13 l13 l13", network{}, "the link between n1 and n3 broke 3 times in 10 minutes", []ring.NodeID{1, 3}, nil},
		{"an unsteady node explains its etcd", "c3 c3 c3", network{voters: "++-"}, "n3" + thrice, []ring.NodeID{3}, []ring.NodeID{3}},
		{"two crash loops", "k2 k2 k2 k3 k3 k3", network{}, "n2" + thrice + ". n3" + thrice, []ring.NodeID{2, 3}, nil},
		{"two flapping nodes", "c2 c3 c2 c3 c2 c3", network{}, "n2" + thrice + ". n3" + thrice, []ring.NodeID{2, 3}, nil},
		{"a flapping switch", "all all all", network{}, "n1" + thrice + ". n2" + thrice + ". n3" + thrice, []ring.NodeID{1, 2, 3}, nil},
		{"no majority is well", "k3 k3 k3", network{dead: 2}, "n3" + thrice, []ring.NodeID{}, nil},
		{"two of five", "c4 k5 c4 k5 c4 k5", network{size: 5}, "n4" + thrice + ". n5" + thrice, []ring.NodeID{1, 2, 3, 4, 5}, []ring.NodeID{4, 5}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			p, size := past{}, max(tc.network.size, 3)
			now := p.play(size, tc.events)
			var mayStop, leftOut []ring.NodeID
			for node := ring.NodeID(1); int(node) <= size; node++ {
				if node == tc.network.dead {
					continue
				}
				c, voters := p.seenFrom(tc.network, node, now, NewHistory())
				if textOf(c.Faults) != tc.want {
					t.Errorf("n%d says %q, want %q", node, textOf(c.Faults), tc.want)
				}
				if survives := c.Verdict(Verdict{}).Survives(voters); size == 3 && (survives == 0) != (tc.want != "") {
					t.Errorf("n%d says that %d failures are survived", node, survives)
				}
				if _, err := c.PlanStop(node, voters); err == nil {
					mayStop = append(mayStop, node)
				}
				if c.Unsteadiness() != "" {
					leftOut = append(leftOut, node)
				}
			}
			if !slices.Equal(mayStop, tc.mayStop) || !slices.Equal(leftOut, tc.leftOut) {
				t.Errorf("%v may stop, and %v are left out; want %v and %v", mayStop, leftOut, tc.mayStop, tc.leftOut)
			}
		})
	}
}

func TestUnsteadinessEndsAfterTenQuietMinutes(t *testing.T) {
	p, h := past{}, NewHistory()
	now := p.play(3, "c3 c3 c3").Add(Memory - time.Second)
	for from := range p {
		for to := range p {
			p.note("c3", from, to, now)
		}
	}
	p.seenFrom(network{}, 1, now, h)
	clear(p) // all witnesses fall silent, or restart
	if c, _ := p.seenFrom(network{}, 1, now.Add(Memory-time.Second), h); textOf(c.Faults) != "n3 dropped out 4 times in 11 minutes" {
		t.Errorf("just before: %q", textOf(c.Faults))
	}
	if c, _ := p.seenFrom(network{}, 1, now.Add(Memory), h); len(c.Faults) > 0 {
		t.Errorf("afterwards: %q", textOf(c.Faults))
	}
}

func TestRareOrHurriedDropoutsDoNotAddUp(t *testing.T) {
	for _, gap := range []time.Duration{6 * time.Minute, time.Hour, sameDropout / 20} {
		var d Dropouts
		for i := range 20 {
			if d = d.Add(time.Unix(1e9, 0).Add(time.Duration(i) * gap)); d.Count >= recurrences {
				t.Fatalf("one in every %v: %+v", gap, d)
			}
		}
	}
}

func TestEtcdDoesNotCountOnAnUnsteadyVoter(t *testing.T) {
	p := past{}
	c, voters := p.seenFrom(network{size: 4}, 1, p.play(4, "k4 k4 k4"), NewHistory())
	voters[2].Name = "n4" // it holds no keys
	if _, err := c.PlanStop(1, voters); err == nil || c.Verdict(Verdict{}).Survives(voters) != 0 {
		t.Errorf("plan stop: %v; %d failures are survived", err, c.Verdict(Verdict{}).Survives(voters))
	}
}

func TestEndOfAnUnsteadyLinkDoesNotCountOnAnUnsteadyNode(t *testing.T) {
	p := past{}
	c, voters := p.seenFrom(network{size: 5}, 1, p.play(5, "k3 k3 k3 l14 l14 l14"), NewHistory())
	if _, err := c.PlanStop(1, voters); len(c.Faults) != 2 || err == nil {
		t.Errorf("%q, and plan stop says %v", textOf(c.Faults), err)
	}
}
