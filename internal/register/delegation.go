package register

import (
	"errors"

	"github.com/estorajed/estorajed/internal/ring"
)

// A Report is a coordinator's final statement about a write.
type Report struct {
	// Outcome is the result for the client. A failed optimistic attempt (Entry.Optimistic) may also set Outcome. The
	// value is then provisional: it applies only if a later round completes the attempt's proposal.
	Outcome Outcome
	Changed bool // the change was applied; if false and Err is nil, there was nothing to delete
	// Sent says that this coordinator's own proposal may have reached a replica. Completing an earlier coordinator's
	// proposal does not set Sent, because the Delegation already tracks that proposal.
	Sent bool
	Lost bool  // Err is an *UnknownError, and no other coordinator could determine the outcome
	Err  error // the error of Operation.Outcome, or why the write was not started
	// Clock is the coordinator's time, or 0 if not reported. The entry node advances its own clock to this time. This
	// ensures that the next ballot limit (Entry.Last) lies above this coordinator's clock.
	Clock Time
}

// answers reports whether r is a definite result: either success or ErrPrecondition.
func (r *Report) answers() bool {
	return r.Err == nil || errors.Is(r.Err, ErrPrecondition)
}

// An Order is a write on its way to a coordinator.
type Order struct {
	Entry  Entry
	Change Change
	Value  Value // inline, or staged at the replicas
	Clock  Time  // the entry node's time when it sent the order; the coordinator's ballots lie above it
}

// A Delegation tracks a write at its entry node, the node that received the client's request. The entry node delegates
// the write to one coordinator after another until the write is decided. The entry node may itself be one of these
// coordinators. An assignment is one coordinator's attempt at the write. Like an Operation, a Delegation does no I/O.
// Its caller, the runner, drives it with this loop:
//
//	for !p.Decided() {
//		assignment, entry := p.BeginAssignment(lastBallot)
//		have a coordinator work on the write, and call p.Answer with its report;
//		or call p.Overdue if a remote coordinator takes too long,
//		and move the clock past p.Passed() before the next p.BeginAssignment;
//		or call p.GiveUp
//	}
//
// Two coordinators may work at the same time, since an earlier one may merely be slow. Each remote coordinator gets a
// ballot limit, called its last ballot. This limit keeps coordinators from undoing each other's work. The earlier
// coordinator prepares nothing above its last ballot, and the later coordinator uses only higher ballots. So once the
// later coordinator has its promises, earlier coordinators cannot change the state that it found.
//
// A report that the write was applied is final, whichever coordinator sent it, since a write is applied at most once. A
// refusal is final only if it comes from the current coordinator. An earlier coordinator's refusal may be outdated: a
// later coordinator may have applied the write since.
type Delegation struct {
	operation  Stamp
	assignment int
	last       Stamp   // last ballot of the current assignment; zero if the entry node itself has the assignment
	passed     Time    // the entry node's clock must pass this time before the next assignment
	sent       bool    // some coordinator may have sent an accept
	proposed   Outcome // outcome of the first assignment's proposal, if that assignment was optimistic and failed
	decided    bool
	report     Report
}

// NewDelegation begins the delegation of a write. Its argument is the write's unique ID, a stamp generated at the entry
// node.
func NewDelegation(operation Stamp) *Delegation { return &Delegation{operation: operation} }

// BeginAssignment begins the next assignment and returns what its coordinator must know. lastBallot is the highest
// ballot that the coordinator may use; the caller gets it by calling LastBallot with a future time. lastBallot is zero
// if the entry node itself coordinates, because the entry node always waits for its own attempt to finish and so needs
// no limit.
func (p *Delegation) BeginAssignment(lastBallot Stamp) (assignment int, e Entry) {
	p.assignment++
	p.last = lastBallot
	return p.assignment, Entry{Operation: p.operation, Last: lastBallot, SentBefore: p.sent}
}

// LastBallot is the highest ballot that any node can generate at time t.
func LastBallot(t Time) Stamp { return Stamp{Time: t, Node: ^ring.NodeID(0)} }

// Assignments is how many assignments have begun.
func (p *Delegation) Assignments() int { return p.assignment }

// Answer processes the report for an assignment. That assignment may be over already. If the coordinator never started
// the write, r.Err says why, and r.Sent is false.
func (p *Delegation) Answer(assignment int, r Report) {
	current := assignment == p.assignment
	switch {
	case p.decided:
	case r.answers() && (current || r.Changed):
		if r.Changed && r.Outcome.Version == p.proposed.Version {
			r.Outcome = p.proposed // only the proposer knows whether the key was new
		}
		p.decided, p.report = true, r
	case !current:
	case r.Lost:
		p.decided, p.report = true, r
	default:
		if r.Sent {
			p.markInFlight()
		}
		if assignment == 1 { // only the first assignment can be optimistic
			p.proposed = r.Outcome
		}
		p.report = r
	}
}

// markInFlight records that Accept messages from the current coordinator may still be in flight, with ballots up to its
// last ballot. The coordinator's clock may be ahead of the entry node's, so the coordinator may already have reached
// its last ballot. The next coordinator must use higher ballots.
func (p *Delegation) markInFlight() {
	p.sent = true
	p.passed = max(p.passed, p.last.Time)
}

// Overdue records that the entry node no longer waits for the current remote coordinator. That coordinator may be dead
// or slow.
func (p *Delegation) Overdue() { p.markInFlight() }

// Passed is the time that the entry node's clock must have passed before the next assignment. The runner may advance
// the clock to that time instead of waiting.
func (p *Delegation) Passed() Time { return p.passed }

// GiveUp ends the delegation. cause says why: no coordinator is left, or the time is up.
func (p *Delegation) GiveUp(cause error) {
	if p.decided {
		return
	}
	p.decided = true
	if _, unknown := errors.AsType[*UnknownError](cause); p.sent && !unknown {
		cause = &UnknownError{cause}
	}
	p.report = Report{Sent: p.sent, Err: cause}
}

// Decided reports whether the delegation is over.
func (p *Delegation) Decided() bool { return p.decided }

// Sent reports whether some coordinator may have sent an accept.
func (p *Delegation) Sent() bool { return p.sent }

// Report returns the latest report that was not ignored as outdated. Once the delegation is decided, this report is the
// result for the client.
func (p *Delegation) Report() Report { return p.report }
