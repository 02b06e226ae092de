package simulation

import (
	"fmt"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// This file checks that the cluster converges after the faults. Scrubs (checks of all key files) and repairs continue
// until all copies are equal and undamaged, and no leaf is suspect. A leaf is a group of keys. The partition's digest
// holds one hash per leaf. A leaf is suspect if its hash does not match its key files.

const (
	convergeTimeout  = 5 * time.Minute
	convergeInterval = 500 * time.Millisecond
)

// converge runs scrubs and repairs until nothing is left to do.
func (w *world) converge() {
	if w.profile.tamperRate == 0 && w.profile.moveInterval == 0 || w.violation != "" {
		return
	}
	for _, n := range w.nodes {
		n.scrubbed = false
	}
	finished := false
	deadline := w.now + convergeTimeout
	var poll func()
	poll = func() {
		problem := w.convergenceProblem()
		switch {
		case problem == "":
			finished = true
		case w.now > deadline:
			w.fail("the cluster did not converge within %v after the faults stopped: %s", convergeTimeout, problem)
		default:
			w.convergeStep()
			w.after(convergeInterval, poll)
		}
	}
	poll()
	w.runUntil(func() bool { return finished })
}

func (w *world) convergeStep() {
	w.mendAll()
	for _, n := range w.nodes {
		if n.up && n.store.Failed() == nil {
			w.scheduleOn(n, 0, func() {
				if !n.scrubbed && !n.scrubbing {
					w.scrub(n)
				}
				w.repairLeaves(n)
			})
		}
	}
	for _, c := range w.checkers {
		if ids := w.availableReplicas(c.part); len(ids) > 0 {
			n := w.node(pick(w.rng, ids...))
			w.scheduleOn(n, 0, func() { w.repairCopy(n, c, n.id) })
		}
	}
}

// availableReplicas returns the replicas of a partition that can still serve requests. It leaves out nodes that lost
// their disk, and nodes whose clock is too far ahead.
func (w *world) availableReplicas(part int) []ring.NodeID {
	return slices.DeleteFunc(slices.Clone(w.newestTable().Sets[part].Current), func(id ring.NodeID) bool { return w.node(id).excluded || w.node(id).skewed })
}

// convergenceProblem returns a reason why the cluster has not converged yet, or "" if it has.
func (w *world) convergenceProblem() string {
	for part := range partCount {
		ids := w.availableReplicas(part)
		for _, id := range ids {
			n := w.node(id)
			st := n.store.Status()
			switch {
			case !n.up:
				return fmt.Sprintf("%v is down", n.id)
			case !n.scrubbed || n.scrubbing || len(n.unscrubbed) > 0:
				return fmt.Sprintf("%v has not scrubbed everything", n.id)
			case st.Suspects > 0:
				return fmt.Sprintf("%v still has the suspect leaves %v", n.id, n.store.AllSuspects())
			case st.Damaged > 0:
				return fmt.Sprintf("%v has %d damaged copies", n.id, st.Damaged)
			case !slices.Equal(n.store.Digest(part), w.node(ids[0]).store.Digest(part)):
				return fmt.Sprintf("the digests of partition %d differ at %v and %v", part, n.id, ids[0])
			}
		}
	}
	return ""
}
