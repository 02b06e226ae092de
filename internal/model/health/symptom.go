package health

import (
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// The thresholds of the symptoms.
const (
	slowSync      = 300 * time.Millisecond
	LongPause     = 400 * time.Millisecond
	LongDelay     = 25 * time.Millisecond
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
				seen[c.ofLink(Cut, node, peer)] = 0
			}
		}
		for _, p := range r.Paths {
			if p.Starved.Starves() && !c.isUp(p.Node) { // otherwise its report says more
				seen[Symptom{Cause: p.Starved, Node: p.Node}] = 0
			}
			if p.Obstacle != "" && running[p.Node] {
				seen[c.ofLink(p.Obstacle, node, p.Node)] = 0
			}
		}
	}
	unhealthy := slices.DeleteFunc(slices.Clone(voters), func(v Voter) bool { return v.Healthy })
	for node, r := range c.Reports {
		if r.SyncTime >= slowSync {
			seen[Symptom{Cause: SlowDisk, Node: node}] = r.SyncTime
		}
		if cause := r.Starved(); cause != "" {
			seen[Symptom{Cause: cause, Node: node}] = 0
		}
		if r.Pause >= LongPause { // unlike a shortage of processor time, it always counts
			seen[Symptom{Cause: Pauses, Node: node}] = 0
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

// ofLink returns the symptom of a link. If either end loses large messages, a failure to connect proves no cut.
func (c Cluster) ofLink(cause Cause, from, to ring.NodeID) Symptom {
	for node, r := range c.Reports {
		isEnd := node == from || node == to
		if cause == Cut && (isEnd && len(r.Lossy) > 0 || slices.Contains(r.Lossy, from) || slices.Contains(r.Lossy, to)) {
			cause = SlowLink
		}
	}
	return Symptom{cause, from, to}
}

// Starved returns why the node is late in all that it does, or "".
func (r Report) Starved() Cause {
	switch {
	case r.NoDescriptors:
		return NoDescriptors
	case r.Delay >= LongDelay:
		return CPUShortage
	case r.Pause >= LongPause:
		return Pauses
	}
	return ""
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
