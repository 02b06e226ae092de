package coordinator

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/ring"
	"github.com/estorajed/estorajed/internal/stack"
)

// Write applies the change to k. It returns when the change is durable at a majority of the key's replicas, when the
// change is refused, or when the coordinator gives up. The value is read from body; size is its length in bytes, or -1
// if unknown. For a tombstone, body is nil.
//
// If ctx ends before an accept was sent, nothing has happened, and Write returns the error of ctx. Once an accept was
// sent, or the write was delegated to another node, Write waits for the outcome.
//
// Errors: those of register.Operation.Outcome; register.ErrFull, ErrFailed, ErrOverload and ErrStopped, each only if
// nothing was written and nothing will be; the error of body (wrapped).
func (c *Coordinator) Write(ctx context.Context, k key.Key, change register.Change, body io.Reader, size int64) (register.Outcome, error) {
	if err := c.admit(ctx); err != nil {
		return register.Outcome{}, err
	}
	defer c.running.Add(-1)
	_, set := c.place(k)
	value, err := c.stage(ctx, k, set, body, size)
	if err != nil {
		return register.Outcome{}, err
	}
	began := time.Now()
	var report register.Report
	if c.isSoleReplica(set) {
		order := register.Order{Change: change, Value: value}
		report = c.coordinate(ctx, k, order, c.patience, began.Add(c.patience))
	} else {
		report = c.delegate(ctx, k, set, change, value)
	}
	c.writes.note(began)
	unknown, outcomeUnknown := errors.AsType[*register.UnknownError](report.Err)
	if outcomeUnknown && c.events.Unknown != nil {
		c.events.Unknown(ctx, unknown)
	}
	used := report.Err == nil || outcomeUnknown || report.Sent && !errors.Is(report.Err, register.ErrPrecondition)
	c.unstage(set, value, used)
	return report.Outcome, report.Err
}

// Reasons to stop waiting for another node.
var (
	ErrLate = errors.New("no answer in time")
	ErrLost = errors.New("the connection to the coordinator was lost")
)

// A delegation is the state of a write at its entry node, the node that received it from the client. The entry node
// hands the write to one coordinator after another until one decides it. Each coordinator's attempt is called an
// assignment. The embedded register.Delegation makes the decisions; this type does the I/O and runs the timers.
type delegation struct {
	*Coordinator
	*register.Delegation
	k      key.Key
	set    ring.Set
	change register.Change
	value  register.Value
	until  time.Time      // no new assignment starts after this deadline
	now    register.Stamp // start of the current assignment; that assignment's coordinator uses no lower ballot

	assignees     []ring.NodeID // nodes that had an assignment, in order; excludes the attempt made by tryOptimisticRound
	quorumsMissed int           // number of assignments that failed for lack of a quorum
	latest        error         // why the latest assignment ended without a result
	cause         error         // the most informative reason so far why the write was not applied
	unknown       error         // why the outcome is unknown

	// The fields below are set once another node works on the write.
	reports           chan assignmentResult // at most one for each assignment
	carrying          context.Context       // context for the coordinators; ends with the delegation
	cancelAssignments context.CancelFunc
}

// assignmentResult is the result of one assignment: the coordinator's report, or why none came.
type assignmentResult struct {
	assignment int
	node       ring.NodeID
	report     register.Report
	err        error
}

// delegate hands the write to one coordinator after another until it is decided.
func (c *Coordinator) delegate(ctx context.Context, k key.Key, set ring.Set, change register.Change, value register.Value) register.Report {
	id, err := c.clock.Stamp(ctx, 0)
	if err != nil {
		return register.Report{Err: err}
	}
	p := &delegation{
		Coordinator: c, Delegation: register.NewDelegation(id), k: k, set: set, change: change, value: value,
		until: time.Now().Add(c.patience), now: id,
	}
	defer p.close()
	p.tryOptimisticRound(ctx)
	if p.Sent() {
		ctx = context.WithoutCancel(ctx) // an accept was sent, so the write can no longer be cancelled
	}
	for !p.Decided() {
		to, ok := p.next(ctx)
		if !ok {
			p.giveUp(ctx)
			break
		}
		if err := p.advanceClock(ctx); err != nil {
			p.GiveUp(err)
			break
		}
		p.reportAssignment(ctx, to)
		p.assignees = append(p.assignees, to)
		if to == c.node {
			p.coordinateLocally(ctx)
		} else {
			p.coordinateRemotely(ctx, to)
		}
	}
	return p.Report()
}

// tryOptimisticRound runs one optimistic round locally, if this node holds a copy and nobody else seems to be writing
// the key. If the round fails, the first live replica takes over. To find out whether the round was applied, that
// replica must remember the key's recent states (see Lineage). So tryOptimisticRound does nothing if that replica runs
// a release without Lineage.
func (p *delegation) tryOptimisticRound(ctx context.Context) {
	first, ok := p.next(ctx)
	if !ok || first == p.node || !p.set.Holds(p.node) || !p.ready(p.node) {
		return
	}
	if peer := p.peer(first); peer == nil || !peer.KeepsLineage() {
		return
	}
	if p.local.Fresh(p.k, contention) || !p.turns.try(p.k) {
		return
	}
	defer p.turns.leave(p.k)
	assignment, entry := p.BeginAssignment(register.Stamp{})
	entry.Optimistic = true
	report := p.propose(ctx, p.k, register.Order{Entry: entry, Change: p.change, Value: p.value}, p.until)
	p.Answer(assignment, report)
	if report.Sent {
		p.unknown = report.Err
	}
}

// next chooses the coordinator for the next assignment. The first assignment goes to the first live replica in
// preference order. After that, this node is preferred if it holds a copy, because a local report cannot be lost. Then
// come the other live replicas. If this node has no copy, it comes last.
func (p *delegation) next(ctx context.Context) (ring.NodeID, bool) {
	if len(p.assignees) >= coordinatorsMax || p.quorumsMissed > 1 || ctx.Err() != nil || !time.Now().Before(p.until) {
		return 0, false
	}
	if len(p.assignees) > 0 && p.set.Holds(p.node) && p.ready(p.node) && p.untried(p.node) {
		return p.node, true
	}
	for node := range p.set.Members() {
		if p.untried(node) && p.ready(node) {
			return node, true
		}
	}
	return p.node, p.untried(p.node)
}

// untried reports whether the node has not had an assignment yet.
func (p *delegation) untried(node ring.NodeID) bool { return !slices.Contains(p.assignees, node) }

// advanceClock moves the clock past all ballots that earlier coordinators may still use.
func (p *delegation) advanceClock(ctx context.Context) (err error) {
	if p.Assignments() > 0 {
		p.now, err = p.clock.Stamp(ctx, p.Passed())
	}
	return err
}

// reportAssignment emits the Forwarded or TakenOver event for a new assignment.
func (p *delegation) reportAssignment(ctx context.Context, to ring.NodeID) {
	if n := len(p.assignees); n > 0 {
		if p.events.TakenOver != nil {
			p.events.TakenOver(ctx, p.assignees[n-1], to, p.latest)
		}
		return
	}
	if to != p.node && p.events.Forwarded != nil {
		reason := ReasonPreferred
		if !p.set.Holds(p.node) {
			reason = ReasonNoCopy
		}
		p.events.Forwarded(ctx, to, reason)
	}
}

// coordinateLocally coordinates the write at this node. If an earlier coordinator is still at work, a report of success
// from that coordinator also decides the write.
func (p *delegation) coordinateLocally(ctx context.Context) {
	assignment, entry := p.BeginAssignment(register.Stamp{})
	order := register.Order{Entry: entry, Change: p.change, Value: p.value}
	if p.reports == nil {
		p.handle(assignmentResult{assignment, p.node, p.coordinate(ctx, p.k, order, time.Until(p.until), p.until), nil})
		return
	}
	p.stragglers.Go(func() {
		stack.Grow()
		p.reports <- assignmentResult{assignment, p.node, p.coordinate(p.carrying, p.k, order, time.Until(p.until), p.until), nil}
	})
	p.await(assignment, 0)
}

// coordinateRemotely delegates the write to another node and waits a while for the report. If ctx ends meanwhile, the
// write is not cancelled: nobody could tell whether the cancellation came in time.
func (p *delegation) coordinateRemotely(ctx context.Context, to ring.NodeID) {
	patience := max(min(assignmentTimeout, time.Until(p.until)), time.Millisecond) // 0 would mean no limit
	assignment, entry := p.BeginAssignment(register.LastBallot(p.now.Time.Add(patience)))
	order := register.Order{Entry: entry, Change: p.change, Value: p.value, Clock: p.now.Time}
	peer := p.peer(to)
	if peer == nil {
		p.handle(assignmentResult{assignment, to, register.Report{Err: register.ErrUnreachable}, nil})
		return
	}
	if p.reports == nil {
		p.reports = make(chan assignmentResult, coordinatorsMax)
		p.carrying, p.cancelAssignments = context.WithTimeout(context.WithoutCancel(ctx), p.patience)
	}
	p.stragglers.Go(func() {
		stack.Grow()
		report, err := peer.Execute(p.carrying, p.k, order)
		p.reports <- assignmentResult{assignment, to, report, err}
	})
	p.await(assignment, patience)
}

// await handles reports until the write is decided or the given assignment is over. An assignment is over when its
// report arrives or the timeout expires. A timeout of 0 means no limit.
func (p *delegation) await(assignment int, timeout time.Duration) {
	var late <-chan time.Time
	if timeout > 0 {
		timer := time.NewTimer(timeout)
		defer timer.Stop()
		late = timer.C
	}
	for !p.Decided() {
		select {
		case h := <-p.reports:
			p.handle(h)
			if h.assignment == assignment {
				return
			}
		case <-late:
			p.overdue(fmt.Errorf("%w: %s has not responded for %v", ErrLate, p.name(p.assignees[len(p.assignees)-1]), timeout.Round(time.Millisecond)))
			return
		}
	}
}

// handle processes the result of an assignment.
func (p *delegation) handle(h assignmentResult) {
	current := h.assignment == p.Assignments()
	if h.err != nil {
		if current {
			p.overdue(fmt.Errorf("%w: %s: %w", ErrLost, p.name(h.node), h.err))
		}
		return
	}
	_ = p.clock.Merge(h.report.Clock) // a time that is too far ahead is ignored
	if errors.Is(h.report.Err, context.Canceled) && h.node != p.node {
		h.report.Err = register.ErrStopped // this node did not cancel, so the coordinator must be shutting down
	}
	p.Answer(h.assignment, h.report)
	if p.Decided() || !current {
		return
	}
	p.latest = h.report.Err
	if _, unknown := errors.AsType[*register.UnknownError](p.latest); unknown || h.report.Sent {
		p.unknown = p.latest
		return
	}
	quorum, is := errors.AsType[*register.QuorumError](p.latest)
	lacking := is && quorum.Answered < quorum.Replicas // the assignment failed for lack of replicas, not for lack of time
	if lacking {
		p.quorumsMissed++
	}
	if lacking || p.quorumsMissed == 0 {
		p.cause = p.latest
	}
	if errors.Is(p.latest, register.ErrOverload) && !p.Sent() {
		p.GiveUp(p.latest) // another coordinator would only add load
	}
}

func (p *delegation) overdue(cause error) {
	p.Overdue()
	p.unknown, p.latest = cause, cause
}

// giveUp ends the delegation and reports the most informative cause.
func (p *delegation) giveUp(ctx context.Context) {
	for len(p.reports) > 0 {
		p.handle(<-p.reports)
	}
	cause := p.cause
	switch {
	case p.Sent() && p.unknown != nil:
		cause = p.unknown
	case ctx.Err() != nil:
		cause = ctx.Err()
	case cause == nil, p.quorumsMissed == 0 && errors.Is(cause, register.ErrUnreachable):
		cause = p.newQuorumError(p.k, p.set, register.ErrUnreachable, nil)
	}
	p.GiveUp(cause)
}

// close cancels the coordinators that are still at work. Those that have sent an accept continue until the write is
// decided.
func (p *delegation) close() {
	if p.cancelAssignments != nil {
		p.cancelAssignments()
	}
}
