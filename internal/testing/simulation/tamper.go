package simulation

import (
	"errors"
	"math/bits"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store"
)

// Tampering removes key files at a node, or replaces them with older versions. The product guarantees nothing about
// such a key until a scrub (a background check of all key files) has checked it. Until then, the simulated node holds
// back requests for the key. After the scrub, the node must not present the missing or outdated copy as valid.
//
// A scrub compares one hash per group of keys, called a leaf. It cannot tell which file of the leaf has changed, so it
// marks the whole leaf as suspect. All the node's copies in that leaf are then untrusted.

// An oldFile is an earlier version of a key file.
type oldFile struct {
	path   string
	kind   register.Kind
	ballot register.Stamp
	bytes  []byte
}

// errUnscrubbed means that a file was tampered with, and no scrub has read it yet.
var errUnscrubbed = errors.New("the file has not been scrubbed yet")

// tamperSoon sometimes tampers with the file of a record that has just become durable. The tampering is delayed until
// the store has written that file.
func (w *world) tamperSoon(n *node, c *checker) {
	if w.chance(w.profile.tamperRate) {
		w.scheduleOn(n, w.randDuration(60*time.Millisecond), func() { w.tamperWith(n, c, 8) })
	}
}

func (w *world) tamperWith(n *node, c *checker, tries int) {
	if w.healed || tries == 0 || n.unscrubbed[c] || n.store.Failed() != nil {
		return
	}
	if !n.store.IsWrittenBack(c.key) {
		w.scheduleOn(n, w.randDuration(20*time.Millisecond), func() { w.tamperWith(n, c, tries-1) })
		return
	}
	rec, err := n.store.Head(c.key)
	if n.disk.Crashed() {
		return
	}
	if err == nil {
		w.keepOldFile(n, c, &rec)
	}
	w.tamper(n, c, rec.Ballot, rec.Kind)
	for _, other := range w.keysInSameLeaf(n, c) {
		if other != c && w.percent(30) {
			w.tamperWith(n, other, 1)
		}
	}
	if len(n.unscrubbed) > 0 {
		w.scheduleOn(n, w.randDuration(5*time.Millisecond), func() { w.scrub(n) })
	}
}

// keepOldFile sometimes saves a copy of a key's file, so that world.tamper can restore it later.
func (w *world) keepOldFile(n *node, c *checker, rec *register.Record) {
	if rec.Kind == register.None || w.percent(50) {
		return
	}
	for _, path := range w.keyFilePaths(n, c) {
		if strings.Contains(path, "/deleted/") == (rec.Kind == register.Tombstone) {
			if bytes := n.disk.Bytes(path); bytes != nil {
				n.oldFiles[c] = oldFile{path, rec.Kind, rec.Ballot, bytes}
			}
		}
	}
}

// keyFilePaths returns the paths of a key's value file and tombstone file.
func (w *world) keyFilePaths(n *node, c *checker) (paths []string) {
	name := key.FileName(c.key)
	for _, folder := range n.disk.Names("keys") {
		if n.disk.Bytes(folder+"/"+name) != nil || n.disk.Bytes(folder+"/deleted/"+name) != nil || n.oldFiles[c].bytes != nil && strings.HasPrefix(n.oldFiles[c].path, folder+"/") {
			paths = append(paths, folder+"/"+name, folder+"/deleted/"+name)
		}
	}
	return paths
}

// tamper damages, removes or reverts the file of a key. The arguments ballot and kind describe the record in that file.
// Tampering makes all the node's copies in the same leaf untrusted. So tamper acts only if each of the leaf's keys
// keeps a majority of trusted copies.
func (w *world) tamper(n *node, c *checker, ballot register.Stamp, kind register.Kind) {
	if !w.canLoseLeaf(n, c) {
		return
	}
	old := n.oldFiles[c]
	canRevert := old.bytes != nil && (ballot.IsZero() || old.ballot.Less(ballot)) && (old.kind == register.Data || kind != register.Data)
	switch {
	case w.percent(20):
		w.damageCopy(n, c)
		return
	case canRevert && w.percent(60):
		if !n.disk.WriteFile(old.path, old.bytes) {
			return
		}
		w.counts.addFault(copyRolledBack)
		w.logf("%v: %s is reverted to ballot %v (was %v)", n.id, old.path, old.ballot, ballot)
	default:
		removed := false
		for _, path := range w.keyFilePaths(n, c) {
			removed = n.disk.DeleteFile(path) || removed
		}
		if !removed {
			return
		}
		w.counts.addFault(copyVanished)
		w.logf("%v: the file of %s (ballot %v) vanishes", n.id, c.key, ballot)
	}
	n.unscrubbed[c] = true
	n.maybeSuspect[n.store.Leaf(c.key)] = true
}

// tamperWhileDown tampers with files of a node that is down. The restart may undo the tampering, because the node
// rewrites the file of each record that is still in its journal.
func (w *world) tamperWhileDown(n *node) {
	if n.excluded || !w.chance(w.profile.tamperRate) {
		return
	}
	for _, c := range w.checkers {
		if w.isReplica(n, c) && w.percent(40) {
			w.tamper(n, c, n.durable[c], register.None)
		}
	}
}

// keysInSameLeaf returns the checkers of all keys in the same leaf as c.key. If the leaf becomes suspect, the node's
// copies of all these keys are untrusted.
func (w *world) keysInSameLeaf(n *node, c *checker) (list []*checker) {
	for _, other := range w.checkers {
		if n.store.Leaf(other.key) == n.store.Leaf(c.key) {
			list = append(list, other)
		}
	}
	return list
}

// canLoseLeaf reports whether each key in c's leaf would keep a majority of trusted copies if n lost that leaf.
func (w *world) canLoseLeaf(n *node, c *checker) bool {
	for _, other := range w.keysInSameLeaf(n, c) {
		if w.countLost(other, n) > (len(other.members)-1)/2 {
			return false
		}
	}
	return true
}

// isUntrusted reports whether a node's copy is untrusted, or will be once the node notices the damage.
func (w *world) isUntrusted(n *node, c *checker) bool {
	if n.store == nil {
		return false
	}
	if w.profile.tamperRate == 0 {
		return c.damaged&(1<<n.id) != 0
	}
	for _, other := range w.keysInSameLeaf(n, c) {
		if other.damaged&(1<<n.id) != 0 || n.unscrubbed[other] {
			return true
		}
	}
	// Until the key file is written, n.store.Head answers from memory, and so cannot notice damage on the disk. In that
	// case, count the copy as untrusted if its leaf may be suspect.
	if !n.maybeSuspect[n.store.Leaf(c.key)] || !n.up || !n.store.IsWrittenBack(c.key) {
		return n.maybeSuspect[n.store.Leaf(c.key)]
	}
	_, err := n.store.Head(c.key)
	if n.disk.Crashed() {
		w.scheduleOn(n, 0, func() {}) // schedule an empty event, so that world.step notices the crash
	}
	return err != nil
}

// logReplicaTrust logs whether each replica trusts its copy of a key.
func (w *world) logReplicaTrust(c *checker) {
	for _, id := range c.members {
		n := w.node(id)
		w.logf("%v: up %v, key %s: untrusted %v, unscrubbed %v, damaged %v, suspect leaves %v", id, n.up, c.key, n.store.IsUntrusted(c.key), n.unscrubbed[c], c.damaged&(1<<id) != 0, n.store.AllSuspects())
	}
}

// countLost counts the copies of a key that are unavailable, assuming that n loses its copy too.
func (w *world) countLost(c *checker, n *node) int {
	lost := uint16(1 << n.id)
	for _, id := range c.members {
		if m := w.node(id); m.diskIncarnation < m.incarnation || w.isUntrusted(m, c) {
			lost |= 1 << id
		}
	}
	return bits.OnesCount16(lost)
}

// scrub starts a scrub at a node. If a scrub is already running, the new one starts after it.
func (w *world) scrub(n *node) {
	if n.scrubbing {
		n.scrubAgain = true
		return
	}
	n.scrubbing, n.scrubAgain = true, false
	// startBallots holds the ballot of each tampered key at the moment when the scrub reaches the key's partition. If
	// the key is written again after that moment, it stays unscrubbed until the next scrub.
	var startBallots map[*checker]register.Stamp
	w.runTask(n, n.store.Scrub(func(part int) {
		startBallots = make(map[*checker]register.Stamp)
		for _, c := range w.checkers {
			// A scrub reads only key files, so it cannot verify a record whose key file is not written yet.
			if n.unscrubbed[c] && c.part == part && n.store.IsWrittenBack(c.key) {
				startBallots[c] = n.durable[c]
			}
		}
	}, func(part int, verified func(leaf int) bool) {
		w.counts.Slices++
		for _, c := range w.checkers {
			if startBallot, ok := startBallots[c]; ok && startBallot == n.durable[c] && n.store.IsWrittenBack(c.key) && verified(n.store.Leaf(c.key).Leaf) {
				w.noteScrubbed(n, c)
			}
		}
	}, func(err error) {
		n.scrubbing = false
		w.counts.Scrubs += boolToInt(err == nil)
		n.scrubbed = n.scrubbed || err == nil
		w.logf("%v: scrub ended: error %v, %d keys unscrubbed, suspect leaves %v", n.id, err, len(n.unscrubbed), n.store.AllSuspects())
		if err != nil || n.scrubAgain || len(n.unscrubbed) > 0 {
			w.scheduleOn(n, w.randDuration(100*time.Millisecond), func() { w.scrub(n) })
		}
	}))
}

// noteScrubbed notes that a scrub has checked a tampered copy, and resumes the requests that were waiting for the
// scrub. From now on the node must not present that copy as valid.
func (w *world) noteScrubbed(n *node, c *checker) {
	w.logf("%v: a scrub has checked %s", n.id, c.key)
	delete(n.unscrubbed, c)
	waiting := n.awaitingScrub[c]
	delete(n.awaitingScrub, c)
	for _, load := range waiting {
		w.scheduleOn(n, 0, load)
	}
}

// runTask runs a task of the store step by step, with random delays.
func (w *world) runTask(n *node, t *store.Task) {
	n.tasks = append(n.tasks, t)
	maxDelay := pick(w.rng, 200*time.Microsecond, 200*time.Microsecond, 2*time.Millisecond, 20*time.Millisecond)
	var step func()
	step = func() {
		if !t.Step() {
			n.tasks = slices.DeleteFunc(n.tasks, func(other *store.Task) bool { return other == t })
			return
		}
		if !n.disk.Crashed() {
			w.scheduleBatch(n)
			w.scheduleOn(n, w.randDuration(maxDelay), step)
		}
	}
	w.scheduleOn(n, w.randDuration(maxDelay), step)
}

// dropTasks stops the tasks of a node that goes down.
func (n *node) dropTasks() {
	for _, t := range n.tasks {
		t.Stop()
	}
	n.tasks = nil
}
