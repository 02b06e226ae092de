package register

import (
	"errors"
	"testing"
)

// An assignment is one coordinator's attempt at a write. The next coordinator must know whether an accept may have been
// sent in an earlier assignment. If so, it must use higher ballots than that assignment could.
func TestNextCoordinatorKnowsOfEarlierAssignment(t *testing.T) {
	cause := errors.New("no way to the others")
	unknown := &UnknownError{Cause: cause}
	operation := Stamp{Time: 5, Node: 1}
	last := LastBallot(100)
	for _, tc := range []struct {
		name           string
		last           Stamp // highest ballot allowed in the first assignment
		step           func(d *Delegation)
		wantSentBefore bool
		wantMinClock   Time
		wantDecided    bool
	}{
		{"not started", last, func(d *Delegation) { d.HandleReport(1, Report{Err: cause}) }, false, 0, false},
		{"overdue", last, func(d *Delegation) { d.MarkOverdue() }, true, 100, false},
		{"a remote coordinator gives up after an accept", last, func(d *Delegation) { d.HandleReport(1, Report{Sent: true, Err: unknown}) }, true, 100, false},
		{"the local coordinator gives up after an accept", Stamp{}, func(d *Delegation) { d.HandleReport(1, Report{Sent: true, Err: unknown}) }, true, 0, false},
		{"applied", last, func(d *Delegation) { d.HandleReport(1, Report{Sent: true, Changed: true}) }, false, 0, true},
		{"refused", last, func(d *Delegation) { d.HandleReport(1, Report{Err: ErrPrecondition}) }, false, 0, true},
		{"outcome cannot be determined", last, func(d *Delegation) { d.HandleReport(1, Report{Sent: true, Undeterminable: true, Err: unknown}) }, false, 0, true},
	} {
		d := NewDelegation(operation)
		if assignment, e := d.BeginAssignment(tc.last); assignment != 1 || e.SentBefore || e.Operation != operation || e.MaxBallot != tc.last {
			t.Fatalf("%s: assignment %d, %+v", tc.name, assignment, e)
		}
		tc.step(d)
		if d.Decided() != tc.wantDecided || d.MinClock() != tc.wantMinClock {
			t.Errorf("%s: decided %v, MinClock %d; want %v, %d", tc.name, d.Decided(), d.MinClock(), tc.wantDecided, tc.wantMinClock)
		}
		if tc.wantDecided {
			continue
		}
		if assignment, e := d.BeginAssignment(Stamp{}); assignment != 2 || e.SentBefore != tc.wantSentBefore {
			t.Errorf("%s: assignment %d, %+v; want SentBefore = %v", tc.name, assignment, e, tc.wantSentBefore)
		}
	}
}

func TestOnlySuccessOfEarlierCoordinatorCounts(t *testing.T) {
	for _, tc := range []struct {
		name        string
		report      Report
		wantDecided bool
	}{
		{"success", Report{Sent: true, Changed: true}, true},
		{"nothing to delete", Report{}, false},
		{"refusal", Report{Err: ErrPrecondition}, false},
		{"outcome cannot be determined", Report{Sent: true, Undeterminable: true, Err: &UnknownError{}}, false},
	} {
		d := NewDelegation(Stamp{Time: 5, Node: 1})
		d.BeginAssignment(LastBallot(100))
		d.MarkOverdue()
		d.BeginAssignment(Stamp{})
		d.HandleReport(1, tc.report)
		if d.Decided() != tc.wantDecided {
			t.Errorf("%s: decided %v, want %v", tc.name, d.Decided(), tc.wantDecided)
		}
	}
}

func TestGiveUpReportsPossibleWrite(t *testing.T) {
	cause := errors.New("no time")
	for _, sent := range []bool{false, true} {
		d := NewDelegation(Stamp{Time: 5, Node: 1})
		d.BeginAssignment(LastBallot(100))
		if sent {
			d.MarkOverdue()
		}
		d.GiveUp(cause)
		var unknown *UnknownError
		if r := d.Report(); !errors.Is(r.Err, cause) || errors.As(r.Err, &unknown) != sent || r.Sent != sent {
			t.Errorf("accept possibly sent: %v; got %+v, want the cause, and an unknown outcome only if sent", sent, r)
		}
	}
}

// A coordinator that completes another node's proposal cannot tell whether the key was new. The proposer can.
func TestCompletedProposalStillReportsCreation(t *testing.T) {
	proposed, other := Stamp{Time: 6, Node: 1}, Stamp{Time: 7, Node: 2}
	for version, wantReplaced := range map[Stamp]bool{proposed: false, other: true} {
		d := NewDelegation(Stamp{Time: 5, Node: 1})
		d.BeginAssignment(Stamp{})
		d.HandleReport(1, Report{Sent: true, Outcome: Outcome{Version: proposed}, Err: &UnknownError{}})
		d.BeginAssignment(LastBallot(100))
		d.HandleReport(2, Report{Changed: true, Outcome: Outcome{Version: version, Replaced: true}})
		if got := d.Report().Outcome; !d.Decided() || got.Replaced != wantReplaced {
			t.Errorf("version %v was chosen: the outcome is %+v, want Replaced = %v", version, got, wantReplaced)
		}
	}
}
