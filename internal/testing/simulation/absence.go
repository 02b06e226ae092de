package simulation

import "time"

// This file simulates long absences, in which one node is crashed or cut off while months pass for the others. The
// months are not simulated, because almost nothing would happen in them. Instead, the node is away for at most awayMax,
// and meanwhile the nodes' wall clocks jump forward by weeks or months.

// Limits of one absence.
const (
	absenceMin    = 14 * 24 * time.Hour  // shortest absence, as the wall clocks show it
	absenceMax    = 400 * 24 * time.Hour // longest absence, as the wall clocks show it
	maxClockJumps = 4
	awayMin       = 300 * time.Millisecond // shortest absence in simulated time
	awayMax       = 2 * time.Second
	clockLagMax   = 50 * time.Millisecond // the longest delay before a node's clock follows a jump
)

// tryAbsence takes a node offline for between two weeks and about a year, and reports whether it did. Only one node is
// away at a time. Two absent nodes would stop all work until one came back.
func (w *world) tryAbsence(n *node) bool {
	for _, n := range w.nodes {
		if n.away || n.excluded {
			return false
		}
	}
	if !n.up {
		return false
	}
	w.beginAbsence(n, w.percent(60), w.percent(30))
	duration, jumps := w.randBetween(awayMin, awayMax), 1+w.rng.IntN(maxClockJumps)
	for range jumps {
		d := w.randBetween(absenceMin, absenceMax) / time.Duration(jumps)
		w.after(w.randDuration(duration), func() {
			if !w.healed {
				w.skipTime(d)
			}
		})
	}
	w.after(duration, func() {
		if n.away {
			w.endAbsence(n)
		}
	})
	return true
}

// beginAbsence cuts a node off from all others until it comes back. The node may also crash. Its wall clock may stop.
func (w *world) beginAbsence(n *node, crashes, clockStops bool) {
	w.logf("%v is AWAY (crashed: %v, clock stopped: %v)", n.id, crashes, clockStops)
	n.away, n.clockStopped = true, clockStops
	if crashes {
		w.crash(n)
	}
}

// skipTime advances the wall clocks by d, while simulated time stands still. Each node's clock jumps after its own
// short random delay. A node whose clock has not jumped yet may find other nodes' timestamps too far in the future.
func (w *world) skipTime(d time.Duration) {
	w.skipped += d
	w.logf("wall clocks skip %v", d)
	for _, n := range w.nodes {
		w.after(w.randDuration(clockLagMax), func() { w.syncClock(n) })
	}
}

// syncClock sets a node's wall clock to the current time, unless the clock is stopped.
func (w *world) syncClock(n *node) {
	if !n.clockStopped {
		n.skipped = w.skipped
	}
}

// endAbsence ends an absence. A stopped clock is corrected some time later.
func (w *world) endAbsence(n *node) {
	w.logf("%v is BACK", n.id)
	n.away = false
	if !n.up && !n.excluded {
		w.start(n)
	}
	w.after(w.randDuration(time.Second), func() { w.correctClock(n) })
}

// correctClock corrects a node's wall clock, as an operator would.
func (w *world) correctClock(n *node) {
	if !n.away {
		n.clockStopped = false
		w.syncClock(n)
	}
}
