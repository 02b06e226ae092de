package simulation

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// An assignmentID identifies an assignment: one attempt to put a coordinator in charge of a write. The coordinator acts
// on each assignment at most once. After a restart, it ignores all assignments that were sent before the restart.
type assignmentID struct {
	operation   register.Stamp
	assignment  int
	incarnation int
}

// An entryWrite tracks a write at its entry node, the node that the client contacted. Tracking starts when the write
// gets its ID, and ends when the client gets its answer.
type entryWrite struct {
	*world
	n          *node
	checker    *checker
	op         *clientOp
	change     register.Change
	value      register.Value
	id         register.Stamp
	delegation *register.Delegation
	tried      []ring.NodeID // the write's coordinators so far
	waiting    bool          // true while waiting for the latest coordinator's report
	local      *waiter       // the latest assignment to this node
	deadline   time.Duration
	lastErr    error // why the latest coordinator gave up
}

var (
	errNoCoordinator = errors.New("no other coordinator is left")
	errTimeout       = errors.New("the time limit has passed")
)

// startWrite accepts a write at its entry node.
func (w *world) startWrite(n *node, op *clientOp, change register.Change, content string) {
	w.newStamp(n, 0, func(id register.Stamp, err error) {
		if err != nil {
			op.endWithoutEffect(w, "no stamp")
			return
		}
		e := &entryWrite{world: w, n: n, checker: op.checker, op: op, change: change, id: id, deadline: w.now + operationTimeout + w.randDuration(time.Second)}
		w.writes[id] = op
		w.logf("%v arrives at entry node %v and gets ID %v", op, n.id, id)
		if change.Kind == register.Tombstone {
			e.begin()
			return
		}
		e.value = valueOf(content)
		if w.chance(w.profile.stageRate) && content != "" {
			e.stage(content)
			return
		}
		e.value.Inline = []byte(content)
		e.begin()
	})
}

// stage stores the bytes of a value at a majority of the replicas, before the write begins.
func (e *entryWrite) stage(content string) {
	e.counts.Staged++
	e.value.Stage = e.id
	acks, quorum := map[ring.NodeID]bool{}, len(e.checker.members)/2+1
	begun := false
	reply := e.replyTo(e.n)
	for _, id := range e.checker.members {
		to := e.node(id)
		e.send(e.n, to, func() {
			_, err := to.store.Stage(e.id, strings.NewReader(content))
			if err != nil {
				return
			}
			reply(to, func() {
				acks[id] = true
				if len(acks) == quorum && !begun {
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
			e.op.endWithoutEffect(e.world, "not staged")
		}
	})
}

// begin starts the delegation, which offers the write to one coordinator after another until the deadline. If the entry
// node is a replica, it sometimes starts with an optimistic round: a single Paxos round that it coordinates itself.
// That round may conflict with other coordinators.
func (e *entryWrite) begin() {
	e.delegation = register.NewDelegation(e.id)
	e.scheduleOn(e.n, e.deadline-e.now, e.expire)
	if slices.Contains(e.checker.members, e.n.id) && e.percent(e.world.profile.optimisticPct) {
		e.counts.Optimistic++
		e.waiting = true
		e.coordinateLocally(true)
		return
	}
	e.delegate()
}

// expire ends a delegation that has reached its deadline.
func (e *entryWrite) expire() {
	if e.delegation.Decided() {
		return
	}
	if e.local != nil {
		e.local.expire() // this reports the outcome to the delegation, unless a fold has the write
	}
	if e.delegation.Decided() {
		return
	}
	if e.waiting {
		e.delegation.MarkOverdue()
		e.waiting = false
	}
	e.delegation.GiveUp(errTimeout)
	e.finish()
}

// delegate gives the write to the next coordinator.
func (e *entryWrite) delegate() {
	if e.delegation.Decided() {
		return
	}
	if len(e.tried) >= e.world.profile.maxAssignments {
		cause := e.lastErr
		if cause == nil {
			cause = errNoCoordinator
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
		e.coordinateLocally(false)
		return
	}
	e.assignTo(to)
}

// chooseCoordinator picks the next coordinator: usually the first replica that seems to be up and was not tried yet.
func (e *entryWrite) chooseCoordinator() *node {
	if e.percent(e.world.profile.randomCoordinatorPct) {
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

func (e *entryWrite) coordinateLocally(optimistic bool) {
	number, assignment := e.delegation.BeginAssignment(register.Stamp{})
	assignment.Optimistic = optimistic
	e.logf("%v coordinates %v itself, assignment %d", e.n.id, e.id, number)
	e.local = e.coordinate(e.n, e.checker, register.Order{Assignment: assignment, Change: e.change, Value: e.value}, func(r register.Report) {
		e.handleReport(number, r)
	})
}

func (e *entryWrite) assignTo(to *node) {
	timeout := e.randBetween(e.world.profile.assignmentTimeout/2, e.world.profile.assignmentTimeout)
	if e.world.profile.maxAssignments == 1 {
		timeout = operationTimeout // there is no other coordinator to try
	}
	now := e.n.clock.Time(e.wallClock(e.n))
	number, assignment := e.delegation.BeginAssignment(register.LastBallot(now.Add(timeout)))
	order := register.Order{Assignment: assignment, Change: e.change, Value: e.value, Clock: now}
	id := assignmentID{e.id, number, to.incarnation}
	e.logf("%v hands %v to %v, assignment %d, highest allowed ballot %v, accept already sent: %v", e.n.id, e.id, to.id, number, assignment.MaxBallot.Time, assignment.SentBefore)
	reply := e.replyTo(e.n)
	report := func(r register.Report) { reply(to, func() { e.handleReport(number, r) }) }
	e.send(e.n, to, func() { e.beginAssignment(to, e.checker, id, order, report) }, func() {
		e.handleReport(number, register.Report{Err: errUnreachable})
	})
	e.scheduleOn(e.n, timeout, func() {
		if e.delegation.Assignments() == number && e.waiting && !e.delegation.Decided() {
			e.waiting = false
			e.counts.Overdue++
			e.delegation.MarkOverdue()
			e.delegate()
		}
	})
}

// handleReport handles a coordinator's report.
func (e *entryWrite) handleReport(number int, r register.Report) {
	if e.delegation.Decided() {
		return
	}
	e.logf("%v gets the report on %v, assignment %d: changed %v, accept sent %v, undeterminable %v, version %v, %v", e.n.id, e.id, number, r.Changed, r.Sent, r.Undeterminable, r.Outcome.Version, r.Err)
	e.delegation.HandleReport(number, r)
	if e.delegation.Decided() {
		e.finish()
		return
	}
	if number == e.delegation.Assignments() && e.waiting {
		e.waiting = false
		e.lastErr = r.Err
		e.scheduleOn(e.n, e.randDuration(5*time.Millisecond), e.delegate)
	}
}

// finish tells the client the outcome.
func (e *entryWrite) finish() {
	e.finishWrite(e, e.delegation.Report())
}

// beginAssignment starts a write that another node has assigned to n. It ignores a duplicate of the same assignment.
func (w *world) beginAssignment(n *node, c *checker, id assignmentID, order register.Order, report func(register.Report)) {
	if id.incarnation != n.incarnation || n.begunAssignments[id] {
		w.counts.addFault(assignmentRepeated)
		return
	}
	n.begunAssignments[id] = true
	if err := n.clock.Merge(order.Clock, w.wallClock(n)); err != nil {
		w.counts.addFault(skewRefused)
		report(register.Report{Err: err})
		return
	}
	w.coordinate(n, c, order, report)
}
