package health

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// A network holds the broken links of a cluster of three to five nodes, and what else its nodes report.
type network struct {
	size    int
	links   map[[2]ring.NodeID]Cause // from, to
	reports map[ring.NodeID]Report
	dead    ring.NodeID
	voters  string // healthy (+) or not (-)
}

func (n network) works(from, to ring.NodeID) bool {
	cause := n.links[[2]ring.NodeID{from, to}]
	return from != n.dead && to != n.dead && (cause == "" || cause == LargePacketsLost || cause == SlowLink)
}

// at returns the cluster as a node sees it.
func (n network) at(asked ring.NodeID) (c Cluster, voters []Voter) {
	c = testCluster(max(n.size, 3), 1, 2, 3)
	c.Reports = map[ring.NodeID]Report{}
	for _, m := range c.Members {
		r := n.reports[m.ID]
		r.Ready = true
		for _, peer := range c.Members {
			cause := n.links[[2]ring.NodeID{m.ID, peer.ID}]
			if peer.ID != m.ID && !n.works(m.ID, peer.ID) {
				r.Unreachable = append(r.Unreachable, peer.ID)
			}
			if peer.ID != m.ID && peer.ID != n.dead && (cause != Cut || n.works(peer.ID, m.ID)) {
				r.Paths = append(r.Paths, Path{peer.ID, 300 * time.Millisecond, cause, n.reports[peer.ID].Starved()})
			}
		}
		if n.works(asked, m.ID) {
			c.Reports[m.ID] = r
		}
	}
	for i, letter := range (n.voters + "+++")[:3] {
		voters = append(voters, Voter{Name: c.Name(ring.NodeID(i + 1)), Healthy: letter == '+' && ring.NodeID(i+1) != n.dead})
	}
	return c, voters
}

// after checks the network so often, and returns the cluster with its faults.
func (n network) after(checks int, asked ring.NodeID, h History) (Cluster, []Voter) {
	c, voters := n.at(asked)
	c.Self = asked
	for range checks {
		h.Check(c, voters)
	}
	c.Faults = c.Diagnose(h)
	return c, voters
}

func textOf(faults []Fault) string {
	var texts []string
	for _, f := range faults {
		texts = append(texts, f.Text)
	}
	return strings.Join(texts, ". ")
}

// broken makes links from pairs of digits, such as "31" for the link from n3 to n1.
func broken(cause Cause, pairs string) network {
	n := network{links: map[[2]ring.NodeID]Cause{}}
	for pair := range strings.FieldsSeq(pairs) {
		n.links[[2]ring.NodeID{ring.NodeID(pair[0] - '0'), ring.NodeID(pair[1] - '0')}] = cause
	}
	return n
}

func TestFaultsAreNamed(t *testing.T) {
	third := func(r Report) network { return network{reports: map[ring.NodeID]Report{3: r}} }
	slow, stalled := Report{SyncTime: 1200 * time.Millisecond}, Report{RepairIdle: 20 * time.Second, Incomplete: ring.AllPartitions(1)}
	with := func(n network, change func(*network)) network { change(&n); return n }
	starved := func(r Report) network {
		n := broken(LargePacketsLost, "13 31")
		n.links[[2]ring.NodeID{2, 3}], n.reports, n.voters = Cut, third(r).reports, "++-"
		return n
	}
	const short = "n3 is short of processor time"
	for _, tc := range []struct {
		name     string
		network  network
		asked    []ring.NodeID
		want     string
		mayStop  []ring.NodeID // by the first of asked
		survives int
	}{
		{"all links are distant", network{}, []ring.NodeID{1, 2, 3}, "", []ring.NodeID{1, 2, 3}, 1},
		{"a dead node is no fault", network{dead: 3}, []ring.NodeID{1, 2}, "", []ring.NodeID{3}, 0},
		{"one-way cut", broken(Cut, "31 32"), []ring.NodeID{1, 2, 3}, "n3 cannot reach n1 and n2, so requests at n3 fail", []ring.NodeID{3}, 0},
		{"nobody can dial", broken(Cut, "13 23"), []ring.NodeID{1, 2, 3}, "n1 and n2 cannot reach n3", []ring.NodeID{3}, 0},
		{"one link", broken(Cut, "23 32"), []ring.NodeID{1}, "n2 and n3 cannot reach each other", []ring.NodeID{2, 3}, 0},
		{"one link, from its end", broken(Cut, "23 32"), []ring.NodeID{2}, "n2 cannot reach n3", []ring.NodeID{3}, 0},
		{"large packets on one link", broken(LargePacketsLost, "13 31"), []ring.NodeID{1, 2, 3}, "large packets between n1 and n3 are lost", []ring.NodeID{1, 3}, 0},
		{"large packets to one node", broken(LargePacketsLost, "13 23"), []ring.NodeID{1, 2, 3}, "large packets between n3 and each of n1 and n2 are lost", []ring.NodeID{3}, 0},
		{"another CA", broken(ForeignCA, "13 23 31 32"), []ring.NodeID{1, 2, 3}, "n3 has a certificate of another CA", []ring.NodeID{3}, 0},
		{"an old certificate", broken(ExpiredCertificate, "13 23"), []ring.NodeID{1, 2}, "n3 has a certificate that has expired, or is not valid yet", []ring.NodeID{3}, 0},
		{"a wrong clock", broken(ExpiredCertificate, "31 32"), []ring.NodeID{1, 2, 3}, "n3 refuses the certificates of n1 and n2", []ring.NodeID{3}, 0},
		{"pauses explain syncs", third(Report{Pause: time.Second, SyncTime: time.Second}), []ring.NodeID{1}, "n3 keeps standing still", []ring.NodeID{3}, 0},
		{"slow disk", third(slow), []ring.NodeID{1, 2, 3}, "n3's disk takes 1.2 s for a sync", []ring.NodeID{3}, 0},
		{"a slow disk explains its etcd", with(third(slow), func(n *network) { n.voters = "++-" }), []ring.NodeID{1}, "n3's disk takes 1.2 s for a sync", []ring.NodeID{3}, 0},
		{"a slow disk without keys", network{size: 4, reports: map[ring.NodeID]Report{4: slow}}, []ring.NodeID{1}, "n4's disk takes 1.2 s for a sync", []ring.NodeID{1, 2, 3, 4}, 1},
		{"a hung disk has its own state", third(Report{State: DiskHung, SyncTime: time.Minute}), []ring.NodeID{1}, "", []ring.NodeID{3}, 0},
		{"pauses explain links", with(broken(Cut, "23"), func(n *network) { n.reports = third(Report{Pause: time.Second}).reports }), []ring.NodeID{1}, "n3 keeps standing still", []ring.NodeID{3}, 0},
		{"starvation explains all timeouts", starved(Report{Delay: 45 * time.Millisecond, SyncTime: time.Second}), []ring.NodeID{1}, short, []ring.NodeID{3}, 0},
		{"only its own heartbeats get through", with(broken(Cut, "13 23"), func(n *network) { n.reports = third(Report{Delay: time.Second}).reports }), []ring.NodeID{1, 2, 3}, short, []ring.NodeID{3}, 0},
		{"a lack of descriptors explains timeouts too", starved(Report{NoDescriptors: true}), []ring.NodeID{1}, "n3 has run out of file descriptors", []ring.NodeID{3}, 0},
		{"but not a certificate", with(broken(ExpiredCertificate, "13 23"), func(n *network) { n.reports = map[ring.NodeID]Report{1: {NoDescriptors: true}} }), []ring.NodeID{1}, "n1 has run out of file descriptors. n3 has a certificate that has expired, or is not valid yet", nil, 0},
		{"a starved judge blames no voter", with(third(Report{Delay: 45 * time.Millisecond}), func(n *network) { n.voters = "-++" }), []ring.NodeID{3}, short, nil, 0},
		{"late probes name no MTU", broken(SlowLink, "13 23"), []ring.NodeID{1, 2, 3}, "messages between n3 and each of n1 and n2 are late or lost", []ring.NodeID{3}, 0},
		{"and no cut", with(broken(Cut, "32"), func(n *network) { n.reports = third(Report{Lossy: []ring.NodeID{1}}).reports }), []ring.NodeID{1}, "messages between n2 and n3 are late or lost", []ring.NodeID{2, 3}, 0},
		{"a failed lookup explains a cut", broken(LookupFailed, "31 32"), []ring.NodeID{1, 2, 3}, "n3 cannot look up n1 and n2", []ring.NodeID{3}, 0},
		{"a name is gone", broken(LookupFailed, "13 23"), []ring.NodeID{1, 2, 3}, "n1 and n2 cannot look up n3", []ring.NodeID{3}, 0},
		{"one voter", network{voters: "++-"}, []ring.NodeID{1}, "n3's etcd is not healthy", []ring.NodeID{3}, 0},
		{"most voters", network{voters: "--+"}, []ring.NodeID{3}, "", nil, 0},
		{"repair stands still", third(stalled), []ring.NodeID{1}, "n3's repair has made no progress for 20.0 s", []ring.NodeID{3}, 0},
		{"repair lacks a source", with(third(stalled), func(n *network) { n.dead = 2 }), []ring.NodeID{1}, "", nil, 0},
	} {
		t.Run(tc.name, func(t *testing.T) {
			for _, asked := range tc.asked {
				if c, _ := tc.network.after(lastingChecks, asked, NewHistory()); textOf(c.Faults) != tc.want {
					t.Errorf("n%d says %q, want %q", asked, textOf(c.Faults), tc.want)
				}
			}
			c, voters := tc.network.after(lastingChecks, tc.asked[0], NewHistory())
			var mayStop []ring.NodeID
			for _, m := range c.Members {
				if _, err := c.PlanStop(m.ID, voters); err == nil {
					mayStop = append(mayStop, m.ID)
				}
			}
			if survives := c.Verdict(Verdict{}).Survives(voters); survives != tc.survives || !slices.Equal(mayStop, tc.mayStop) {
				t.Errorf("survives %d, and %v may stop; want %d and %v", survives, mayStop, tc.survives, tc.mayStop)
			}
		})
	}
}

func TestOnlyLastingSymptomsAreNamed(t *testing.T) {
	slow := network{reports: map[ring.NodeID]Report{3: {RepairIdle: time.Minute}}}
	h := NewHistory()
	for i, step := range []struct {
		network network
		checks  int
		named   bool
	}{
		{slow, lastingChecks - 1, false},
		{network{}, 1, false},
		{slow, lastingChecks - 1, false},
		{slow, 1, true},
		{network{}, lastingChecks - 1, true},
		{network{}, 1, false},
		{slow, lastingChecks - 1, false},
		{network{dead: 3}, silentChecks, false},
		{slow, 1, true},
		{network{dead: 3}, silentChecks + 1, false},
	} {
		if c, _ := step.network.after(step.checks, 1, h); len(c.Faults) > 0 != step.named {
			t.Fatalf("step %d: %q", i, textOf(c.Faults))
		}
	}
}

func TestSymptomThatComesAndGoesStaysNamed(t *testing.T) {
	slow, h, now := network{reports: map[ring.NodeID]Report{3: {SyncTime: time.Second}}}, NewHistory(), time.Now()
	for i, step := range []struct {
		network  network
		length   time.Duration
		want     string
		survives int
	}{
		{slow, 2 * time.Second, "", 1},
		{network{}, time.Minute, "", 1},
		{slow, 5 * time.Second, "n3's disk takes 1.0 s for a sync", 0},
		{network{}, 10 * time.Second, "", 1},
		{slow, 4 * time.Second, "n3's disk takes 1.0 s for a sync", 0},
		{network{}, 10 * time.Second, "", 1},
		{slow, 4 * time.Second, "n3's disk takes 1.0 s for a sync, on and off", 0},
		{network{}, time.Minute, "n3's disk takes 1.0 s for a sync, on and off", 1},
		{slow, time.Second, "n3's disk takes 1.0 s for a sync, on and off", 1},
		{network{}, Memory - time.Minute - 2*time.Second, "n3's disk takes 1.0 s for a sync, on and off", 1},
		{network{}, time.Second, "", 1},
	} {
		c, voters := step.network.at(1)
		for range step.length / CheckInterval {
			now = now.Add(CheckInterval)
			c.Now = now
			h.Check(c, voters)
		}
		c.Faults = c.Diagnose(h)
		if survives := c.Verdict(Verdict{}).Survives(voters); textOf(c.Faults) != step.want || survives != step.survives {
			t.Fatalf("step %d: %q, survives %d", i, textOf(c.Faults), survives)
		}
	}
}

func TestGatesStayOpenOnlyForHarmlessFaults(t *testing.T) {
	busy := Report{Delay: LongDelay}
	c, voters := network{reports: map[ring.NodeID]Report{1: busy, 2: busy, 3: busy}}.after(lastingChecks, 1, NewHistory())
	if _, err := c.PlanStop(1, voters); len(c.Faults) != 3 || err != nil {
		t.Errorf("all are short of processor time: %q, %v", textOf(c.Faults), err)
	}
	for name, reports := range map[string]map[ring.NodeID]Report{
		"only the others are short of it": {2: busy, 3: busy},
		"that hides a slow disk":          {1: busy, 2: busy, 3: {Delay: LongDelay, SyncTime: time.Second}},
		"or goes with pauses":             {1: busy, 2: busy, 3: {Delay: LongDelay, Pause: time.Second}},
	} {
		c, voters := network{reports: reports}.after(lastingChecks, 1, NewHistory())
		if _, err := c.PlanStop(1, voters); err == nil {
			t.Errorf("%s, but n1 may stop: %q", name, textOf(c.Faults))
		}
	}
	c, voters = network{}.at(1)
	c.Reports[3].Paths[0].Obstacle = LookupFailed
	h := NewHistory()
	for range lastingChecks {
		h.Check(c, voters)
	}
	c.Faults = c.Diagnose(h)
	if _, err := c.PlanStop(2, voters); textOf(c.Faults) != "n3 cannot look up n1" || err != nil {
		t.Errorf("the last address works: %q, %v", textOf(c.Faults), err)
	}
}

func TestLinkThatIsNoticedFirstBlamesNoHealthyNode(t *testing.T) {
	h := NewHistory()
	broken(LargePacketsLost, "13").after(lastingChecks-1, 1, h)
	if c, _ := broken(LargePacketsLost, "13 23").after(1, 1, h); len(c.Faults) != 1 || c.Faults[0].Node != "n3" {
		t.Errorf("%+v; want a fault of n3", c.Faults)
	}
}

func TestCopiesBehindABrokenLinkAreNotBeingMade(t *testing.T) {
	n := broken(Cut, "31 32")
	n.reports = map[ring.NodeID]Report{3: {Incomplete: ring.AllPartitions(1)}}
	h := NewHistory()
	before, _ := n.after(1, 1, h)
	c, _ := n.after(lastingChecks, 1, h)
	v := c.Verdict(before.Verdict(Verdict{}))
	if got := v.Trouble() + ". " + v.Outlook(Moves{}); got != "1 of 1 partitions are missing a copy (broken links: n3). The copies will be back once the links work again" {
		t.Error(got)
	}
}

func TestLinksTellCutFromDown(t *testing.T) {
	n := broken(Cut, "23 32")
	n.size, n.dead = 4, 4
	c, _ := n.at(1)
	var got []string
	for _, l := range c.Links() {
		got = append(got, l.From+l.To+" "+l.State)
	}
	if want := "n1n2 ok,n1n3 ok,n1n4 down,n2n1 ok,n2n3 cut,n2n4 down,n3n1 ok,n3n2 cut,n3n4 down"; strings.Join(got, ",") != want {
		t.Errorf("%q, want %s", got, want)
	}
}

func TestCertificatesThatExpireTogetherAreAllNamed(t *testing.T) {
	c, _ := network{}.at(1)
	for _, r := range c.Reports {
		for i := range r.Paths {
			r.Paths[i].Obstacle = ExpiredCertificate // the sessions outlast them
		}
	}
	h := NewHistory()
	for range lastingChecks {
		h.Check(c, nil)
	}
	if text := textOf(c.Diagnose(h)); strings.Count(text, "has a certificate that has expired") != 3 {
		t.Error(text)
	}
}
