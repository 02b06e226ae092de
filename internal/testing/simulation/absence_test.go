package simulation

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/inventory"
	"github.com/estorajed/estorajed/internal/register"
)

// An absence says how a node goes away and comes back.
type absence struct {
	name        string
	crashes     bool
	clockStops  bool          // its wall clock stands still, and is corrected some time after the return
	clockOffset time.Duration // error of its wall clock after the return
	twice       bool          // it goes away once more before its copies are repaired
}

// A contact is the first operation that touches the node's copies after the node returns.
type contact struct {
	name string
	run  func(s *script)
}

// TestDeletedKeysStayDeletedAfterAYearsAbsence checks that a returned node cannot bring back what was deleted
// meanwhile. All traces of a deleted key must disappear from every disk, but its tombstone must stay until the node is
// back.
func TestDeletedKeysStayDeletedAfterAYearsAbsence(t *testing.T) {
	absences := []absence{
		{name: "crashed", crashes: true},
		{name: "cut off"},
		{name: "crashed, and its clock stood still", crashes: true, clockStops: true},
		{name: "cut off, and its clock stood still", clockStops: true},
		{name: "crashed, and its clock is nearly a day ahead", crashes: true, clockOffset: 20 * time.Hour},
		{name: "cut off, and its clock is nearly a day behind", clockOffset: -20 * time.Hour},
		{name: "crashed, twice", crashes: true, twice: true},
		{name: "cut off, twice", twice: true},
	}
	contacts := []contact{
		{"a read by every majority", (*script).readByEveryMajority},
		{"a write by every majority", (*script).writeByEveryMajority},
		{"repairers", (*script).repair},
	}
	seed := uint64(0)
	for _, how := range absences {
		for _, first := range contacts {
			for lost := range 3 {
				seed++
				t.Run(fmt.Sprintf("%s/%s/node %d", how.name, first.name, lost+1), func(t *testing.T) {
					s := newScript(t, seed, lost)
					s.prepareKeys()
					s.passYear(how)
					s.bringBack(how)
					first.run(s)
					s.repair()
					s.purgeAll()
					s.waitUntil("no disk has a trace of a deleted key", s.findRemains)
					s.deliverLateMessages()
					s.recreateKeys()
					s.finalCheck()
					s.checkHistory()
					s.checkInvariants()
				})
			}
		}
	}
}

// prepareKeys writes the keys before the node goes away.
func (s *script) prepareKeys() {
	for key := range scriptKeys {
		if key != createdAndDeleted {
			s.mustPut(pick(s.rng, s.nodes...), key, put)
		}
	}
	s.mustDelete(pick(s.rng, s.nodes...), deletedLast)
	s.began = s.lost.clock.Time(s.wallClock(s.lost))
	s.repair()
	for key, c := range s.checkers {
		s.old[key] = s.stored(s.lost, key)
		s.old[key].Value.Inline = []byte(c.values[s.want[key]])
	}
}

// passYear lets a year pass for the nodes that stay, while clients write and delete.
func (s *script) passYear(how absence) {
	s.goAway(s.lost, how.crashes, how.clockStops)
	changes := map[int]func(){
		0: func() { s.mustDelete(s.others[0], deleted); s.mustDelete(s.others[1], deletedTwice) },
		1: func() { s.mustPut(s.others[0], createdAndDeleted, put) },
		2: func() { s.mustDelete(s.others[1], replaced) },
		4: func() { s.mustPut(s.others[1], deletedTwice, putIfAbsent) },
		5: func() { s.mustDelete(s.others[0], createdAndDeleted) },
		7: func() { s.mustDelete(s.others[0], deletedTwice) },
		9: func() { s.mustPut(s.others[0], replaced, putIfAbsent) },
	}
	for month := range 12 {
		if do := changes[month]; do != nil {
			do()
		}
		s.passMonth()
		if month == 6 {
			s.crash(s.others[1])
			s.start(s.others[1])
		}
	}
	if s.skipped < 365*24*time.Hour {
		s.t.Fatalf("only %v have passed, want a year", s.skipped)
	}
}

// passMonth lets about a month pass for the nodes that stay, while they purge and repair.
func (s *script) passMonth() {
	s.t.Helper()
	s.skipTime(32*24*time.Hour + s.upTo(48*time.Hour))
	s.runFor(2 * clockLagMax)
	s.repairAndPurge(s.others)
	s.runFor(3 * workPeriod)
	s.checkReads(s.others...)
	for key, c := range s.checkers {
		for _, n := range s.others {
			if rec := s.stored(n, key); rec.Present() != (s.want[key] != 0) || rec.Ballot.IsZero() && c.chosen.Kind == register.Tombstone {
				s.t.Fatalf("%v holds a %v of %s; want live keys to keep their value, and deleted keys their tombstone until %v is back", n.id, rec.Kind, c.key, s.lost.id)
			}
		}
	}
}

// repairAndPurge makes each of the given nodes repair and purge every key.
func (s *script) repairAndPurge(nodes []*node) {
	for _, c := range s.checkers {
		for _, n := range nodes {
			if n.up {
				s.world.repair(n, c, n.id)
				s.purgeOne(n, c)
			}
		}
	}
}

// bringBack brings the node back with its old copies.
func (s *script) bringBack(how absence) {
	s.returnNode(how)
	if how.twice {
		s.do(s.lost, kept, read) // reading any other key might update the node's outdated copy
		s.checkOldCopies()
		s.goAway(s.lost, !how.crashes, false)
		for range 3 {
			s.passMonth()
		}
		s.returnNode(how)
	}
	s.checkOldCopies()
	if !how.clockStops {
		return
	}
	s.checkReads(s.nodes...)
	s.runFor(workPeriod)
	if got, want := s.lost.skipped, s.skipped; got != want {
		s.t.Fatalf("the clock of %v is still %v behind", s.lost.id, want-got)
	}
}

// returnNode ends the absence, with the given error of the wall clock.
func (s *script) returnNode(how absence) {
	s.lost.clockOffset += how.clockOffset
	s.comeBack(s.lost)
}

// checkOldCopies checks that the node has come back with its old copies. Otherwise the rest of the test would prove
// nothing.
func (s *script) checkOldCopies() {
	s.t.Helper()
	for key := range scriptKeys {
		if got, want := s.stored(s.lost, key), s.old[key]; got.Ballot != want.Ballot || got.Kind != want.Kind {
			s.t.Fatalf("%v comes back with a %v at %v of %s; want the %v at %v that it held", s.lost.id, got.Kind, got.Ballot, s.checkers[key].key, want.Kind, want.Ballot)
		}
	}
}

// everyMajority cuts off each of the other two nodes in turn, so that a majority must include the returned node. Each
// time, it calls the given function for both nodes that remain connected.
func (s *script) everyMajority(do func(n *node)) {
	for i, out := range s.others {
		out.away = true
		do(s.lost)
		do(s.others[1-i])
		out.away = false
	}
}

func (s *script) readByEveryMajority() { s.everyMajority(func(n *node) { s.checkReads(n) }) }

func (s *script) writeByEveryMajority() {
	s.everyMajority(func(n *node) {
		for _, key := range []int{deleted, createdAndDeleted, deletedLast} {
			s.mustDelete(n, key)
		}
		s.mustPut(n, deletedTwice, putIfAbsent)
		s.mustDelete(n, deletedTwice)
	})
}

// repair runs repairs until all copies are equal. Then every node reads every key.
func (s *script) repair() {
	s.t.Helper()
	s.waitUntil("all copies are the same", func() (missing string) {
		for _, c := range s.checkers {
			for _, n := range s.nodes {
				s.world.repair(n, c, n.id)
			}
		}
		for key, c := range s.checkers {
			first := s.stored(s.nodes[0], key)
			for _, n := range s.nodes[1:] {
				if rec := s.stored(n, key); rec.Ballot != first.Ballot {
					return fmt.Sprintf("%v holds a %v at %v of %s, %v a %v at %v", n.id, rec.Kind, rec.Ballot, c.key, s.nodes[0].id, first.Kind, first.Ballot)
				}
			}
		}
		return ""
	})
	s.checkReads(s.nodes...)
	s.checkListings()
}

// checkListings checks that each store lists exactly the keys that have a value.
func (s *script) checkListings() {
	s.t.Helper()
	for _, n := range s.nodes {
		var listed [scriptKeys]bool
		for part := range partCount {
			err := n.store.Each(part, func(e inventory.Entry) error {
				i := slices.IndexFunc(s.checkers, func(c *checker) bool { return c.key == e.Key })
				listed[i] = listed[i] || e.Kind == register.Data
				return nil
			})
			if err != nil {
				s.t.Fatal(err)
			}
		}
		for key, there := range listed {
			if there != (s.want[key] != 0) {
				s.t.Fatalf("%v lists %s as having a value: %v; want value %d (0 means none)", n.id, s.checkers[key].key, there, s.want[key])
			}
		}
	}
}

// purgeAll purges all tombstones, which can take hours of simulated time. A wall clock that was ahead has also advanced
// the other nodes' hybrid clocks. Those clocks then stand still until the wall clocks catch up.
func (s *script) purgeAll() {
	s.t.Helper()
	const turns = 10
	for range turns {
		s.repairAndPurge(s.nodes)
		s.runFor(workPeriod)
		s.skipTime(6 * time.Hour)
		s.runFor(3 * workPeriod)
	}
	for key, c := range s.checkers {
		for _, n := range s.nodes {
			if rec := s.stored(n, key); s.want[key] == 0 && !rec.Ballot.IsZero() {
				s.t.Fatalf("%v still holds a %v of %s; want it purged", n.id, rec.Kind, c.key)
			}
		}
	}
	s.checkReads(s.nodes...)
	s.checkListings()
}

// findRemains searches all disks, including the journals, for traces of deleted keys. It describes the first trace that
// it finds, or returns "" if there is none.
func (s *script) findRemains() (left string) {
	for _, n := range s.nodes {
		n.store.RequestCheckpoint()
		s.world.scheduleBackground(n)
		for key, c := range s.checkers {
			if path := s.find(n, ".", string(c.key)); path != "" && s.want[key] == 0 {
				return fmt.Sprintf("%v has a trace of %s in %s", n.id, c.key, path)
			}
		}
	}
	return ""
}

// find returns a file that has the text in its path or its contents.
func (s *script) find(n *node, dir, text string) string {
	for _, path := range n.disk.Names(dir) {
		path = strings.TrimPrefix(path, "./")
		if strings.Contains(path, text) || strings.Contains(string(n.disk.Bytes(path)), text) {
			return path
		}
		if in := s.find(n, path, text); in != "" {
			return in
		}
	}
	return ""
}

// deliverLateMessages delivers messages that were delayed for the whole year: an Accept and a Learn with the old record
// of each deleted key. Every node must refuse them.
func (s *script) deliverLateMessages() {
	s.t.Helper()
	for key, c := range s.checkers {
		if s.want[key] != 0 || s.old[key].Ballot.IsZero() {
			continue
		}
		for _, n := range s.nodes {
			for _, m := range []register.Message{
				{Phase: register.Accept, Record: &s.old[key]},
				{Phase: register.Learn, Record: &s.old[key], Evidence: s.began},
			} {
				m.To, m.Epoch = n.id, s.tables[0].Sets[c.part].Epoch
				reply := register.Reply(0)
				s.ask(n, c, m, func(a register.Answer, _ error) { reply = a.Reply })
				s.waitUntil("a late message is answered", func() string {
					if reply == 0 {
						return "no answer"
					}
					return ""
				})
				if reply != register.Refused {
					s.t.Errorf("a late %v of %s at %v got the reply %v, want a refusal", m.Phase, c.key, n.id, reply)
				}
			}
		}
	}
	s.checkReads(s.nodes...)
	s.checkListings()
}

// recreateKeys checks that a key that was deleted and purged behaves like a new one.
func (s *script) recreateKeys() {
	for key := range scriptKeys {
		if s.want[key] == 0 {
			s.mustPut(s.lost, key, putIfAbsent)
		}
	}
	s.repair()
	s.mustDelete(s.lost, deleted)
	s.repair()
}
