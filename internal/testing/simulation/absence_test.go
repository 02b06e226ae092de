package simulation

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/register"
)

// An absence says how a node goes away and comes back.
type absence struct {
	name        string
	crashes     bool
	clockStops  bool          // its wall clock stands still, and is corrected some time after the return
	clockOffset time.Duration // error of its wall clock after the return
	twice       bool          // it goes away once more before its copies are repaired
}

// A firstContact is the first operation that touches an absent node's copies after the node returns.
type firstContact struct {
	name string
	run  func(s *script)
}

// TestDeletedKeysStayDeletedAfterAYearsAbsence checks that a node cannot bring back keys that were deleted
// while it was away. Each tombstone must stay until the node is back. After that, all traces of the deleted key must
// disappear from every disk.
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
	contacts := []firstContact{
		{"a read by every majority", (*script).readByEveryMajority},
		{"a write by every majority", (*script).writeByEveryMajority},
		{"repairers", (*script).repairAll},
	}
	seed := uint64(0)
	for _, abs := range absences {
		for _, first := range contacts {
			for absentIndex := range 3 {
				seed++
				t.Run(fmt.Sprintf("%s/%s/node %d", abs.name, first.name, absentIndex+1), func(t *testing.T) {
					s := newScript(t, seed, absentIndex)
					s.prepareKeys()
					s.passYear(abs)
					s.bringBack(abs)
					first.run(s)
					s.repairAll()
					s.purgeAll()
					s.simulateUntil("no disk has a trace of a deleted key", s.findRemains)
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
	for key := range numScriptKeys {
		if key != keyCreatedAndDeleted {
			s.mustPut(pick(s.rng, s.nodes...), key, put)
		}
	}
	s.mustDelete(pick(s.rng, s.nodes...), keyDeletedLast)
	s.began = s.absentNode.clock.Time(s.wallClock(s.absentNode))
	s.repairAll()
	for key, c := range s.checkers {
		s.oldRecords[key] = s.stored(s.absentNode, key)
		s.oldRecords[key].Value.Inline = []byte(c.values[s.want[key]])
	}
}

// passYear lets a year pass for the nodes that stay, while clients write and delete.
func (s *script) passYear(abs absence) {
	s.beginAbsence(s.absentNode, abs.crashes, abs.clockStops)
	changes := map[int]func(){
		0: func() { s.mustDelete(s.others[0], keyDeleted); s.mustDelete(s.others[1], keyDeletedTwice) },
		1: func() { s.mustPut(s.others[0], keyCreatedAndDeleted, put) },
		2: func() { s.mustDelete(s.others[1], keyReplaced) },
		4: func() { s.mustPut(s.others[1], keyDeletedTwice, putIfAbsent) },
		5: func() { s.mustDelete(s.others[0], keyCreatedAndDeleted) },
		7: func() { s.mustDelete(s.others[0], keyDeletedTwice) },
		9: func() { s.mustPut(s.others[0], keyReplaced, putIfAbsent) },
	}
	for month := range 12 {
		if fn := changes[month]; fn != nil {
			fn()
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
	s.skipTime(32*24*time.Hour + s.randDuration(48*time.Hour))
	s.runFor(2 * clockLagMax)
	s.repairAndPurge(s.others)
	s.runFor(3 * workInterval)
	s.checkReads(s.others...)
	for key, c := range s.checkers {
		for _, n := range s.others {
			if rec := s.stored(n, key); rec.Present() != (s.want[key] != 0) || rec.Ballot.IsZero() && c.chosen.Kind == register.Tombstone {
				s.t.Fatalf("%v holds a %v of %s; want live keys to keep their value, and deleted keys their tombstone until %v is back", n.id, rec.Kind, c.key, s.absentNode.id)
			}
		}
	}
}

// repairAndPurge makes each of the given nodes repair and purge every key.
func (s *script) repairAndPurge(nodes []*node) {
	for _, c := range s.checkers {
		for _, n := range nodes {
			if n.up {
				s.world.repairCopy(n, c, n.id)
				s.proveTombstone(n, c)
			}
		}
	}
}

// bringBack brings the absent node back with its old copies.
func (s *script) bringBack(abs absence) {
	s.returnNode(abs)
	if abs.twice {
		s.runOp(s.absentNode, keyKept, read) // reading any other key might update the node's outdated copy
		s.checkOldCopies()
		s.beginAbsence(s.absentNode, !abs.crashes, false)
		for range 3 {
			s.passMonth()
		}
		s.returnNode(abs)
	}
	s.checkOldCopies()
	if !abs.clockStops {
		return
	}
	s.checkReads(s.nodes...)
	s.runFor(workInterval)
	if got, want := s.absentNode.skipped, s.skipped; got != want {
		s.t.Fatalf("the clock of %v is still %v behind", s.absentNode.id, want-got)
	}
}

// returnNode ends the absence, and shifts the node's wall clock by abs.clockOffset.
func (s *script) returnNode(abs absence) {
	s.absentNode.clockOffset += abs.clockOffset
	s.endAbsence(s.absentNode)
}

// checkOldCopies checks that the node has come back with its old copies. Otherwise the rest of the test would prove
// nothing.
func (s *script) checkOldCopies() {
	s.t.Helper()
	for key := range numScriptKeys {
		if got, want := s.stored(s.absentNode, key), s.oldRecords[key]; got.Ballot != want.Ballot || got.Kind != want.Kind {
			s.t.Fatalf("%v comes back with a %v at %v of %s; want the %v at %v that it held", s.absentNode.id, got.Kind, got.Ballot, s.checkers[key].key, want.Kind, want.Ballot)
		}
	}
}

// forEachMajority cuts off each of the other two nodes in turn, so that a majority must include the returned node. Each
// time, it calls the given function for both nodes that remain connected.
func (s *script) forEachMajority(fn func(n *node)) {
	for i, isolated := range s.others {
		isolated.away = true
		fn(s.absentNode)
		fn(s.others[1-i])
		isolated.away = false
	}
}

func (s *script) readByEveryMajority() { s.forEachMajority(func(n *node) { s.checkReads(n) }) }

func (s *script) writeByEveryMajority() {
	s.forEachMajority(func(n *node) {
		for _, key := range []int{keyDeleted, keyCreatedAndDeleted, keyDeletedLast} {
			s.mustDelete(n, key)
		}
		s.mustPut(n, keyDeletedTwice, putIfAbsent)
		s.mustDelete(n, keyDeletedTwice)
	})
}

// repairAll runs repairs until all copies are equal. Then every node reads every key.
func (s *script) repairAll() {
	s.t.Helper()
	s.simulateUntil("all copies are the same", func() (missing string) {
		for _, c := range s.checkers {
			for _, n := range s.nodes {
				s.world.repairCopy(n, c, n.id)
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
		var listed [numScriptKeys]bool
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
		for key, present := range listed {
			if present != (s.want[key] != 0) {
				s.t.Fatalf("%v lists %s as having a value: %v; want value %d (0 means none)", n.id, s.checkers[key].key, present, s.want[key])
			}
		}
	}
}

// purgeAll purges all tombstones, which can take hours on the wall clocks. A purge waits for the nodes' hybrid clocks
// to advance. But a wall clock that was ahead has pulled all hybrid clocks forward, and they stand still until the
// other wall clocks catch up.
func (s *script) purgeAll() {
	s.t.Helper()
	const rounds = 10
	for range rounds {
		s.repairAndPurge(s.nodes)
		s.runFor(workInterval)
		s.skipTime(6 * time.Hour)
		s.runFor(3 * workInterval)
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
func (s *script) findRemains() (problem string) {
	for _, n := range s.nodes {
		n.store.RequestCheckpoint()
		s.world.scheduleBackground(n)
		if !n.scrubbing {
			s.scrub(n) // after its pass, the index drops the names of purged keys
		}
		s.maintainIndex(n)
		for key, c := range s.checkers {
			if path := s.findFile(n, ".", string(c.key)); path != "" && s.want[key] == 0 {
				return fmt.Sprintf("%v has a trace of %s in %s", n.id, c.key, path)
			}
		}
	}
	return ""
}

// findFile returns a file that has the text in its path or its contents.
func (s *script) findFile(n *node, dir, text string) string {
	for _, path := range n.disk.Names(dir) {
		path = strings.TrimPrefix(path, "./")
		if strings.Contains(path, text) || strings.Contains(string(n.disk.Bytes(path)), text) {
			return path
		}
		if match := s.findFile(n, path, text); match != "" {
			return match
		}
	}
	return ""
}

// deliverLateMessages delivers messages that were delayed for the whole year: an Accept and a Learn with the old record
// of each deleted key. Every node must refuse them.
func (s *script) deliverLateMessages() {
	s.t.Helper()
	for key, c := range s.checkers {
		if s.want[key] != 0 || s.oldRecords[key].Ballot.IsZero() {
			continue
		}
		for _, n := range s.nodes {
			for _, m := range []register.Message{
				{Phase: register.Accept, Record: &s.oldRecords[key]},
				{Phase: register.Learn, Record: &s.oldRecords[key], Evidence: s.began},
			} {
				m.To, m.Epoch = n.id, s.tables[0].Sets[c.part].Epoch
				reply := register.Reply(0)
				s.handleMessage(n, c, m, func(a register.Answer, _ error) { reply = a.Reply })
				s.simulateUntil("a late message is answered", func() string {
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
	for key := range numScriptKeys {
		if s.want[key] == 0 {
			s.mustPut(s.absentNode, key, putIfAbsent)
		}
	}
	s.repairAll()
	s.mustDelete(s.absentNode, keyDeleted)
	s.repairAll()
}
