package register

import (
	"errors"
	"testing"
)

// An assignment is one coordinator's attempt at a write. The next coordinator must know whether an accept may have been
// sent in an earlier assignment. If so, it must use higher ballots than that assignment could.
func TestNextCoordinatorKnowsOfEarlierAssignment(t *testing.T) {
	failed := errors.New("no way to the others")
	unknown := &UnknownError{Cause: failed}
	operation := Stamp{Time: 5, Node: 1}
	last := LastBallot(100)
	for _, tc := range []struct {
		name   string
		last   Stamp // highest ballot allowed in the first assignment
		step   func(p *Delegation)
		taker  bool
		passed Time
		over   bool
	}{
		{"not started", last, func(p *Delegation) { p.Answer(1, Report{Err: failed}) }, false, 0, false},
		{"overdue", last, func(p *Delegation) { p.Overdue() }, true, 100, false},
		{"a remote coordinator gives up after an accept", last, func(p *Delegation) { p.Answer(1, Report{Sent: true, Err: unknown}) }, true, 100, false},
		{"the local coordinator gives up after an accept", Stamp{}, func(p *Delegation) { p.Answer(1, Report{Sent: true, Err: unknown}) }, true, 0, false},
		{"applied", last, func(p *Delegation) { p.Answer(1, Report{Sent: true, Changed: true}) }, false, 0, true},
		{"refused", last, func(p *Delegation) { p.Answer(1, Report{Err: ErrPrecondition}) }, false, 0, true},
		{"outcome cannot be determined", last, func(p *Delegation) { p.Answer(1, Report{Sent: true, Lost: true, Err: unknown}) }, false, 0, true},
	} {
		p := NewDelegation(operation)
		if assignment, e := p.BeginAssignment(tc.last); assignment != 1 || e.SentBefore || e.Operation != operation || e.Last != tc.last {
			t.Fatalf("%s: assignment %d, %+v", tc.name, assignment, e)
		}
		tc.step(p)
		if p.Decided() != tc.over || p.Passed() != tc.passed {
			t.Errorf("%s: decided %v, passed %d; want %v, %d", tc.name, p.Decided(), p.Passed(), tc.over, tc.passed)
		}
		if tc.over {
			continue
		}
		if assignment, e := p.BeginAssignment(Stamp{}); assignment != 2 || e.SentBefore != tc.taker {
			t.Errorf("%s: assignment %d, %+v; want SentBefore = %v", tc.name, assignment, e, tc.taker)
		}
	}
}

func TestOnlySuccessOfEarlierCoordinatorCounts(t *testing.T) {
	for _, tc := range []struct {
		name   string
		report Report
		counts bool
	}{
		{"success", Report{Sent: true, Changed: true}, true},
		{"nothing to delete", Report{}, false},
		{"refusal", Report{Err: ErrPrecondition}, false},
		{"outcome cannot be determined", Report{Sent: true, Lost: true, Err: &UnknownError{}}, false},
	} {
		p := NewDelegation(Stamp{Time: 5, Node: 1})
		p.BeginAssignment(LastBallot(100))
		p.Overdue()
		p.BeginAssignment(Stamp{})
		p.Answer(1, tc.report)
		if p.Decided() != tc.counts {
			t.Errorf("%s: decided %v, want %v", tc.name, p.Decided(), tc.counts)
		}
	}
}

func TestGiveUpReportsPossibleWrite(t *testing.T) {
	failed := errors.New("no time")
	for _, sent := range []bool{false, true} {
		p := NewDelegation(Stamp{Time: 5, Node: 1})
		p.BeginAssignment(LastBallot(100))
		if sent {
			p.Overdue()
		}
		p.GiveUp(failed)
		var unknown *UnknownError
		if r := p.Report(); !errors.Is(r.Err, failed) || errors.As(r.Err, &unknown) != sent || r.Sent != sent {
			t.Errorf("accept possibly sent: %v; got %+v, want the cause, and an unknown outcome only if sent", sent, r)
		}
	}
}

// A coordinator that completes another node's proposal cannot tell whether the key was new. The proposer can.
func TestCompletedProposalStillReportsCreation(t *testing.T) {
	proposed, other := Stamp{Time: 6, Node: 1}, Stamp{Time: 7, Node: 2}
	for version, wantReplaced := range map[Stamp]bool{proposed: false, other: true} {
		p := NewDelegation(Stamp{Time: 5, Node: 1})
		p.BeginAssignment(Stamp{})
		p.Answer(1, Report{Sent: true, Outcome: Outcome{Version: proposed}, Err: &UnknownError{}})
		p.BeginAssignment(LastBallot(100))
		p.Answer(2, Report{Changed: true, Outcome: Outcome{Version: version, Replaced: true}})
		if got := p.Report().Outcome; !p.Decided() || got.Replaced != wantReplaced {
			t.Errorf("version %v was chosen: the outcome is %+v, want Replaced = %v", version, got, wantReplaced)
		}
	}
}
