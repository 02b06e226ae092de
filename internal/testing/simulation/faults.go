package simulation

import (
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
)

// A fault is a kind of failure that a run injects and counts.
type fault int

const (
	messageLost fault = iota
	messageDuplicated
	messageLate
	messageCut
	connRefused
	slowSync
	processKilled
	powerCut
	crashInRecovery
	crashSoon
	crashInProposal
	stallInProposal
	skewRefused
	assignmentRepeated
	epochChanged
	diskFull
	syncFailed
	writeFailed
	readFailed
	copyDamaged
	copyVanished
	copyRolledBack
	diskWiped
	diskRolledBack
	// world.scheduleFaults draws the following kinds from profile.faultMix.
	crashNode
	crashAll
	crashInDiskCall
	cutLink
	slowLink
	stallNode
	stallForever
	slowNode
	fillDisk
	clockJump
	clockJumpTooFar
	nodeAbsence
	faultCount
)

func (f fault) String() string {
	return [...]string{
		"messages lost", "messages duplicated", "messages late", "messages lost in a network partition", "connections refused", "slow syncs", "processes killed",
		"power cuts", "crashes in recovery", "crashes soon after a promise or a write", "crashes during a proposal", "stalls during a proposal", "messages refused because of clock skew",
		"assignments repeated", "epoch changes", "disk calls failed with ENOSPC or EMFILE", "syncs failed", "writes failed", "reads failed", "copies damaged", "files vanished", "files rolled back", "disks wiped", "disks rolled back", "crashes", "crashes of all nodes", "crashes during a disk call",
		"one-way cuts", "slow links", "stalls", "indefinite stalls", "slow nodes", "full disks", "clock jumps", "clock jumps beyond the allowed skew",
		"absences of weeks to a year",
	}[f]
}

// defaultFaults is the list of faults for profiles that do not set their own. A fault that is listed twice is twice as
// likely.
var defaultFaults = []fault{crashNode, crashNode, crashInDiskCall, crashAll, cutLink, cutLink, cutLink, slowLink, stallNode, stallNode, stallForever, slowNode, fillDisk, clockJump, clockJump, nodeAbsence}

// scheduleFaults injects random faults until world.heal is called or faultsMax is reached.
func (w *world) scheduleFaults() {
	if w.profile.faultInterval == 0 {
		return
	}
	remaining := faultsMax
	var loop func()
	loop = func() {
		if w.healed || remaining == 0 {
			return
		}
		remaining--
		w.injectFault(pick(w.rng, w.profile.faultMix...), pick(w.rng, w.nodes...))
		w.after(w.profile.faultInterval/2+w.randDuration(w.profile.faultInterval), loop)
	}
	w.after(w.randDuration(w.profile.faultInterval), loop)
}

// The numbers of faults and of epoch changes in a run are limited, so that clients make progress.
const (
	faultsMax = 80
	epochsMax = 12
)

// injectFault makes one fault happen at a node.
func (w *world) injectFault(f fault, n *node) {
	other := pick(w.rng, w.nodes...)
	switch f {
	case crashNode:
		w.crashAndRestart(n)
	case crashInDiskCall:
		n.disk.CrashAfter(1 + w.rng.IntN(40))
	case crashAll:
		if !w.percent(10) {
			return
		}
		for _, n := range w.nodes {
			w.crashAndRestart(n)
		}
	case cutLink:
		w.logf("%v no longer reaches %v", n.id, other.id)
		n.cutTo[other.id] = true
		w.after(w.randDuration(time.Second), func() { n.cutTo[other.id] = false })
	case slowLink:
		n.slowTo[other.id] = true
	case stallNode:
		w.stallFor(n, w.randDuration(w.profile.maxStall))
	case stallForever:
		if !w.percent(10) {
			return
		}
		w.stallFor(n, maxSimTime)
	case slowNode:
		n.slowUntil = w.now + w.randDuration(time.Second)
	case fillDisk:
		n.fullUntil = w.now + w.randDuration(time.Second)
	case clockJump:
		f = w.jumpClock(n)
	case nodeAbsence:
		if !w.tryAbsence(n) {
			return
		}
	}
	w.counts.addFault(f)
}

// stallFor pauses a node for d. Then the node continues where it was. Its wall clock does not stop.
func (w *world) stallFor(n *node, d time.Duration) {
	w.logf("%v stalls for %v", n.id, d)
	n.stalledUntil = max(n.stalledUntil, w.now+d)
	w.after(n.stalledUntil-w.now, func() { w.resume(n) })
}

// resume ends a stall. Everything that arrived meanwhile is processed now.
func (w *world) resume(n *node) {
	if n.stalledUntil > w.now {
		return
	}
	for _, e := range n.parked {
		e.at = w.now + w.randDuration(5*time.Millisecond)
		w.queue.push(e)
	}
	n.parked = nil
}

// jumpClock moves a node's wall clock. In some runs a few nodes are 'skewed': their clocks are so far ahead that the
// normal nodes refuse their messages. The skewed nodes must remain a minority.
//
// In these runs the normal clocks must stay close together. Each node judges a timestamp against its own clock. If one
// normal clock were far ahead, its node could accept a skewed timestamp and pass it on to the other nodes.
func (w *world) jumpClock(n *node) fault {
	skewed := 0
	for _, n := range w.nodes {
		skewed += boolToInt(n.skewed)
	}
	maxOffset := (register.MaxAhead - time.Hour) / 2 // keeps any two normal clocks within MaxAhead of each other
	if w.profile.skewedClocks {
		maxOffset = time.Hour
	}
	n.clockOffset = max(min(n.clockOffset+w.randDuration(2*w.profile.maxClockJump)-w.profile.maxClockJump, maxOffset), -maxOffset)
	f := clockJump
	if w.profile.skewedClocks && (n.skewed || skewed < (w.profile.replicas-1)/2 && w.percent(20)) {
		n.skewed = true
		n.clockOffset = register.MaxAhead + 2*time.Hour + w.randDuration(register.MaxAhead)
		f = clockJumpTooFar
	}
	w.logf("%v: wall clock is off by %v", n.id, n.clockOffset)
	return f
}

// damageCopy damages a copy of a key on disk. Usually a majority of the copies stays intact, but some runs damage a
// majority, which puts the key beyond repair.
//
// Runs with tampering (tamper.go) never damage a majority. Tampering makes a whole group of keys untrusted,
// called a leaf. The node trusts the leaf again only when every key in it is repaired. With one key beyond repair, the
// leaf would stay untrusted forever.
func (w *world) damageCopy(n *node, c *checker) {
	tolerable := w.canLoseLeaf(n, c)
	if !tolerable && (w.profile.tamperRate > 0 || !w.chance(w.profile.majorityDamageRate)) {
		return
	}
	for _, path := range w.keyFilePaths(n, c) {
		if n.disk.Corrupt(path, -1-w.rng.Int64N(400)) {
			c.damaged |= 1 << n.id
			n.maybeSuspect[n.store.Leaf(c.key)] = true // the whole leaf may now be suspect
			w.counts.addFault(copyDamaged)
			w.counts.MajorityDamaged += boolToInt(!tolerable)
			w.logf("%v: %s is damaged", n.id, path)
		}
	}
}
