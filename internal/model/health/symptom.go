package health

import (
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// A Cause is a way in which a node that runs can be half broken. Its text is sent to peers, and shown in JSON and in
// metrics.
type Cause string

// The causes that lie in the link from one node to another.
const (
	ForeignCA          Cause = "foreign_ca"
	ExpiredCertificate Cause = "expired_certificate"
	BadCertificate     Cause = "bad_certificate" // refused for any other reason
	LargePacketsLost   Cause = "large_packets_lost"
	Cut                Cause = "cut"
)

func (c Cause) isOfCertificate() bool {
	return c == ForeignCA || c == ExpiredCertificate || c == BadCertificate
}

// The causes that lie in one node.
const (
	SlowDisk       Cause = "slow_disk"
	Pauses         Cause = "pauses" // the whole process stands still, again and again
	UnhealthyVoter Cause = "unhealthy_voter"
	RepairStalled  Cause = "repair_stalled"
)

// The thresholds of the symptoms.
const (
	slowSync      = 300 * time.Millisecond
	LongPause     = 400 * time.Millisecond
	stalledRepair = 15 * time.Second
)

// A Symptom is one thing that is wrong at one moment. Peer is set if it concerns the link from Node to Peer.
type Symptom struct {
	Cause      Cause
	Node, Peer ring.NodeID
}

// symptoms returns what the reports show now, each with the time that was measured, if any.
func (c Cluster) symptoms(voters []Voter) map[Symptom]time.Duration {
	seen, allReached := map[Symptom]time.Duration{}, true
	running := c.running()
	for node, r := range c.Reports {
		for _, peer := range r.Unreachable {
			if allReached = false; running[peer] {
				seen[Symptom{Cut, node, peer}] = 0
			}
		}
		for _, p := range r.Paths {
			if p.Obstacle != "" && running[p.Node] {
				seen[Symptom{p.Obstacle, node, p.Node}] = 0
			}
		}
	}
	unhealthy := slices.DeleteFunc(slices.Clone(voters), func(v Voter) bool { return v.Healthy })
	for node, r := range c.Reports {
		if r.SyncTime >= slowSync {
			seen[Symptom{Cause: SlowDisk, Node: node}] = r.SyncTime
		}
		if r.Pause >= LongPause {
			seen[Symptom{Cause: Pauses, Node: node}] = r.Pause
		}
		if r.RepairIdle >= stalledRepair && allReached { // otherwise repair may lack a source
			seen[Symptom{Cause: RepairStalled, Node: node}] = r.RepairIdle
		}
		// If most voters look unhealthy, the node that looks may be the broken one.
		if r.Ready && 2*len(unhealthy) < len(voters) && slices.Contains(unhealthy, Voter{Name: c.Name(node)}) {
			seen[Symptom{Cause: UnhealthyVoter, Node: node}] = 0
		}
	}
	return seen
}

// running returns the members of which some node has a sign of life.
func (c Cluster) running() map[ring.NodeID]bool {
	heard, running := map[ring.NodeID]bool{}, map[ring.NodeID]bool{}
	for node, r := range c.Reports {
		heard[node] = true
		for _, p := range r.Paths {
			heard[p.Node] = true
		}
	}
	for _, m := range c.Members {
		running[m.ID] = heard[m.ID]
	}
	return running
}

// A symptom is looked for once in each CheckInterval. It counts once it was seen lastingChecks more often than not, and
// until it was missed as often. So a restart or a hiccup names nobody, and a fault that comes and goes stays named.
const (
	CheckInterval = 500 * time.Millisecond
	lastingChecks = 10
	silentChecks  = 6 // for so long, a node that has fallen silent keeps its symptoms
)

// A History tells the symptoms that last from those that pass.
type History map[Symptom]record

type record struct {
	score, silent int
	lasts         bool
	measured      time.Duration
}

// Check adds what the cluster shows now.
func (h History) Check(c Cluster, voters []Voter) {
	seen := c.symptoms(voters)
	for s, measured := range seen {
		score := min(h[s].score+1, lastingChecks)
		h[s] = record{score: score, lasts: h[s].lasts || score == lastingChecks, measured: measured}
	}
	for s, r := range h {
		if _, isSeen := seen[s]; isSeen {
			continue
		}
		if c.isUp(s.Node) {
			r.score--
		} else {
			r.silent++
		}
		if h[s] = r; r.score == 0 || r.silent > silentChecks {
			delete(h, s)
		}
	}
}
