package register

import (
	"errors"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// A Report is a coordinator's final statement about a write. It goes to the entry node, which received the write from
// the client.
type Report struct {
	// Outcome is the result for the client. After a failed optimistic round (see Delegation), Outcome is the result
	// that success would have had. A later round may still complete the failed round's proposal. Only then does the
	// client get that Outcome.
	Outcome Outcome
	Changed bool // the change was applied; if false and Err is nil, there was nothing to delete
	// Sent says that this coordinator's own proposal may have reached a replica. Completing an earlier coordinator's
	// proposal does not set Sent, because the Delegation already knows about that proposal.
	Sent           bool
	Undeterminable bool  // Err is an *UnknownError, and asking another coordinator would not help
	Err            error // the error of Operation.Outcome, or why the write was not started
	// Clock is the coordinator's time, or 0 if not reported. The entry node advances its own clock to this time.
	// The next Assignment.MaxBallot comes from the entry node's clock. If that clock lagged, the next coordinator's
	// ballots could all lie above MaxBallot.
	Clock Time
}

// isDefinite reports whether r is a definite result: either success or ErrPrecondition.
func (r *Report) isDefinite() bool {
	return r.Err == nil || errors.Is(r.Err, ErrPrecondition)
}

// An Assignment puts one coordinator in charge of a write. It identifies the write, limits the coordinator's ballots,
// and says whether earlier coordinators may have sent an accept.
type Assignment struct {
	Operation Stamp // unique ID of the write, generated at the entry node before any of the write's ballots
	// MaxBallot is the highest ballot that this coordinator may use. Higher ballots are reserved for later
	// coordinators. Zero means no limit, and is used when no other coordinator will take over.
	MaxBallot  Stamp
	SentBefore bool // an earlier coordinator may have sent an accept
	// Optimistic limits the write to one round. The flag is never sent to another node, because it is set only when the
	// entry node itself coordinates the write.
	Optimistic bool
}

// An Order is a write on its way to a coordinator.
type Order struct {
	Assignment Assignment
	Change     Change
	Value      Value // holds the bytes of a short value; a long value was uploaded to the replicas before
	Clock      Time  // the entry node's time when it sent the order; the coordinator's ballots lie above it
}

// A Delegation tracks a write at its entry node, the node that received the client's request. The entry node delegates
// the write to one coordinator after another until the write is decided. The entry node may itself be one of these
// coordinators. An assignment is one coordinator's attempt at the write. Like an Operation, a Delegation does no I/O.
// Its caller, the runner, drives it with this loop:
//
//	for !d.Decided() {
//		number, assignment := d.BeginAssignment(lastBallot)
//		have a coordinator work on the write, and call d.HandleReport with its report;
//		or call d.MarkOverdue if a remote coordinator takes too long,
//		and move the clock past d.MinClock() before the next d.BeginAssignment;
//		or call d.GiveUp
//	}
//
// The first assignment may be an optimistic round (Assignment.Optimistic): the entry node tries a single round itself,
// to avoid forwarding the write. Even if that round fails, its proposal may have reached a replica. A later round may
// then complete the proposal.
//
// Two coordinators may work at the same time, since an earlier one may merely be slow. Each remote coordinator gets a
// ballot limit (lastBallot). This limit keeps coordinators from undoing each other's work. The earlier coordinator
// prepares nothing above its limit, and the later coordinator uses only higher ballots. Replicas that have promised
// such a higher ballot refuse the earlier coordinators. So once a quorum has promised, earlier coordinators cannot
// change the state that the later one found.
//
// A report that the write was applied is final, whichever coordinator sent it, since a write is applied at most once. A
// refusal (a failed condition, or nothing to delete) is final only if it comes from the current coordinator. An earlier
// coordinator's refusal may be outdated: a later coordinator may have applied the write since.
type Delegation struct {
	operation         Stamp
	assignments       int     // assignments begun so far; also the number of the current one
	lastBallot        Stamp   // ballot limit of the current assignment; zero if the entry node itself coordinates
	minClock          Time    // the entry node's clock must pass this time before the next assignment
	sent              bool    // some coordinator may have sent an accept
	optimisticOutcome Outcome // the client's result if a later round completes the optimistic round's proposal
	decided           bool
	report            Report
}

// NewDelegation begins the delegation of a write. Its argument is the write's unique ID, a stamp generated at the entry
// node.
func NewDelegation(operation Stamp) *Delegation { return &Delegation{operation: operation} }

// BeginAssignment begins the next assignment and returns it with its number. lastBallot is the highest ballot that the
// coordinator may use. For a remote coordinator, pass LastBallot(t), where t is a future time. If the entry node itself
// coordinates, pass zero. A local assignment needs no limit, because it always finishes before the next one begins.
func (d *Delegation) BeginAssignment(lastBallot Stamp) (number int, a Assignment) {
	d.assignments++
	d.lastBallot = lastBallot
	return d.assignments, Assignment{Operation: d.operation, MaxBallot: lastBallot, SentBefore: d.sent}
}

// LastBallot is the highest ballot that any node can generate at time t.
func LastBallot(t Time) Stamp { return Stamp{Time: t, Node: ^ring.NodeID(0)} }

// Assignments is how many assignments have begun.
func (d *Delegation) Assignments() int { return d.assignments }

// HandleReport processes the report for the assignment with the given number. A later assignment may have begun by now.
// If the coordinator never started the write, r.Err says why, and r.Sent is false.
func (d *Delegation) HandleReport(number int, r Report) {
	current := number == d.assignments
	switch {
	case d.decided:
	case r.isDefinite() && (current || r.Changed):
		if r.Changed && r.Outcome.Version == d.optimisticOutcome.Version {
			r.Outcome = d.optimisticOutcome // only the optimistic round saw whether the key existed before
		}
		d.decided, d.report = true, r
	case !current:
	case r.Undeterminable:
		d.decided, d.report = true, r
	default:
		if r.Sent {
			d.markInFlight()
		}
		if number == 1 { // only the first assignment can be optimistic
			d.optimisticOutcome = r.Outcome
		}
		d.report = r
	}
}

// markInFlight records that Accept messages from the current coordinator may still be in flight. That coordinator's
// clock may be ahead of the entry node's. So the coordinator may already have used any ballot up to its limit,
// Delegation.lastBallot. The next coordinator must therefore start above that limit.
func (d *Delegation) markInFlight() {
	d.sent = true
	d.minClock = max(d.minClock, d.lastBallot.Time)
}

// MarkOverdue records that the entry node no longer waits for the current remote coordinator. That coordinator may be
// dead or slow.
func (d *Delegation) MarkOverdue() { d.markInFlight() }

// MinClock is the time that the entry node's clock must have passed before the next assignment. The runner may advance
// the clock to that time instead of waiting.
func (d *Delegation) MinClock() Time { return d.minClock }

// GiveUp ends the delegation. cause says why: no coordinator is left, or the time is up.
func (d *Delegation) GiveUp(cause error) {
	if d.decided {
		return
	}
	d.decided = true
	if _, unknown := errors.AsType[*UnknownError](cause); d.sent && !unknown {
		cause = &UnknownError{cause}
	}
	d.report = Report{Sent: d.sent, Err: cause}
}

// Decided reports whether the delegation is over.
func (d *Delegation) Decided() bool { return d.decided }

// Sent reports whether some coordinator may have sent an accept.
func (d *Delegation) Sent() bool { return d.sent }

// Report returns the latest report, not counting those that HandleReport ignored as outdated. Once the delegation is
// decided, this report is the result for the client.
func (d *Delegation) Report() Report { return d.report }
