package simulation

import (
	"fmt"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// A checker verifies the invariants of one key. It sees all nodes at once, so it knows every version that was created,
// and where each became durable.
//
// This file uses three terms. A record is chosen once a quorum holds it durably. A tombstone is proven once all
// replicas are known to hold it, and may then be purged. A blind write replaces a state that is too damaged to be read.
type checker struct {
	key     key.Key
	hash    uint64
	part    int
	members []ring.NodeID
	cold    bool

	records     map[register.Stamp]*register.Record // by version
	namedParent map[register.Stamp]register.Stamp   // by version: the predecessor that the record itself names
	parent      map[register.Stamp]register.Stamp   // by version: the real predecessor, even if that was purged
	tombstones  []register.Record                   // the proven tombstones, sorted by ballot
	// holders tracks which nodes durably held a ballot's record in an epoch. Each value has one bit per node.
	holders        map[epochBallot]uint16
	everHeld       map[register.Stamp]uint16         // by ballot: the nodes that have held its record, in any epoch
	proposed       map[register.Stamp]register.Stamp // by ballot: the version that replicas were told to store
	chosen         register.Record                   // the chosen record with the highest ballot
	newestReturned register.Stamp                    // the newest version returned to any client
	knownVersions  []register.Stamp                  // versions of all values that clients have seen; used in If-Match
	values         []string                          // contents by value number; number 0 means no value
	versions       map[int32]register.Stamp          // by value number: the version that clients saw with the value
	damaged        uint16                            // bitmask of the nodes whose copy was damaged
	noEffect       map[register.Stamp]string         // by operation ID: why its client was told that it had no effect
	blindWrites    map[register.Stamp]bool           // versions that replaced a state that could not be read
}

// An epochBallot identifies a ballot within one epoch of the key's replica set. The ballot's record is chosen once a
// quorum of that set holds it.
type epochBallot struct {
	ballot register.Stamp
	epoch  uint64
}

func newChecker(w *world, i int) *checker {
	name := fmt.Sprintf("k%d", i)
	hash := xxhash.Sum64String(name)
	if w.profile.leaves > 0 { // the low bits of a hash choose the leaf
		hash = hash>>16<<16 | uint64(i/partCount%w.profile.leaves)
	}
	c := &checker{
		key: key.Key(name), hash: hash, part: i % partCount, cold: i >= w.profile.keys, values: []string{""},
		records: make(map[register.Stamp]*register.Record), parent: make(map[register.Stamp]register.Stamp), namedParent: make(map[register.Stamp]register.Stamp),
		holders: make(map[epochBallot]uint16), proposed: make(map[register.Stamp]register.Stamp), noEffect: make(map[register.Stamp]string),
		versions: make(map[int32]register.Stamp), blindWrites: make(map[register.Stamp]bool), everHeld: make(map[register.Stamp]uint16),
	}
	c.members = w.tables[0].Sets[c.part].Current
	return c
}

// newValue generates a value that is unique among the key's writes.
func (c *checker) newValue(w *world) (number int32, content string) {
	number = int32(len(c.values))
	content = fmt.Sprintf("%s=%d", c.key, number)
	if w.percent(5) {
		content = strings.Repeat(content, 1+w.rng.IntN(200))
	}
	c.values = append(c.values, content)
	return number, content
}

func valueOf(content string) register.Value {
	return register.Value{Length: int64(len(content)), Sum: xxhash.Sum64String(content)}
}

// namedParent returns the version that a record names as its predecessor. It returns zero if the key had no record
// before.
func namedParent(r *register.Record) register.Stamp {
	if len(r.History) == 0 || r.History[0].Operation.IsZero() {
		return register.Stamp{}
	}
	return r.History[0].Version
}

// checkSubmitted checks a record that a replica is told to store. At all replicas, a given ballot must carry the same
// version, and a given version must have the same content.
func (w *world) checkSubmitted(n *node, c *checker, r *register.Record) {
	if v, ok := c.proposed[r.Ballot]; ok && v != r.Version {
		w.fail("%s: ballot %v is used for both versions %v and %v", c.key, r.Ballot, v, r.Version)
	}
	c.proposed[r.Ballot] = r.Version
	if highest := n.durable[c]; r.Ballot.Less(highest) {
		w.fail("%v is told to store ballot %v of %s, but already holds the higher ballot %v", n.id, r.Ballot, c.key, highest)
	}
	w.noteFoldedStates(c, r.History)
	w.noteRecord(c, r)
}

// noteFoldedStates notes the states that exist only in a record's history, because a fold replaced them at once. Their
// contents come from the clients' operations.
func (w *world) noteFoldedStates(c *checker, history []register.HistoryEntry) {
	for i, h := range slices.Backward(history) {
		op := w.writes[h.Operation]
		if op == nil || i == len(history)-1 {
			continue // the entry stands for purged states, or its predecessor is not named
		}
		r := register.Record{Version: h.Version, Operation: h.Operation, History: history[i+1:], Kind: register.Tombstone}
		if op.kind.IsPut() {
			r.Kind, r.Value = register.Data, valueOf(c.values[op.value])
		}
		w.noteRecord(c, &r)
	}
}

// noteRecord notes a version's content and predecessor, which must be the same wherever the version appears.
func (w *world) noteRecord(c *checker, r *register.Record) {
	old, ok := c.records[r.Version]
	if !ok {
		record := *r
		c.records[r.Version], c.namedParent[r.Version], c.parent[r.Version] = &record, namedParent(r), c.realParent(r)
		if !c.parent[r.Version].Less(r.Version) {
			w.fail("%s: version %v is not newer than its predecessor %v", c.key, r.Version, c.parent[r.Version])
		}
		return
	}
	if old.Operation != r.Operation || old.Kind != r.Kind || old.Value.Sum != r.Value.Sum || c.namedParent[r.Version] != namedParent(r) {
		w.fail("%s: version %v is used for two different records: %+v and %+v", c.key, r.Version, *old, *r)
	}
}

// noteDurable notes that a record is known to be on a node's disk. Once a quorum of nodes has it, the record is chosen.
func (w *world) noteDurable(n *node, c *checker, r *register.Record) {
	if n.durable[c].Less(r.Ballot) {
		n.durable[c] = r.Ballot
	}
	if r.Ballot.IsZero() {
		return
	}
	c.everHeld[r.Ballot] |= 1 << n.id
	epoch := w.epochOf(n, c.part)
	if epoch == 0 {
		return
	}
	eb := epochBallot{r.Ballot, epoch}
	before := c.holders[eb]
	c.holders[eb] |= 1 << n.id
	if !w.isQuorum(c, epoch, before) && w.isQuorum(c, epoch, c.holders[eb]) {
		w.noteChosen(c, r)
	}
}

// checkAccepted checks a replica's claim that it has stored a record.
func (w *world) checkAccepted(n *node, c *checker, m *register.Message) {
	if m.Phase == register.Accept {
		w.noteDurable(n, c, m.Record)
	}
	if w.profile.moveInterval == 0 || m.Record == nil {
		return
	}
	if r, err := n.store.Head(c.key); err == nil && !n.disk.Crashed() && r.Ballot.Less(m.Record.Ballot) && n.purged[c].Less(m.Record.Ballot) {
		w.fail("%v has accepted ballot %v of %s, but its store holds the lower ballot %v", n.id, m.Record.Ballot, c.key, r.Ballot)
	}
}

// checkDiscarded fails the run if a node has discarded a partition, but still holds a record from before the discard.
func (w *world) checkDiscarded(n *node, c *checker, old *register.Record) {
	if r, err := n.store.Head(c.key); err == nil && r.Ballot == old.Ballot && n.durable[c] != old.Ballot {
		w.fail("%v has discarded its copies of partition %d, but still holds ballot %v of %s, which it accepted before the discard", n.id, c.part, old.Ballot, c.key)
	}
}

// isQuorum reports whether the nodes in a bitmask are a quorum of the key's replica set in the given epoch.
func (w *world) isQuorum(c *checker, epoch uint64, nodes uint16) bool {
	votes := w.tables[epoch-1].Sets[c.part].Votes()
	for _, n := range w.nodes {
		if nodes&(1<<n.id) != 0 {
			votes.Ack(n.id)
		}
	}
	return votes.Verdict() == ring.Won
}

// checkStoreRecord checks a store's answer, which must never be older than what the node has acknowledged.
func (w *world) checkStoreRecord(n *node, c *checker, r *register.Record) {
	w.checkCleared(n, n.store.Leaf(c.key))
	w.noteDiscards(n)
	if removed := r.Ballot.IsZero() && !n.removing[c].Less(n.durable[c]); r.Ballot.Less(n.durable[c]) && !removed {
		w.fail("%v has durably stored ballot %v of %s, but its store returns the lower ballot %v", n.id, n.durable[c], c.key, r.Ballot)
	}
	if !r.Ballot.IsZero() && r.Ballot.Less(n.purged[c]) {
		w.fail("%v returns ballot %v of %s, although it has purged a tombstone with the higher ballot %v", n.id, r.Ballot, c.key, n.purged[c])
	}
	if !r.Ballot.IsZero() && c.proposed[r.Ballot] != r.Version {
		w.fail("%v returns ballot %v with version %v for %s, but was never told to store that record", n.id, r.Ballot, r.Version, c.key)
	}
	w.noteDurable(n, c, r)
}

// checkStoreValue checks the bytes that a store returns.
func (w *world) checkStoreValue(n *node, c *checker, r *register.Record, bytes []byte) {
	w.checkStoreRecord(n, c, r)
	if op := w.writes[r.Operation]; op == nil || string(bytes) != c.values[op.value] {
		w.fail("%v returns %d bytes of %s that were never written as version %v", n.id, len(bytes), c.key, r.Version)
	}
}

// noteProof notes that a replica has learned that all replicas hold a tombstone. The tombstone may now be purged, so a
// later answer of 'no record' may really mean this tombstone.
func (w *world) noteProof(n *node, c *checker, req *register.Request, a *register.Answer) {
	if req.Message.Phase != register.Purge || a.Reply != register.Accepted {
		return
	}
	w.counts.Proofs++
	tombstone := *c.records[c.proposed[req.Message.Ballot]]
	tombstone.Ballot = req.Message.Ballot
	i, found := slices.BinarySearchFunc(c.tombstones, tombstone, func(a, b register.Record) int { return a.Ballot.Compare(b.Ballot) })
	if !found {
		c.tombstones = slices.Insert(c.tombstones, i, tombstone)
	}
}

// realParent returns the version of a record's real predecessor. A write that found no record may in fact follow a
// purged tombstone. In place of a predecessor, such a write stores the replicas' floor: the time up to which they may
// have purged tombstones. realParent then returns the newest proven tombstone at or below the floor.
func (c *checker) realParent(r *register.Record) (version register.Stamp) {
	if v := namedParent(r); !v.IsZero() || len(r.History) == 0 {
		return v
	}
	for i := range c.tombstones {
		if c.tombstones[i].Ballot.Time <= r.History[0].Version.Time {
			version = c.tombstones[i].Version
		}
	}
	return version
}

// resolveVersion returns the version that an operation's answer really means. A nonzero version is returned unchanged.
// The zero version ('no record') may stand for a purged tombstone. newestSeen is the newest version returned to any
// client before the operation began. A correct answer is never older than newestSeen, so resolveVersion picks the first
// proven tombstone that equals newestSeen or descends from it.
func (c *checker) resolveVersion(newestSeen, version register.Stamp) register.Stamp {
	if !version.IsZero() || newestSeen.IsZero() {
		return version
	}
	for i := range c.tombstones {
		if c.isAncestor(newestSeen, c.tombstones[i].Version) {
			return c.tombstones[i].Version
		}
	}
	return version
}

// effectiveVersion returns r.Version if r is a value or a tombstone. If r means 'no record', the replica may have
// purged a tombstone. The result is then the version of the newest proven tombstone, or zero if there is none.
func (c *checker) effectiveVersion(r *register.Record) register.Stamp {
	if r.Kind == register.None && len(c.tombstones) > 0 {
		return c.tombstones[len(c.tombstones)-1].Version
	}
	return r.Version
}

// checkDamage checks a copy that a store reports as damaged. Damage without a known cause fails the run.
func (w *world) checkDamage(n *node, c *checker, damage *register.DamageError) {
	if c.damaged&(1<<n.id) == 0 && !n.maybeSuspect[n.store.Leaf(c.key)] {
		w.fail("%v reports %s as damaged, but the run did not damage it: %v", n.id, c.key, damage)
	}
}

// checkRecovered checks the copies that a node holds after it has started.
func (w *world) checkRecovered(n *node) {
	for _, c := range w.checkers {
		if n.unscrubbed[c] {
			continue
		}
		r, err := n.store.Head(c.key)
		if err == nil {
			w.checkStoreRecord(n, c, &r)
		}
	}
}

// noteCopyLost notes that a node has lost its copy, which then no longer counts towards a quorum. Records that were
// already chosen stay chosen.
func (w *world) noteCopyLost(n *node, c *checker) {
	for eb, nodes := range c.holders {
		if !w.isQuorum(c, eb.epoch, nodes) {
			c.holders[eb] = nodes &^ (1 << n.id)
		}
	}
}

// checkStillChosen fails the run if a majority of the replicas lack the chosen state. Holding a successor counts as
// holding that state.
func (w *world) checkStillChosen(c *checker) {
	missing := 0
	for _, id := range c.members {
		n := w.node(id)
		if !n.up || n.unscrubbed[c] || n.disk.Crashed() {
			continue
		}
		r, err := n.store.Head(c.key)
		if n.disk.Crashed() {
			w.crashAndRestart(n)
			continue
		}
		missing += boolToInt(err == nil && !c.isConsistentWith(c.chosen.Version, c.chosen.Ballot, &r))
	}
	if missing > len(c.members)/2 {
		w.fail("%s: version %v is chosen, but %d of %d replicas hold neither it nor a successor", c.key, c.chosen.Version, missing, len(c.members))
	}
}

// noteChosen notes that a quorum has held r. It checks that r and c.chosen lie on one chain of versions. The record
// with the lower ballot must either be an ancestor of the other record, or have been replaced by a blind write.
// noteChosen also fails the run if r belongs to a write whose client was told 'no effect'.
func (w *world) noteChosen(c *checker, r *register.Record) {
	older, newer := &c.chosen, r
	if newer.Ballot.Less(older.Ballot) {
		older, newer = newer, older
	}
	w.logf("%s: CHOSEN ballot %v, version %v, a %v of operation %v", c.key, r.Ballot, r.Version, r.Kind, r.Operation)
	if !c.isAncestor(older.Version, newer.Version) && !c.overwritten(older.Version, older.Ballot, newer.Version) {
		w.fail("%s: chosen version %v (ballot %v) is lost: it is not an ancestor of chosen version %v (ballot %v)", c.key, older.Version, older.Ballot, newer.Version, newer.Ballot)
	}
	if reason := c.noEffect[r.Operation]; reason != "" {
		w.fail("%s: operation %v has an effect, but its client was told: %s", c.key, r.Operation, reason)
	}
	c.chosen = *newer
}

// overwritten reports whether a blind write may have replaced oldVersion, which was chosen at the given ballot.
//
// A blind write cannot name its real predecessor, so overwritten fills in that link. Among newVersion and its
// ancestors, it finds the earliest blind write whose version is later than the ballot (both are stamps). It then
// records in c.parent that this write follows oldVersion. The result is false if there is no such blind write.
//
// The blind write may already have a predecessor P in c.parent. The new link replaces the link to P, but P must stay in
// the chain. So oldVersion must descend from P, possibly through another blind write. Otherwise the result is false.
func (c *checker) overwritten(oldVersion, ballot, newVersion register.Stamp) bool {
	var first register.Stamp
	for ; !newVersion.IsZero(); newVersion = c.parent[newVersion] {
		if c.blindWrites[newVersion] && ballot.Less(newVersion) {
			first = newVersion
		}
	}
	if first.IsZero() {
		return false
	}
	if parent := c.parent[first]; !c.isAncestor(parent, oldVersion) && !c.overwritten(parent, parent, oldVersion) {
		return false
	}
	c.parent[first] = oldVersion
	return true
}

// isConsistentWith reports whether rec, a record from a node's store, has the given version or descends from it. It
// also returns true if a blind write has replaced that version, even if the blind write is not chosen yet.
func (c *checker) isConsistentWith(version, ballot register.Stamp, rec *register.Record) bool {
	newest := c.effectiveVersion(rec)
	return c.isAncestor(version, newest) || c.overwritten(version, ballot, newest)
}

// isAncestor reports whether candidate equals version or is one of its ancestors. The zero version is an ancestor of
// every version.
func (c *checker) isAncestor(candidate, version register.Stamp) bool {
	for ; !version.IsZero(); version = c.parent[version] {
		if version == candidate {
			return true
		}
	}
	return candidate.IsZero()
}

// checkReturned checks the version in an answer to a client: that version must be chosen. It must also equal newestSeen
// or descend from it. newestSeen is the newest version that any client had seen when the operation began.
func (w *world) checkReturned(c *checker, newestSeen, version register.Stamp, opName string) {
	if !c.isAncestor(newestSeen, version) {
		w.fail("%s: a %s returned version %v, though clients had seen version %v before the operation began", c.key, opName, version, newestSeen)
	}
	if !c.isAncestor(version, c.chosen.Version) {
		w.fail("%s: a %s returned version %v, which is not chosen; the chosen version is %v", c.key, opName, version, c.chosen.Version)
	}
	if c.newestReturned.Less(version) {
		c.newestReturned = version
	}
}

// noteNoEffect records a 'no effect' answer: the client was told that its write has not taken effect and never will.
func (w *world) noteNoEffect(c *checker, operation register.Stamp, reason string) {
	c.noEffect[operation] = reason
	if c.wasApplied(operation) {
		w.fail("%s: a client is told that operation %v did nothing (%s), but the operation is in the key's history", c.key, operation, reason)
	}
}

// wasApplied reports whether the operation produced the chosen state or one of its ancestors.
func (c *checker) wasApplied(operation register.Stamp) bool {
	for v := c.chosen.Version; !v.IsZero(); v = c.parent[v] {
		if c.records[v].Operation == operation {
			return true
		}
	}
	return false
}

// finalCheck checks every key when the run is over.
func (w *world) finalCheck() {
	for _, c := range w.checkers {
		ops := make(map[register.Stamp]register.Stamp)
		for v := c.chosen.Version; !v.IsZero(); v = c.parent[v] {
			op := c.records[v].Operation
			if other, dup := ops[op]; dup {
				w.fail("%s: operation %v was applied twice, as versions %v and %v", c.key, op, v, other)
			}
			ops[op] = v
			if reason := c.noEffect[op]; reason != "" {
				w.fail("%s: operation %v has an effect, but its client was told: %s", c.key, op, reason)
			}
		}
		if c.newestReturned.IsZero() {
			continue
		}
		copies := 0
		for _, id := range c.members {
			n := w.node(id)
			if n.excluded {
				continue
			}
			if r, err := n.store.Head(c.key); err == nil && c.isConsistentWith(c.newestReturned, c.newestReturned, &r) || w.isUntrusted(n, c) {
				copies++
			}
		}
		if copies <= len(c.members)/2 {
			w.fail("%s: version %v was acknowledged, but is on only %d of %d disks", c.key, c.newestReturned, copies, len(c.members))
		}
	}
}
