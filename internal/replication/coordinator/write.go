package coordinator

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/base/stack"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/model/timing"
)

const (
	contentionWindow  = 50 * time.Millisecond // a key counts as contended for this long after a write
	assignmentTimeout = 2 * time.Second       // timeout for a remote coordinator's report; then another node takes over
	coordinatorsMax   = 4                     // maximum number of coordinators that may try one write
)

// Write applies the change to k. It returns when the change is durable at a majority of the key's replicas, when the
// change is refused, or when the coordinator gives up. The value is read from body; size is its length in bytes, or -1
// if unknown. For a tombstone, body is nil.
//
// If ctx ends before an accept was sent, nothing has happened, and Write returns the error of ctx. Once an accept was
// sent, or the write was delegated to another node or folded with other writes, Write waits for the outcome.
//
// Errors: those of register.Operation.Outcome, or a wrapped error from reading body. Write may also return
// register.ErrFull, ErrFailed, ErrOverload or ErrStopped. These four mean that nothing was written and nothing will be.
func (c *Coordinator) Write(ctx context.Context, k key.Key, change register.Change, body io.Reader, size int64) (register.Outcome, error) {
	if err := c.admit(ctx); err != nil {
		return register.Outcome{}, err
	}
	defer c.running.Add(-1)
	_, set := c.locate(k)
	value, abort, err := c.stage(ctx, k, set, body, size)
	if err != nil {
		return register.Outcome{}, err
	}
	if change.Lifetime.TTL != 0 { // only now, so that a slow upload does not use up the TTL
		now, err := c.startTTL(ctx)
		if err != nil {
			c.unstage(set, value, abort, false)
			return register.Outcome{}, err
		}
		change.Metadata = change.Lifetime.Begin(change.Metadata, now)
	}
	began := time.Now()
	var report register.Report
	if c.isSoleReplica(set) {
		order := register.Order{Change: change, Value: value}
		report = c.coordinate(ctx, k, order, c.timeout, began.Add(c.timeout))
	} else {
		report = c.delegate(ctx, k, set, change, value)
	}
	c.latencies.observeSince(began)
	unknownErr, outcomeUnknown := errors.AsType[*register.UnknownError](report.Err)
	if outcomeUnknown && c.events.Unknown != nil {
		c.events.Unknown(ctx, unknownErr)
	}
	maybeUsed := report.Err == nil || outcomeUnknown || report.Sent && !errors.Is(report.Err, register.ErrPrecondition)
	c.unstage(set, value, abort, maybeUsed)
	return report.Outcome, report.Err
}

// timeoutFor returns the time limit of a write. A staged value waits for up to five syncs in a row, not two.
func (c *Coordinator) timeoutFor(value register.Value) time.Duration {
	if value.Stage.IsZero() {
		return c.timeout
	}
	return c.timeout + register.WriteTimeMax - DefaultTimeout
}

// Reasons to stop waiting for another node.
var (
	ErrLate = errors.New("no answer in time")
	ErrLost = errors.New("the connection to the coordinator was lost")
)

// A delegation is the state of a write at its entry node, the node that received it from the client. The entry node
// hands the write to one coordinator after another until one decides it. Each coordinator's attempt is called an
// assignment. The delegation picks the coordinators, does the I/O and runs the timers. It passes the coordinators'
// reports to a register.Delegation, which decides which report is final.
type delegation struct {
	*Coordinator
	state      *register.Delegation
	k          key.Key
	set        ring.Set
	change     register.Change
	value      register.Value
	deadline   time.Time      // no new assignment starts after this deadline
	assignedAt register.Stamp // when the current assignment began; a lower bound for its ballots

	assignees []ring.NodeID // nodes that had an assignment, in order; excludes the attempt made by tryOptimisticRound
	failures  failures

	// The fields below are set once another node works on the write.
	reports           chan assignmentResult // at most one for each assignment
	assignmentCtx     context.Context       // context for the coordinators; ends with the delegation
	cancelAssignments context.CancelFunc
}

// assignmentResult is the result of one assignment: the coordinator's report, or why none came.
type assignmentResult struct {
	number int
	node   ring.NodeID
	report register.Report
	err    error
}

// delegate hands the write to one coordinator after another until it is decided.
func (c *Coordinator) delegate(ctx context.Context, k key.Key, set ring.Set, change register.Change, value register.Value) register.Report {
	id, err := c.clock.Stamp(ctx, 0)
	if err != nil {
		return register.Report{Err: err}
	}
	d := &delegation{
		Coordinator: c, state: register.NewDelegation(id), k: k, set: set, change: change, value: value,
		deadline: time.Now().Add(c.timeoutFor(value)), assignedAt: id,
	}
	defer d.close()
	d.tryOptimisticRound(ctx)
	if d.state.Sent() {
		ctx = context.WithoutCancel(ctx) // an accept was sent, so the write can no longer be cancelled
	}
	for !d.state.Decided() {
		to, ok := d.nextCoordinator(ctx)
		if !ok {
			d.giveUp(ctx)
			break
		}
		if err := d.advanceClock(ctx); err != nil {
			d.state.GiveUp(err)
			break
		}
		d.reportAssignment(ctx, to)
		d.assignees = append(d.assignees, to)
		if to == c.node {
			d.coordinateLocally(ctx)
		} else {
			d.coordinateRemotely(ctx, to)
		}
	}
	return d.state.Report()
}

// tryOptimisticRound tries to decide the write in a single round at this node. Success saves forwarding the write to
// its usual coordinator, the key's preferred replica. The round runs only if nobody else seems to be writing the key.
//
// If the round fails, the usual coordinator takes over and must find out whether the round applied the write. For that
// it needs the key's recent states (see Lineage), which an older release does not keep. So the round is skipped if
// the usual coordinator runs such a release.
func (d *delegation) tryOptimisticRound(ctx context.Context) {
	first, ok := d.nextCoordinator(ctx)
	if !ok || first == d.node || !d.canCoordinate(d.node) {
		return
	}
	if peer := d.peer(first); peer == nil || !peer.KeepsLineage() {
		return
	}
	if !d.seemsIdle(ctx, first) || !d.turns.tryAcquire(d.k) {
		return
	}
	defer d.turns.release(d.k)
	number, assignment := d.state.BeginAssignment(register.Stamp{})
	assignment.Optimistic = true
	report := d.propose(ctx, d.k, register.Order{Assignment: assignment, Change: d.change, Value: d.value}, d.deadline)
	d.state.HandleReport(number, report)
	if report.Sent {
		d.failures.unknown = report.Err
	}
}

func (d *delegation) seemsIdle(ctx context.Context, preferred ring.NodeID) bool {
	if d.set.Holds(d.node) {
		return !d.local.RecentlyWritten(d.k, contentionWindow)
	}
	return d.seemsIdleNearby(ctx, d.k, d.set, preferred, d.assignedAt.Time)
}

// nextCoordinator chooses the coordinator for the next assignment. The first assignment goes to the key's preferred
// replica. Next comes this node if it holds a copy, because a local report cannot be lost. Then come the other
// live replicas. This node comes last if it has no copy.
func (d *delegation) nextCoordinator(ctx context.Context) (ring.NodeID, bool) {
	if len(d.assignees) >= coordinatorsMax || ctx.Err() != nil || !time.Now().Before(d.deadline) {
		return 0, false
	}
	if d.failures.quorumsMissed > 1 { // replicas that do not reach each other may still form a quorum for this node
		return d.node, d.untried(d.node)
	}
	if len(d.assignees) > 0 && d.set.Holds(d.node) && d.canCoordinate(d.node) && d.untried(d.node) {
		return d.node, true
	}
	for _, outliers := range [...]bool{false, true} {
		for node := range d.set.Members() {
			if d.untried(node) && d.canCoordinate(node) && (outliers || !d.isOutlier(d.set, node)) {
				return node, true
			}
		}
	}
	return d.node, d.untried(d.node)
}

// untried reports whether the node has not had an assignment yet.
func (d *delegation) untried(node ring.NodeID) bool { return !slices.Contains(d.assignees, node) }

// advanceClock moves the clock past all ballots that earlier coordinators may still use.
func (d *delegation) advanceClock(ctx context.Context) (err error) {
	if d.state.Assignments() > 0 {
		d.assignedAt, err = d.clock.Stamp(ctx, d.state.MinClock())
	}
	return err
}

// reportAssignment emits the Forwarded or TakenOver event for a new assignment.
func (d *delegation) reportAssignment(ctx context.Context, to ring.NodeID) {
	if n := len(d.assignees); n > 0 {
		if d.events.TakenOver != nil {
			d.events.TakenOver(ctx, d.assignees[n-1], to, d.failures.latest)
		}
		return
	}
	if to != d.node && d.events.Forwarded != nil {
		reason := ReasonPreferred
		if !d.set.Holds(d.node) {
			reason = ReasonNoCopy
		}
		d.events.Forwarded(ctx, to, reason)
	}
}

// coordinateLocally coordinates the write at this node. If an earlier coordinator is still at work, a report of success
// from that coordinator also decides the write.
func (d *delegation) coordinateLocally(ctx context.Context) {
	number, assignment := d.state.BeginAssignment(register.Stamp{})
	order := register.Order{Assignment: assignment, Change: d.change, Value: d.value}
	if d.reports == nil {
		d.handle(assignmentResult{number, d.node, d.coordinate(ctx, d.k, order, time.Until(d.deadline), d.deadline), nil})
		return
	}
	d.stragglers.Go(func() {
		stack.Grow()
		d.reports <- assignmentResult{number, d.node, d.coordinate(d.assignmentCtx, d.k, order, time.Until(d.deadline), d.deadline), nil}
	})
	d.await(number, 0)
}

// coordinateRemotely delegates the write to another node and waits a while for the report. The write continues even if
// ctx ends meanwhile, because cancelling it would leave its outcome unknown.
func (d *delegation) coordinateRemotely(ctx context.Context, to ring.NodeID) {
	syncs := time.Duration(2) // the accept may wait for one sync of the journal, and needs another
	if !d.value.Stage.IsZero() {
		syncs = 5 // the same for the value's folder, and one for its file
	}
	timeout := max(min(assignmentTimeout+syncs*d.quorumSlowSync(d.set), time.Until(d.deadline)), time.Millisecond) // 0 would mean no limit
	number, assignment := d.state.BeginAssignment(register.LastBallot(d.assignedAt.Time.Add(timeout)))
	order := register.Order{Assignment: assignment, Change: d.change, Value: d.value, Clock: d.assignedAt.Time}
	peer := d.peer(to)
	if peer == nil {
		d.handle(assignmentResult{number, to, register.Report{Err: register.ErrUnreachable}, nil})
		return
	}
	if d.reports == nil {
		d.reports = make(chan assignmentResult, coordinatorsMax)
		d.assignmentCtx, d.cancelAssignments = context.WithTimeout(context.WithoutCancel(ctx), d.timeoutFor(d.value))
	}
	defer timing.Begin(ctx).End(timing.Forward, to)
	d.stragglers.Go(func() {
		stack.Grow()
		report, err := peer.Execute(d.assignmentCtx, d.k, order)
		d.reports <- assignmentResult{number, to, report, err}
	})
	d.await(number, timeout)
}

// await handles reports until the write is decided or the assignment with the given number is over. An assignment is
// over when its report arrives or the timeout expires. A timeout of 0 means no limit.
func (d *delegation) await(number int, timeout time.Duration) {
	var timedOut <-chan time.Time
	if timeout > 0 {
		timer := time.NewTimer(timeout)
		defer timer.Stop()
		timedOut = timer.C
	}
	for !d.state.Decided() {
		select {
		case res := <-d.reports:
			d.handle(res)
			if res.number == number {
				return
			}
		case <-timedOut:
			d.markOverdue(fmt.Errorf("%w: %s has not responded for %v", ErrLate, d.name(d.assignees[len(d.assignees)-1]), timeout.Round(time.Millisecond)))
			return
		}
	}
}

// handle processes the result of an assignment.
func (d *delegation) handle(res assignmentResult) {
	current := res.number == d.state.Assignments()
	if res.err != nil {
		if current {
			d.markOverdue(fmt.Errorf("%w: %s: %w", ErrLost, d.name(res.node), res.err))
		}
		return
	}
	_ = d.clock.Merge(res.report.Clock) // a time that is too far ahead is ignored
	if errors.Is(res.report.Err, context.Canceled) && res.node != d.node {
		res.report.Err = register.ErrStopped // this node did not cancel, so the coordinator must be shutting down
	}
	d.state.HandleReport(res.number, res.report)
	if d.state.Decided() || !current {
		return
	}
	d.failures.addReport(&res.report)
	if errors.Is(res.report.Err, register.ErrOverload) && !d.state.Sent() && !mayBeApplied(&res.report) {
		d.state.GiveUp(res.report.Err) // another coordinator would only add load
	}
}

func (d *delegation) markOverdue(cause error) {
	d.state.MarkOverdue()
	d.failures.addMissingReport(cause)
}

// giveUp ends the delegation and reports the most informative cause.
func (d *delegation) giveUp(ctx context.Context) {
	for len(d.reports) > 0 {
		d.handle(<-d.reports)
	}
	cause := d.failures.notApplied
	switch {
	case d.state.Sent() && d.failures.unknown != nil:
		cause = d.failures.unknown
	case ctx.Err() != nil:
		cause = ctx.Err()
	case d.failures.noCoordinatorReached():
		cause = d.newQuorumError(d.k, d.set, register.ErrUnreachable, nil)
	}
	d.state.GiveUp(cause)
}

// close cancels the coordinators that are still at work. A coordinator that has already sent an accept ignores the
// cancellation and finishes its attempt.
func (d *delegation) close() {
	if d.cancelAssignments != nil {
		d.cancelAssignments()
	}
}
