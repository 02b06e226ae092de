package simulation

import (
	"time"

	"github.com/estorajed/estorajed/internal/register"
)

// A fault is a kind of failure that a run injects and counts.
type fault int

const (
	messageLost fault = iota
	messageDuplicated
	messageLate
	messageCut
	unreachable
	slowSync
	processKilled
	powerCut
	crashInRecovery
	crashSoon
	crashInProposal
	stallInProposal
	skewRefused
	handOverRepeated
	epochChanged
	diskFull
	syncFailed
	writeFailed
	readFailed
	copyDamaged
	copyVanished
	copyOlder
	diskWiped
	diskOlder
	// world.faults draws the following kinds from the profile's list.
	crashOne
	crashAll
	crashAtDisk
	cutOne
	slowOne
	stallOne
	stallForGood
	slowNode
	fullOne
	jumpOne
	jumpTooFar
	awayOne
	faultCount
)

func (f fault) String() string {
	return [...]string{
		"messages lost", "messages duplicated", "messages late", "messages lost in a network partition", "connections refused", "slow syncs", "processes killed",
		"power cuts", "crashes in recovery", "crashes soon after a promise or a write", "crashes during a proposal", "stalls during a proposal", "messages refused because of clock skew",
		"hand-overs repeated", "epoch changes", "disk calls failed with ENOSPC or EMFILE", "syncs failed", "writes failed", "reads failed", "copies damaged", "files vanished", "files rolled back", "disks wiped", "disks rolled back", "crashes", "crashes of all nodes", "crashes during a disk call",
		"one-way cuts", "slow links", "stalls", "indefinite stalls", "slow nodes", "full disks", "clock jumps", "clock jumps beyond the allowed skew",
		"absences of weeks to a year",
	}[f]
}

// everyFault is the list of faults for profiles that do not set their own. A fault that is listed twice is twice as
// likely.
var everyFault = []fault{crashOne, crashOne, crashAtDisk, crashAll, cutOne, cutOne, cutOne, slowOne, stallOne, stallOne, stallForGood, slowNode, fullOne, jumpOne, jumpOne, awayOne}

// faults injects random faults until world.heal is called or faultsMax is reached.
func (w *world) faults() {
	if w.profile.faults == 0 {
		return
	}
	left := faultsMax
	var again func()
	again = func() {
		if w.healed || left == 0 {
			return
		}
		left--
		w.inject(pick(w.rng, w.profile.list...), pick(w.rng, w.nodes...))
		w.after(w.profile.faults/2+w.upTo(w.profile.faults), again)
	}
	w.after(w.upTo(w.profile.faults), again)
}

// The number of faults in a run is limited, so that clients make progress.
const (
	faultsMax = 80
	epochsMax = 12
)

// inject makes one fault happen at a node.
func (w *world) inject(f fault, n *node) {
	other := pick(w.rng, w.nodes...)
	switch f {
	case crashOne:
		w.crashAndRestart(n)
	case crashAtDisk:
		n.disk.CrashAfter(1 + w.rng.IntN(40))
	case crashAll:
		if !w.percent(10) {
			return
		}
		for _, n := range w.nodes {
			w.crashAndRestart(n)
		}
	case cutOne:
		w.logf("%v no longer reaches %v", n.id, other.id)
		n.cut[other.id] = true
		w.after(w.upTo(time.Second), func() { n.cut[other.id] = false })
	case slowOne:
		n.slow[other.id] = true
	case stallOne:
		w.stallFor(n, w.upTo(w.profile.stall))
	case stallForGood:
		if !w.percent(10) {
			return
		}
		w.stallFor(n, endOfTime)
	case slowNode:
		n.slowUntil = w.now + w.upTo(time.Second)
	case fullOne:
		n.fullUntil = w.now + w.upTo(time.Second)
	case jumpOne:
		f = w.jump(n)
	case awayOne:
		if !w.tryAbsence(n) {
			return
		}
	}
	w.counts.fault(f)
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
		e.at = w.now + w.upTo(5*time.Millisecond)
		w.queue.push(e)
	}
	n.parked = nil
}

// jump moves a node's wall clock. In some runs a few nodes are 'skewed': their clocks are so far ahead that the other
// nodes refuse their messages. In these runs the other clocks must stay close together. Otherwise the normal node whose
// clock is furthest ahead could accept a skewed timestamp and pass it on to the rest. The skewed nodes must also remain
// a minority.
func (w *world) jump(n *node) fault {
	skewed := 0
	for _, n := range w.nodes {
		skewed += count(n.skewed)
	}
	sane := (register.MaxAhead - time.Hour) / 2 // keeps any two normal clocks within MaxAhead of each other
	if w.profile.skewedClocks {
		sane = time.Hour
	}
	n.clockOffset = max(min(n.clockOffset+w.upTo(2*w.profile.jump)-w.profile.jump, sane), -sane)
	f := jumpOne
	if w.profile.skewedClocks && (n.skewed || skewed < (w.profile.replicas-1)/2 && w.percent(20)) {
		n.skewed = true
		n.clockOffset = register.MaxAhead + 2*time.Hour + w.upTo(register.MaxAhead)
		f = jumpTooFar
	}
	w.logf("%v: wall clock is off by %v", n.id, n.clockOffset)
	return f
}

// damageCopy damages a copy of a key on disk. Usually at most a minority of the copies is damaged, but some runs exceed
// that limit. Runs with tampering (tamper.go) never exceed it, because the other keys in the same leaf would stay
// untrusted forever.
func (w *world) damageCopy(n *node, c *checker) {
	few := w.expendable(n, c)
	if !few && (w.profile.tampering > 0 || !w.chance(w.profile.majorityDamage)) {
		return
	}
	for _, path := range w.files(n, c) {
		if n.disk.Corrupt(path, -1-w.rng.Int64N(400)) {
			c.damaged |= 1 << n.id
			n.maybeSuspect[n.store.Leaf(c.key)] = true // the digest may no longer reflect what this copy held
			w.counts.fault(copyDamaged)
			w.counts.MajorityDamaged += count(!few)
			w.logf("%v: %s is damaged", n.id, path)
		}
	}
}
