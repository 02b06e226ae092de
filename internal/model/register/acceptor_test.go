package register

import (
	"fmt"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// bal is shorthand for a Stamp, which serves as a ballot, a version or an operation ID.
func bal(t int, node ring.NodeID) Stamp { return Stamp{Time(t), node} }

func prepare(b Stamp) Message { return Message{Phase: Prepare, Ballot: b} }
func accept(b Stamp) Message  { return Message{Phase: Accept, Record: &Record{Ballot: b, Kind: Data}} }

// learn returns a Learn message, which tells a replica that the record at ballot b is chosen. The evidence time is the
// start of the survey of replicas that found the record.
func learn(b Stamp, evidence int) Message {
	return Message{Phase: Learn, Record: &Record{Ballot: b, Kind: Data}, Evidence: Time(evidence)}
}

// A testCopy is one acceptor's copy of the key "k". Its fake disk completes every step immediately.
type testCopy struct {
	a     *Acceptor
	disk  Record
	loads int
}

// newCopy returns a copy whose stored record has the given ballot. An acceptor only promises and accepts ballots
// between a lower limit (its floor) and a durable upper limit (its ceiling).
func newCopy(ceiling int, accepted Stamp) *testCopy {
	c := &testCopy{a: NewAcceptor(0), disk: Record{Ballot: accepted}}
	c.a.CeilingRaised(Time(ceiling))
	return c
}

func (c *testCopy) ask(m Message) Answer {
	q := c.a.Begin("k", m)
	return c.run(&q)
}

// run runs q until it finishes or has to wait for a higher ceiling or for the key's lock (its turn).
func (c *testCopy) run(q *Request) Answer {
	for {
		switch q.Step() {
		case Done:
			return q.Answer()
		case LoadRecord:
			c.loads++
			q.Loaded(c.disk)
		case StoreRecord:
			c.disk = *q.Message.Record
			q.Stored()
		case UnlinkRecord:
			c.disk = Record{}
			q.Stored()
		case RaiseCeiling:
			return Answer{Reply: Stale} // in these tests, Stale means that the request needs a higher ceiling
		case AwaitTurn:
			return Answer{}
		}
	}
}

// Every ballot that a node stores must be below its ceiling. After a restart, a damaged copy relies on the ceiling as
// an upper bound of the ballots that it may have held.
func TestLearnWaitsForCeiling(t *testing.T) {
	c := newCopy(100, bal(10, 1))
	if a := c.ask(learn(bal(150, 1), 90)); a.Reply != Stale || c.disk.Ballot != bal(10, 1) {
		t.Errorf("Learn above the ceiling: got %+v with %v on disk; want it to wait and store nothing", a, c.disk.Ballot)
	}
	c.a.CeilingRaised(200)
	if a := c.ask(learn(bal(150, 1), 90)); a.Reply != Accepted || c.disk.Ballot != bal(150, 1) {
		t.Errorf("Learn after the ceiling was raised: got %+v with %v on disk; want the new record stored", a, c.disk.Ballot)
	}
}

func TestAcceptorFollowsPaxos(t *testing.T) {
	for _, tc := range []struct {
		name     string
		messages []Message
		want     string // the last reply, followed by the ballot of the refusal or of the returned record
	}{
		{"a first prepare is granted", []Message{prepare(bal(10, 1))}, "promised"},
		{"a lower prepare is refused", []Message{prepare(bal(10, 2)), prepare(bal(10, 1))}, "refused a-2"},
		{"a promise is given once", []Message{prepare(bal(10, 1)), prepare(bal(10, 1))}, "refused a-1"},
		{"a higher prepare is granted", []Message{prepare(bal(10, 1)), prepare(bal(10, 2))}, "promised"},
		{"an accept at the promised ballot succeeds", []Message{prepare(bal(10, 1)), accept(bal(10, 1))}, "accepted"},
		{"an accept below the promise is refused", []Message{prepare(bal(10, 2)), accept(bal(10, 1))}, "refused a-2"},
		{"an accept above all promises succeeds", []Message{prepare(bal(10, 2)), accept(bal(11, 1))}, "accepted"},
		{"an accept counts as a promise", []Message{accept(bal(10, 2)), prepare(bal(10, 1))}, "refused a-2"},
		{"no prepare at the accepted ballot", []Message{accept(bal(10, 2)), prepare(bal(10, 2))}, "refused a-2"},
		{"no accept below the accepted ballot", []Message{accept(bal(10, 2)), accept(bal(10, 1))}, "refused a-2"},
		{"an accept that comes twice is acknowledged twice", []Message{accept(bal(10, 2)), accept(bal(10, 2))}, "accepted"},
		{"a prepare at or below the floor is refused", []Message{prepare(bal(4, 9))}, "refused 5-0"},
		{"an accept at or below the floor is refused", []Message{accept(bal(4, 9))}, "refused 5-0"},
		{"a prepare just above the floor is granted", []Message{prepare(bal(5, 1))}, "promised"},
		{"a prepare at the ceiling must wait", []Message{prepare(bal(100, 1))}, "stale"},
		{"an accept at the ceiling must wait", []Message{accept(bal(100, 1))}, "stale"},
		{"a chosen state is learned whatever was promised", []Message{prepare(bal(20, 1)), learn(bal(10, 1), 5)}, "accepted"},
		{"a learned state blocks a lower accept", []Message{prepare(bal(20, 1)), learn(bal(30, 1), 5), accept(bal(20, 1))}, "refused 1e-1"},
		{"a learned state is shown", []Message{learn(bal(30, 1), 5), {Phase: Look}}, "shown 1e-1"},
		{"an older state is not learned", []Message{accept(bal(30, 1)), learn(bal(10, 1), 5), {Phase: Look}}, "shown 1e-1"},
		{"a Learn with an evidence time below the floor is refused", []Message{learn(bal(30, 1), 4)}, "refused 5-0"},
		{"a promise returns the accepted record", []Message{accept(bal(30, 1)), prepare(bal(31, 1))}, "promised 1e-1"},
		{"a Look makes no promise", []Message{{Phase: Look}, prepare(bal(6, 1))}, "promised"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := newCopy(100, Stamp{})
			c.a.RaiseFloor(5)
			var answer Answer
			for _, m := range tc.messages {
				answer = c.ask(m)
			}
			got := answer.Reply.String()
			if answer.Reply == Refused {
				got += " " + answer.Bound.String()
			} else if !answer.Record.Ballot.IsZero() {
				got += " " + answer.Record.Ballot.String()
			}
			if got != tc.want {
				t.Errorf("answer %q, want %q", got, tc.want)
			}
		})
	}
}

func TestRequestsWaitForPendingAccept(t *testing.T) {
	for _, tc := range []struct {
		name       string
		msg        Message
		wantStep   Step   // the request's step while an accept at bal(10, 1) is being stored
		wantAnswer string // the request's answer once that accept is durable
	}{
		{"a higher prepare waits and returns the new record", prepare(bal(11, 1)), AwaitTurn, "promised a-1"},
		{"a lower prepare is refused at once", prepare(bal(9, 1)), Done, "refused"},
		{"a higher accept waits", accept(bal(11, 1)), AwaitTurn, "accepted"},
		{"the same accept waits, and is acknowledged when it is durable", accept(bal(10, 1)), AwaitTurn, "accepted"},
		{"a lower accept is refused at once", accept(bal(9, 1)), Done, "refused"},
		{"a Look returns the durable record", Message{Phase: Look}, LoadRecord, "shown a-1"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := newCopy(100, Stamp{})
			writer := c.a.Begin("k", accept(bal(10, 1)))
			if s := writer.Step(); s != LoadRecord {
				t.Fatalf("the accept's first step is %d, want LoadRecord", s)
			}
			writer.Loaded(Record{})
			if s := writer.Step(); s != StoreRecord {
				t.Fatalf("the accept's second step is %d, want StoreRecord", s)
			}
			if c.a.CanPrepareNow("k", 11) || !c.a.CanPrepareNow("another key", 11) || c.a.CanPrepareNow("another key", 100) {
				t.Error("CanPrepareNow is wrong; want true only if the key is unlocked and the time is below the ceiling")
			}
			noWaitMsg := tc.msg
			noWaitMsg.NoWait = true
			noWaitReq := c.a.Begin("k", noWaitMsg)
			if s := noWaitReq.Step(); tc.wantStep == AwaitTurn && (s != Done || noWaitReq.Answer().Reply != 0) {
				t.Fatalf("non-blocking request: step %d, answer %+v; want Done and no answer", s, noWaitReq.Answer())
			}
			q := c.a.Begin("k", tc.msg)
			if s := q.Step(); s != tc.wantStep {
				t.Fatalf("step %d, want %d", s, tc.wantStep)
			}
			other := c.a.Begin("another key", prepare(bal(9, 1)))
			if s := other.Step(); s != LoadRecord {
				t.Errorf("a request of another key waits too: step %d", s)
			}
			c.disk = *writer.Message.Record
			writer.Stored()
			if writer.Step() != Done || writer.Answer().Reply != Accepted {
				t.Fatalf("the accept returned %+v, want Accepted", writer.Answer())
			}
			for q.Step() != Done {
				switch q.Step() {
				case LoadRecord:
					q.Loaded(c.disk)
				case StoreRecord:
					q.Stored()
				default:
					t.Fatalf("the request is still waiting after the accept finished: step %d", q.Step())
				}
			}
			got := q.Answer().Reply.String()
			if b := q.Answer().Record.Ballot; !b.IsZero() {
				got += " " + b.String()
			}
			if got != tc.wantAnswer {
				t.Errorf("answer %q, want %q", got, tc.wantAnswer)
			}
		})
	}
}

func TestFailedAcceptIsHiddenButRemembered(t *testing.T) {
	c := newCopy(100, bal(3, 1))
	q := c.a.Begin("k", accept(bal(10, 1)))
	q.Step()
	q.Loaded(c.disk)
	if s := q.Step(); s != StoreRecord {
		t.Fatalf("step %d", s)
	}
	q.Fail()
	if q.Step() != Done || q.Answer().Reply != 0 {
		t.Errorf("a failed request returned %+v, want no answer", q.Answer())
	}
	if a := c.ask(Message{Phase: Look}); a.Record.Ballot != bal(3, 1) {
		t.Errorf("Look returned ballot %v, want the ballot on disk", a.Record.Ballot)
	}
	if a := c.ask(prepare(bal(9, 1))); a.Reply != Refused {
		t.Errorf("a prepare below the failed accept's ballot got %v, want Refused", a.Reply)
	}
	c.disk.Ballot = bal(10, 1) // the record was written after all
	if a := c.ask(accept(bal(10, 1))); a.Reply != Accepted {
		t.Errorf("the repeated accept got %v, want Accepted", a.Reply)
	}
	if c.disk.Kind != None {
		t.Error("the repeated accept rewrote a record that was already on disk")
	}
}

func TestPromisesSurviveRestart(t *testing.T) {
	c := newCopy(100, Stamp{})
	c.ask(prepare(bal(99, 1)))
	c.a = NewAcceptor(100)
	for _, m := range []Message{prepare(bal(98, 1)), accept(bal(98, 1)), prepare(bal(99, 2))} {
		if a := c.ask(m); a.Reply != Refused || a.Bound != bal(100, 0) {
			t.Errorf("%v at %v after a restart: %+v, want it refused by the floor", m.Phase, m.ballot(), a)
		}
	}
	c.a.CeilingRaised(200)
	if a := c.ask(prepare(bal(100, 1))); a.Reply != Promised {
		t.Errorf("a prepare above the floor got %v, want Promised", a.Reply)
	}
}

func TestFloorNeverExceedsCeiling(t *testing.T) {
	a := NewAcceptor(0)
	a.CeilingRaised(100)
	a.RaiseFloor(200)
	if a.Floor() != 100 {
		t.Errorf("floor %v, ceiling %v; want them equal", a.Floor(), a.Ceiling())
	}
	a.CeilingRaised(50)
	if a.Ceiling() != 100 {
		t.Errorf("the ceiling fell to %v", a.Ceiling())
	}
}

func TestFloorRisesWithTime(t *testing.T) {
	a := NewAcceptor(0)
	now := TimeOf(time.UnixMilli(1_000_000))
	a.CeilingRaised(now.Add(time.Second))
	a.Tick(now)
	if want := now.Add(-PromiseWindow); a.Floor() != want {
		t.Errorf("floor %v, want %v", a.Floor(), want)
	}
	a.Tick(Time(5)) // a time close to zero
	if want := now.Add(-PromiseWindow); a.Floor() != want {
		t.Errorf("floor %v after an early time, want %v", a.Floor(), want)
	}
}

func TestRedundantPromisesAreForgotten(t *testing.T) {
	c := newCopy(100, Stamp{})
	c.ask(prepare(bal(10, 1)))
	if n := c.a.Promises(); n != 1 {
		t.Fatalf("%d promises are remembered, want 1", n)
	}
	c.ask(accept(bal(10, 1)))
	if n := c.a.Promises(); n != 0 {
		t.Errorf("%d promises are remembered, want 0: the accepted record makes the promise redundant", n)
	}
	if c.loads != 1 {
		t.Errorf("a write cost %d reads of the record, want 1", c.loads)
	}
	c.ask(prepare(bal(20, 1)))
	c.a.RaiseFloor(21)
	if n := c.a.Promises(); n != 0 {
		t.Errorf("%d promises are remembered, want 0: the floor makes the promise redundant", n)
	}
	c.ask(learn(bal(30, 1), 25))
	c.ask(prepare(bal(5, 1)))
	if n := c.a.Promises(); n != 0 {
		t.Errorf("%d keys are remembered with no promise", n)
	}
}

func TestTooManyPromisesRaiseTheFloor(t *testing.T) {
	a := NewAcceptor(0)
	a.maxKeys = 100
	a.CeilingRaised(1 << 40)
	for i := range 1000 {
		q := a.Begin(fmt.Sprint(i), prepare(bal(1000+i, 1)))
		q.Step()
		q.Loaded(Record{})
		if q.Step(); q.Answer().Reply != Promised {
			t.Fatalf("promise %d: %+v", i, q.Answer())
		}
		if a.Promises() > a.maxKeys {
			t.Fatalf("%d promises are remembered, limit %d", a.Promises(), a.maxKeys)
		}
	}
	for i := range 1000 { // every promise still holds: it is either remembered or covered by the floor
		q := a.Begin(fmt.Sprint(i), accept(bal(999+i, 2)))
		if q.Step() != Done || q.Answer().Reply != Refused {
			t.Fatalf("an accept below promise %d is not refused: %+v", i, q.Answer())
		}
	}
}

func TestDamagedCopyGivesNoAnswer(t *testing.T) {
	unconditional := prepare(bal(10, 1))
	unconditional.Unconditional = true
	for _, tc := range []struct {
		name       string
		m          Message
		wantAnswer bool
	}{
		{"prepare", prepare(bal(10, 1)), false},
		{"look", Message{Phase: Look}, false},
		{"accept", accept(bal(10, 1)), false},
		{"learn", learn(bal(10, 1), 5), false},
		{"prepare of an unconditional write", unconditional, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			a := NewAcceptor(0)
			a.CeilingRaised(100)
			q := a.Begin("k", tc.m)
			if s := q.Step(); s != LoadRecord {
				t.Fatalf("step %d", s)
			}
			if got := q.Unreadable(); got != tc.wantAnswer {
				t.Fatalf("Unreadable() = %v, want the opposite", got)
			}
			if q.Step() != Done {
				t.Fatal("the request has not finished; want step Done")
			}
			if got := q.Answer(); (got.Reply != 0) != tc.wantAnswer || got.Damaged != tc.wantAnswer {
				t.Errorf("answer %+v", got)
			}
			next := a.Begin("k", prepare(bal(20, 1)))
			if s := next.Step(); s != LoadRecord {
				t.Errorf("the key's lock was not released: step %d, want LoadRecord", s)
			}
		})
	}
}

// Fetching the value for a Learn may be slow. While the Learn holds the key's lock, it stays valid even if the floor
// passes its evidence time.
func TestLearnIsCheckedBeforeItsValueIsFetched(t *testing.T) {
	a := NewAcceptor(0)
	a.CeilingRaised(100)
	q := a.Begin("k", learn(bal(5, 1), 20))
	q.Step()
	q.Loaded(Record{Ballot: bal(3, 1), Kind: Data})
	if step := q.Step(); step != StoreRecord {
		t.Fatalf("Learn above the floor: step %v, want StoreRecord", step)
	}
	a.RaiseFloor(50)
	late := a.Begin("k", accept(bal(60, 1)))
	if step := late.Step(); step != AwaitTurn {
		t.Errorf("accept during the Learn's fetch: step %v, want AwaitTurn", step)
	}
	look := a.Begin("k", Message{Phase: Look})
	look.Step()
	look.Loaded(Record{Ballot: bal(3, 1), Kind: Data})
	if look.Step(); look.Answer().Record.Ballot != bal(3, 1) {
		t.Errorf("Look during the Learn's fetch: got %+v, want the old record", look.Answer())
	}
	q.Stored()
	if q.Step(); q.Answer().Reply != Accepted {
		t.Errorf("the Learn returned %+v, want Accepted", q.Answer())
	}
}

// A node that rejoins a partition discards its old copies. The acceptor must forget that they were stored, but must
// keep its promises.
func TestForgetKeepsOnlyPromises(t *testing.T) {
	for _, midRequest := range []bool{false, true} {
		c := newCopy(100, bal(5, 1))
		c.ask(prepare(bal(8, 1)))
		q := c.a.Begin("k", learn(bal(5, 1), 50))
		if midRequest {
			q.Step()
			q.Loaded(c.disk) // the request now holds the key's lock and has read the record
		}
		c.a.Forget(func(k string) bool { return k == "k" })
		if midRequest {
			c.run(&q)
		}
		c.disk = Record{}
		if a := c.ask(learn(bal(5, 1), 50)); a.Reply != Accepted || c.disk.Ballot != bal(5, 1) {
			t.Errorf("Learn after Forget (mid-request: %v): got %+v with %v on disk; want the record stored", midRequest, a, c.disk.Ballot)
		}
		if a := c.ask(prepare(bal(7, 1))); a.Reply != Refused {
			t.Errorf("prepare below the promise after Forget (mid-request: %v): got %+v, want Refused", midRequest, a)
		}
	}
}
