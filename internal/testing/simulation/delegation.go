package simulation

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/ring"
)

// A handOver identifies one attempt to forward a write to a coordinator. The coordinator starts each hand-over at most
// once, and ignores hand-overs that were sent before its last restart.
type handOver struct {
	operation  register.Stamp
	assignment int
	life       int
}

// An entry tracks a write at its entry node, the node that the client contacted. It exists from when the write gets its
// ID until the client gets its answer.
type entry struct {
	*world
	n          *node
	checker    *checker
	a          *clientOp
	change     register.Change
	value      register.Value
	id         register.Stamp
	delegation *register.Delegation
	tried      []ring.NodeID // the write's coordinators so far
	waiting    bool          // true while waiting for the latest coordinator's report
	own        *proposer     // set while this node is the coordinator
	deadline   time.Duration
	last       error // why the latest coordinator gave up
}

var (
	errAssignments = errors.New("no other coordinator is left")
	errTime        = errors.New("the time limit has passed")
)

// startWrite accepts a write at its entry node.
func (w *world) startWrite(n *node, a *clientOp, change register.Change, content string) {
	w.stamp(n, 0, func(id register.Stamp, err error) {
		if err != nil {
			a.endWithoutEffect(w, "no stamp")
			return
		}
		e := &entry{world: w, n: n, checker: a.checker, a: a, change: change, id: id, deadline: w.now + patience + w.upTo(time.Second)}
		w.writes[id] = a
		w.logf("%v arrives at entry node %v and gets ID %v", a, n.id, id)
		if change.Kind == register.Tombstone {
			e.begin()
			return
		}
		e.value = valueOf(content)
		if w.chance(w.profile.staged) && content != "" {
			e.stage(content)
			return
		}
		e.value.Inline = []byte(content)
		e.begin()
	})
}

// stage stores the bytes of a value at a majority of the replicas, before the write begins.
func (e *entry) stage(content string) {
	e.counts.Staged++
	e.value.Stage = e.id
	acks, need := map[ring.NodeID]bool{}, len(e.checker.members)/2+1
	begun := false
	back := e.replyTo(e.n)
	for _, id := range e.checker.members {
		to := e.node(id)
		e.send(e.n, to, func() {
			_, err := to.store.Stage(e.id, strings.NewReader(content))
			if err != nil {
				return
			}
			back(to, func() {
				acks[id] = true
				if len(acks) == need && !begun {
					begun = true
					e.begin()
				}
			})
		}, nil)
	}
	e.scheduleOn(e.n, 2*time.Second, func() {
		if !begun {
			begun = true
			e.noteNoEffect(e.checker, e.id, "its bytes could not be staged")
			e.a.endWithoutEffect(e.world, "not staged")
		}
	})
}

// begin starts the delegation, which offers the write to one coordinator after another until the deadline. If the entry
// node is a replica, it sometimes starts with an optimistic round. That is, it coordinates the write itself, even if
// other nodes are writing the key.
func (e *entry) begin() {
	e.delegation = register.NewDelegation(e.id)
	e.scheduleOn(e.n, e.deadline-e.now, e.timeUp)
	if slices.Contains(e.checker.members, e.n.id) && e.percent(30) {
		e.counts.Optimistic++
		e.waiting = true
		e.coordinateHere(true)
		return
	}
	e.delegate()
}

// timeUp ends a delegation that has reached its deadline.
func (e *entry) timeUp() {
	if e.delegation.Decided() {
		return
	}
	if e.own != nil {
		e.own.expire() // this reports the outcome to the delegation
	} else if e.waiting {
		e.delegation.MarkOverdue()
		e.waiting = false
	}
	e.delegation.GiveUp(errTime)
	e.finish()
}

// delegate gives the write to the next coordinator.
func (e *entry) delegate() {
	if e.delegation.Decided() {
		return
	}
	if len(e.tried) >= e.world.profile.assignments {
		cause := e.last
		if cause == nil {
			cause = errAssignments
		}
		e.delegation.GiveUp(cause)
		e.finish()
		return
	}
	// The ballots of the next coordinator must lie above those of all earlier coordinators.
	if err := e.n.clock.Merge(e.delegation.MinClock(), e.wallClock(e.n)); err != nil {
		e.delegation.GiveUp(err)
		e.finish()
		return
	}
	to := e.chooseCoordinator()
	e.tried = append(e.tried, to.id)
	e.counts.Assignments++
	if e.delegation.Assignments() > 0 {
		e.counts.Takeovers++
	}
	e.waiting = true
	if to == e.n {
		e.coordinateHere(false)
		return
	}
	e.handOverTo(to)
}

// chooseCoordinator picks the next coordinator: usually the first replica that seems to be up and was not tried yet.
func (e *entry) chooseCoordinator() *node {
	if e.percent(e.world.profile.otherCoordinator) {
		return pick(e.rng, e.nodes...)
	}
	for _, id := range e.checker.members {
		seemsUp := e.node(id).up != (!e.healed && e.percent(5))
		if !slices.Contains(e.tried, id) && seemsUp {
			return e.node(id)
		}
	}
	return e.n
}

func (e *entry) coordinateHere(optimistic bool) {
	assignment, named := e.delegation.BeginAssignment(register.Stamp{})
	named.Optimistic = optimistic
	e.logf("%v coordinates %v itself, assignment %d", e.n.id, e.id, assignment)
	e.takeTurn(e.n, e.checker, func(leave func()) {
		if e.delegation.Decided() {
			leave()
			return
		}
		e.own = e.coordinate(e.n, e.checker, register.Order{Entry: named, Change: e.change, Value: e.value}, func(r register.Report) {
			leave()
			e.own = nil
			e.reported(assignment, r)
		})
	}, func() { e.reported(assignment, register.Report{Err: register.ErrOverload}) })
}

func (e *entry) handOverTo(to *node) {
	wait := e.between(e.world.profile.wait/2, e.world.profile.wait)
	if e.world.profile.assignments == 1 {
		wait = patience // there is no other coordinator to try
	}
	now := e.n.clock.Time(e.wallClock(e.n))
	assignment, named := e.delegation.BeginAssignment(register.LastBallot(now.Add(wait)))
	order := register.Order{Entry: named, Change: e.change, Value: e.value, Clock: now}
	name := handOver{e.id, assignment, to.life}
	e.logf("%v hands %v to %v, assignment %d, last ballot %v, sent before: %v", e.n.id, e.id, to.id, assignment, named.Last.Time, named.SentBefore)
	back := e.replyTo(e.n)
	report := func(r register.Report) { back(to, func() { e.reported(assignment, r) }) }
	e.send(e.n, to, func() { e.beginHandedOver(to, e.checker, name, order, report) }, func() {
		e.reported(assignment, register.Report{Err: errUnreachable})
	})
	e.scheduleOn(e.n, wait, func() {
		if e.delegation.Assignments() == assignment && e.waiting && !e.delegation.Decided() {
			e.waiting = false
			e.counts.Overdue++
			e.delegation.MarkOverdue()
			e.delegate()
		}
	})
}

// reported handles a coordinator's report.
func (e *entry) reported(assignment int, r register.Report) {
	if e.delegation.Decided() {
		return
	}
	e.logf("%v gets the report on %v, assignment %d: changed %v, sent %v, lost %v, version %v, %v", e.n.id, e.id, assignment, r.Changed, r.Sent, r.Lost, r.Outcome.Version, r.Err)
	e.delegation.HandleReport(assignment, r)
	if e.delegation.Decided() {
		e.finish()
		return
	}
	if assignment == e.delegation.Assignments() && e.waiting {
		e.waiting = false
		e.last = r.Err
		e.scheduleOn(e.n, e.upTo(5*time.Millisecond), e.delegate)
	}
}

// finish tells the client the outcome.
func (e *entry) finish() {
	e.finishWrite(e, e.delegation.Report())
}

// beginHandedOver starts a write that another node handed over, at most once.
func (w *world) beginHandedOver(n *node, c *checker, name handOver, order register.Order, report func(register.Report)) {
	if name.life != n.life || n.begunHandOvers[name] {
		w.counts.fault(handOverRepeated)
		return
	}
	n.begunHandOvers[name] = true
	if err := n.clock.Merge(order.Clock, w.wallClock(n)); err != nil {
		w.counts.fault(skewRefused)
		report(register.Report{Err: err})
		return
	}
	w.takeTurn(n, c, func(leave func()) {
		w.coordinate(n, c, order, func(r register.Report) {
			leave()
			report(r)
		})
	}, func() { report(register.Report{Err: register.ErrOverload}) })
}

// coordinate runs a write at node n. The caller must hold the key's turn (the coordinator's lock on that key).
func (w *world) coordinate(n *node, c *checker, order register.Order, report func(register.Report)) *proposer {
	op := register.NewWrite(order.Change, order.Value, order.Entry)
	op.UseLineage(n.lineage)
	var p *proposer
	p = w.runOperation(n, c, op, func() {
		if p != nil && p.failed != nil {
			report(register.Report{Err: p.failed, Sent: op.Sent()})
			return
		}
		if chosen, err := op.State(); err == nil {
			n.lineage.Note(&chosen)
		}
		report(op.Report())
	})
	return p
}
