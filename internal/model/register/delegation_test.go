package register

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/model/ring"
)

var (
	reportSuccess         = Report{Outcome: Outcome{Version: bal(0x50, 9)}, Changed: true, Sent: true}
	reportNothingToDelete = Report{Outcome: Outcome{Version: bal(0x20, 1)}}
	reportRefused         = Report{Outcome: Outcome{Version: bal(0x20, 1)}, Err: ErrPrecondition}
	reportTooLate         = Report{Err: &QuorumError{Cause: errBallotLimit}}
	reportInterrupted     = Report{Sent: true, Err: &UnknownError{errBallotLimit}}
	reportUndecidable     = Report{Sent: true, Undeterminable: true, Err: &UnknownError{errHistoryTooShort}}
	reportNotStarted      = Report{Err: ErrOverload}
)

// clientResult summarizes what the client is told.
func clientResult(r Report) string {
	var unknown *UnknownError
	switch {
	case errors.As(r.Err, &unknown):
		return "unknown"
	case errors.Is(r.Err, ErrPrecondition):
		return "refused"
	case r.Err != nil:
		return "nothing happened"
	case r.Changed:
		return "done"
	}
	return "nothing there"
}

// An assignment is one coordinator's attempt at the write. Each case starts assignments with assignRemote or
// assignLocal, and then calls HandleReport, MarkOverdue or GiveUp. A "taker" is a coordinator that is told that an
// earlier coordinator may have sent an accept.
func TestDelegationTriesCoordinatorsInTurn(t *testing.T) {
	assignRemote := func(d *Delegation, last Time) string {
		assignment, e := d.BeginAssignment(LastBallot(last))
		return fmt.Sprintf("assignment %d%s", assignment, takeoverSuffix(e))
	}
	assignLocal := func(d *Delegation) string {
		assignment, e := d.BeginAssignment(Stamp{})
		return fmt.Sprintf("assignment %d%s", assignment, takeoverSuffix(e))
	}
	for _, tc := range []struct {
		name        string
		steps       func(d *Delegation) []string // returns what each assignment's coordinator was told
		assignments string
		want        string // what the client is told; "" if nothing yet
	}{
		{
			"the first coordinator decides",
			func(d *Delegation) []string {
				s := assignRemote(d, 100)
				d.HandleReport(1, reportSuccess)
				return []string{s}
			},
			"assignment 1", "done",
		},
		{
			"a refusal from the current coordinator counts",
			func(d *Delegation) []string {
				s := assignRemote(d, 100)
				d.HandleReport(1, reportRefused)
				return []string{s}
			},
			"assignment 1", "refused",
		},
		{
			"'nothing to delete' from the current coordinator counts",
			func(d *Delegation) []string {
				s := assignLocal(d)
				d.HandleReport(1, reportNothingToDelete)
				return []string{s}
			},
			"assignment 1", "nothing there",
		},
		{
			"no takeover is needed if the coordinator gave up before sending an accept",
			func(d *Delegation) []string {
				a := assignRemote(d, 100)
				d.HandleReport(1, reportTooLate)
				return []string{a, assignLocal(d)}
			},
			"assignment 1, assignment 2", "",
		},
		{
			"a takeover follows a coordinator that sent an accept",
			func(d *Delegation) []string {
				a := assignLocal(d)
				d.HandleReport(1, reportInterrupted)
				return []string{a, assignRemote(d, 200)}
			},
			"assignment 1, assignment 2 as taker", "",
		},
		{
			"a takeover follows a coordinator that does not answer",
			func(d *Delegation) []string {
				a := assignRemote(d, 100)
				d.MarkOverdue()
				return []string{a, assignLocal(d)}
			},
			"assignment 1, assignment 2 as taker", "",
		},
		{
			"once an accept may have been sent, every later assignment is a takeover",
			func(d *Delegation) []string {
				a := assignRemote(d, 100)
				d.MarkOverdue()
				b := assignRemote(d, 200)
				d.HandleReport(2, reportNotStarted)
				return []string{a, b, assignLocal(d)}
			},
			"assignment 1, assignment 2 as taker, assignment 3 as taker", "",
		},
		{
			"a success of an earlier coordinator counts",
			func(d *Delegation) []string {
				s := []string{assignRemote(d, 100)}
				d.MarkOverdue()
				s = append(s, assignLocal(d))
				d.HandleReport(1, reportSuccess)
				return s
			},
			"assignment 1, assignment 2 as taker", "done",
		},
		{
			"an earlier coordinator's refusal is ignored, since a later coordinator may have applied the write",
			func(d *Delegation) []string {
				s := []string{assignRemote(d, 100)}
				d.MarkOverdue()
				s = append(s, assignLocal(d))
				d.HandleReport(1, reportRefused)
				d.HandleReport(1, reportNothingToDelete)
				return s
			},
			"assignment 1, assignment 2 as taker", "",
		},
		{
			"an earlier coordinator's unknown outcome is ignored",
			func(d *Delegation) []string {
				s := []string{assignRemote(d, 100)}
				d.MarkOverdue()
				s = append(s, assignLocal(d))
				d.HandleReport(1, reportUndecidable)
				return s
			},
			"assignment 1, assignment 2 as taker", "",
		},
		{
			"no other coordinator is tried if the history cannot reveal the outcome",
			func(d *Delegation) []string {
				s := assignLocal(d)
				d.HandleReport(1, reportUndecidable)
				return []string{s}
			},
			"assignment 1", "unknown",
		},
		{
			"a decision is final",
			func(d *Delegation) []string {
				s := []string{assignRemote(d, 100)}
				d.HandleReport(1, reportSuccess)
				d.HandleReport(1, reportRefused)
				d.GiveUp(ErrOverload)
				return s
			},
			"assignment 1", "done",
		},
		{
			"giving up before any accept reports that nothing happened",
			func(d *Delegation) []string {
				s := []string{assignRemote(d, 100)}
				d.HandleReport(1, reportNotStarted)
				d.GiveUp(ErrOverload)
				return s
			},
			"assignment 1", "nothing happened",
		},
		{
			"giving up after a possible accept reports an unknown outcome",
			func(d *Delegation) []string {
				s := []string{assignRemote(d, 100)}
				d.MarkOverdue()
				d.GiveUp(ErrOverload)
				return s
			},
			"assignment 1", "unknown",
		},
		{
			"the outcome stays unknown even if the last coordinator never started",
			func(d *Delegation) []string {
				s := []string{assignLocal(d)}
				d.HandleReport(1, reportInterrupted)
				s = append(s, assignRemote(d, 100))
				d.HandleReport(2, reportNotStarted)
				d.GiveUp(ErrOverload)
				return s
			},
			"assignment 1, assignment 2 as taker", "unknown",
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			d := NewDelegation(bal(0x40, 9))
			assignments := strings.Join(tc.steps(d), ", ")
			got := ""
			if d.Decided() {
				got = clientResult(d.Report())
			}
			if assignments != tc.assignments || got != tc.want {
				t.Errorf("got %s with result %q, want %s with result %q", assignments, got, tc.assignments, tc.want)
			}
		})
	}
}

func takeoverSuffix(e Assignment) string {
	if e.SentBefore {
		return " as taker"
	}
	return ""
}

func TestLaterAssignmentsUseHigherBallots(t *testing.T) {
	d := NewDelegation(bal(0x40, 9))
	if _, e := d.BeginAssignment(LastBallot(100)); e.Operation != bal(0x40, 9) || e.MaxBallot.Time != 100 || d.MinClock() != 0 {
		t.Fatalf("entry %+v, MinClock %v", e, d.MinClock())
	}
	d.MarkOverdue()
	if d.MinClock() != 100 {
		t.Errorf("MinClock() = %v, want the ballot limit of assignment 1", d.MinClock())
	}
	d.BeginAssignment(LastBallot(300))
	d.HandleReport(2, reportInterrupted)
	if d.MinClock() != 300 {
		t.Errorf("MinClock() = %v, want 300: accepts may still be in flight after their coordinator has reported", d.MinClock())
	}
	d.BeginAssignment(LastBallot(200))
	d.MarkOverdue()
	if d.MinClock() != 300 {
		t.Errorf("MinClock() = %v, want the highest ballot limit of all assignments", d.MinClock())
	}
	highest := Stamp{Time: 200, Node: ^ring.NodeID(0)}
	if LastBallot(200) != highest || !LastBallot(200).Less(Stamp{Time: 201}) {
		t.Errorf("LastBallot(200) = %v", LastBallot(200))
	}
}

// A slow coordinator stops at the highest ballot that it may use (its last ballot). The next coordinator is told that
// an accept may have been sent.
func TestSlowCoordinatorStopsAtItsLastBallot(t *testing.T) {
	d := NewDelegation(bal(0x40, 9))
	assignment, e := d.BeginAssignment(LastBallot(0x60))
	o := NewWrite(del, Value{}, e)
	o.Begin(threeReplicas, bal(0x50, 9))
	deliverPromises(o, 5, makeRecord(Data, 0x21, 0x20, 0x10), makeRecord(Data, 0x21, 0x20, 0x10))
	for _, m := range o.Outbox() { // the accepts are sent, but get lost
		if m.Phase != Accept {
			t.Fatalf("%v, want an accept", m.Phase)
		}
	}
	o.Timeout()
	o.Begin(threeReplicas, bal(0x61, 9))
	if !o.Decided() || !o.Report().Sent {
		t.Fatalf("report above the last ballot: %+v; want the write to end with Sent set", o.Report())
	}
	d.HandleReport(assignment, o.Report())
	if _, e := d.BeginAssignment(Stamp{}); !e.SentBefore || d.Decided() {
		t.Errorf("the next coordinator is told %+v; want SentBefore and an undecided write", e)
	}
}
