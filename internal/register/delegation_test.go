package register

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/ring"
)

var (
	success   = Report{Outcome: Outcome{Version: bal(0x50, 9)}, Changed: true, Sent: true}
	nothingTo = Report{Outcome: Outcome{Version: bal(0x20, 1)}}
	refusal   = Report{Outcome: Outcome{Version: bal(0x20, 1)}, Err: ErrPrecondition}
	tooLate   = Report{Err: &QuorumError{Cause: errBallotLimit}}
	cutShort  = Report{Sent: true, Err: &UnknownError{errBallotLimit}}
	hopeless  = Report{Sent: true, Lost: true, Err: &UnknownError{errHistoryTooShort}}
	notBegun  = Report{Err: ErrOverload}
)

// told summarizes what the client is told.
func told(r Report) string {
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

// An assignment is one coordinator's attempt at the write. Each case starts assignments with elsewhere (a remote
// coordinator) or here (the node that received the write), and then calls Answer, Overdue or GiveUp. A "taker" is a
// coordinator that is told that an earlier coordinator may have sent an accept.
func TestDelegationTriesCoordinatorsInTurn(t *testing.T) {
	elsewhere := func(p *Delegation, last Time) string {
		assignment, e := p.BeginAssignment(LastBallot(last))
		return fmt.Sprintf("assignment %d%s", assignment, taker(e))
	}
	here := func(p *Delegation) string {
		assignment, e := p.BeginAssignment(Stamp{})
		return fmt.Sprintf("assignment %d%s", assignment, taker(e))
	}
	for _, tc := range []struct {
		name        string
		steps       func(p *Delegation) []string // returns what each assignment's coordinator was told
		assignments string
		want        string // what the client is told; "" if nothing yet
	}{
		{
			"the first coordinator decides",
			func(p *Delegation) []string { s := elsewhere(p, 100); p.Answer(1, success); return []string{s} },
			"assignment 1", "done",
		},
		{
			"a refusal from the current coordinator counts",
			func(p *Delegation) []string { s := elsewhere(p, 100); p.Answer(1, refusal); return []string{s} },
			"assignment 1", "refused",
		},
		{
			"'nothing to delete' from the current coordinator counts",
			func(p *Delegation) []string { s := here(p); p.Answer(1, nothingTo); return []string{s} },
			"assignment 1", "nothing there",
		},
		{
			"no takeover is needed if the coordinator gave up before sending an accept",
			func(p *Delegation) []string {
				a := elsewhere(p, 100)
				p.Answer(1, tooLate)
				return []string{a, here(p)}
			},
			"assignment 1, assignment 2", "",
		},
		{
			"a takeover follows a coordinator that sent an accept",
			func(p *Delegation) []string {
				a := here(p)
				p.Answer(1, cutShort)
				return []string{a, elsewhere(p, 200)}
			},
			"assignment 1, assignment 2 as taker", "",
		},
		{
			"a takeover follows a coordinator that does not answer",
			func(p *Delegation) []string { a := elsewhere(p, 100); p.Overdue(); return []string{a, here(p)} },
			"assignment 1, assignment 2 as taker", "",
		},
		{
			"once an accept may have been sent, every later assignment is a takeover",
			func(p *Delegation) []string {
				a := elsewhere(p, 100)
				p.Overdue()
				b := elsewhere(p, 200)
				p.Answer(2, notBegun)
				return []string{a, b, here(p)}
			},
			"assignment 1, assignment 2 as taker, assignment 3 as taker", "",
		},
		{
			"a success of an earlier coordinator counts",
			func(p *Delegation) []string {
				s := []string{elsewhere(p, 100)}
				p.Overdue()
				s = append(s, here(p))
				p.Answer(1, success)
				return s
			},
			"assignment 1, assignment 2 as taker", "done",
		},
		{
			"an earlier coordinator's refusal is ignored, since a later coordinator may have applied the write",
			func(p *Delegation) []string {
				s := []string{elsewhere(p, 100)}
				p.Overdue()
				s = append(s, here(p))
				p.Answer(1, refusal)
				p.Answer(1, nothingTo)
				return s
			},
			"assignment 1, assignment 2 as taker", "",
		},
		{
			"an earlier coordinator's unknown outcome is ignored",
			func(p *Delegation) []string {
				s := []string{elsewhere(p, 100)}
				p.Overdue()
				s = append(s, here(p))
				p.Answer(1, hopeless)
				return s
			},
			"assignment 1, assignment 2 as taker", "",
		},
		{
			"no other coordinator is tried if the history cannot reveal the outcome",
			func(p *Delegation) []string { s := here(p); p.Answer(1, hopeless); return []string{s} },
			"assignment 1", "unknown",
		},
		{
			"a decision is final",
			func(p *Delegation) []string {
				s := []string{elsewhere(p, 100)}
				p.Answer(1, success)
				p.Answer(1, refusal)
				p.GiveUp(ErrOverload)
				return s
			},
			"assignment 1", "done",
		},
		{
			"giving up before any accept reports that nothing happened",
			func(p *Delegation) []string {
				s := []string{elsewhere(p, 100)}
				p.Answer(1, notBegun)
				p.GiveUp(ErrOverload)
				return s
			},
			"assignment 1", "nothing happened",
		},
		{
			"giving up after a possible accept reports an unknown outcome",
			func(p *Delegation) []string {
				s := []string{elsewhere(p, 100)}
				p.Overdue()
				p.GiveUp(ErrOverload)
				return s
			},
			"assignment 1", "unknown",
		},
		{
			"the outcome stays unknown even if the last coordinator never started",
			func(p *Delegation) []string {
				s := []string{here(p)}
				p.Answer(1, cutShort)
				s = append(s, elsewhere(p, 100))
				p.Answer(2, notBegun)
				p.GiveUp(ErrOverload)
				return s
			},
			"assignment 1, assignment 2 as taker", "unknown",
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			p := NewDelegation(bal(0x40, 9))
			assignments := strings.Join(tc.steps(p), ", ")
			got := ""
			if p.Decided() {
				got = told(p.Report())
			}
			if assignments != tc.assignments || got != tc.want {
				t.Errorf("got %s with result %q, want %s with result %q", assignments, got, tc.assignments, tc.want)
			}
		})
	}
}

func taker(e Entry) string {
	if e.SentBefore {
		return " as taker"
	}
	return ""
}

func TestLaterTurnsUseHigherBallots(t *testing.T) {
	p := NewDelegation(bal(0x40, 9))
	if _, e := p.BeginAssignment(LastBallot(100)); e.Operation != bal(0x40, 9) || e.Last.Time != 100 || p.Passed() != 0 {
		t.Fatalf("entry %+v, passed %v", e, p.Passed())
	}
	p.Overdue()
	if p.Passed() != 100 {
		t.Errorf("Passed() = %v, want the ballot limit of assignment 1", p.Passed())
	}
	p.BeginAssignment(LastBallot(300))
	p.Answer(2, cutShort)
	if p.Passed() != 300 {
		t.Errorf("Passed() = %v, want 300: accepts may still be in flight after their coordinator has reported", p.Passed())
	}
	p.BeginAssignment(LastBallot(200))
	p.Overdue()
	if p.Passed() != 300 {
		t.Errorf("Passed() = %v, want the highest ballot limit of all assignments", p.Passed())
	}
	highest := Stamp{Time: 200, Node: ^ring.NodeID(0)}
	if LastBallot(200) != highest || !LastBallot(200).Less(Stamp{Time: 201}) {
		t.Errorf("LastBallot(200) = %v", LastBallot(200))
	}
}

// A slow coordinator stops at the highest ballot that it may use (its last ballot). The next coordinator is told that
// an accept may have been sent.
func TestSlowCoordinatorStopsAtItsLastBallot(t *testing.T) {
	p := NewDelegation(bal(0x40, 9))
	assignment, e := p.BeginAssignment(LastBallot(0x60))
	o := NewWrite(del, Value{}, e)
	o.Begin(three, bal(0x50, 9))
	promise(o, 5, state(Data, 0x21, 0x20, 0x10), state(Data, 0x21, 0x20, 0x10))
	for _, m := range o.Outbox() { // the accepts are sent, but get lost
		if m.Phase != Accept {
			t.Fatalf("%v, want an accept", m.Phase)
		}
	}
	o.Timeout()
	o.Begin(three, bal(0x61, 9))
	if !o.Decided() || !o.Report().Sent {
		t.Fatalf("report above the last ballot: %+v; want the write to end with Sent set", o.Report())
	}
	p.Answer(assignment, o.Report())
	if _, e := p.BeginAssignment(Stamp{}); !e.SentBefore || p.Decided() {
		t.Errorf("the next coordinator is told %+v; want SentBefore and an undecided write", e)
	}
}
