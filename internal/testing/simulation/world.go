package simulation

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// Limits of one run.
const (
	eventsMax        = 4_000_000        // a run with more events is taken to be stuck
	lingerTime       = 3 * time.Second  // extra time for delayed messages and syncs to finish once faults have ended
	maxSimTime       = 400 * time.Hour  // limit of simulated time
	finalReadTimeout = 30 * time.Second // time limit for a read once faults have ended
	workInterval     = 1 * time.Second  // interval of a node's periodic work
	// A node's ceiling is a durable upper bound on the ballots that it issues, promises or accepts. Like a real node,
	// periodicWork raises the ceiling in advance, once the clock comes within ceilingLead of the ceiling.
	ceilingLead   = 3 * time.Second
	traceLinesMax = 200_000       // maximum length of the trace
	startUnixTime = 1_000_000_000 // start of simulated time, in Unix seconds
	partCount     = 2             // the number of partitions
)

// A world holds the state of one simulation run: the cluster, its clients and the event queue.
type world struct {
	seed      uint64
	rng       *rand.Rand
	profile   profile
	now       time.Duration
	skipped   time.Duration // how far the wall clocks have jumped ahead to simulate long outages; see absence.go
	queue     eventQueue
	nodes     []*node       // node number i is nodes[i-1]
	checkers  []*checker    // one per key
	tables    []*ring.Table // the table of epoch i is tables[i-1]
	target    *ring.Table   // the placement that partitions are moving towards
	mutedNode ring.NodeID   // never answers when a node compares a moving partition with it; 0 for none

	healed        bool // the faults are over
	activeClients int  // clients that are not done
	logicalClock  int64
	history       []*clientOp
	writes        map[register.Stamp]*clientOp // all writes, indexed by operation ID
	violation     string                       // the first invariant that was violated
	counts        Counts

	tracing bool
	trace   []string
}

// newWorld creates a cluster from a random seed. If profile is empty, the seed also selects the profile.
func newWorld(seed uint64, profile string) *world {
	r := rand.New(rand.NewPCG(seed, 0x5ca1ab1e))
	return newWorldWithProfile(seed, r, chooseProfile(r, profile))
}

// newWorldWithProfile makes a cluster with the profile p.
func newWorldWithProfile(seed uint64, r *rand.Rand, p profile) *world {
	w := &world{seed: seed, rng: r, profile: p, writes: make(map[register.Stamp]*clientOp)}
	w.tables = []*ring.Table{w.firstTable()}
	for i := range w.profile.keys + w.profile.coldKeys {
		w.checkers = append(w.checkers, newChecker(w, i))
	}
	for i := range w.profile.nodes {
		w.nodes = append(w.nodes, newNode(w, ring.NodeID(i+1)))
	}
	return w
}

// randDuration returns a random duration of at most d.
func (w *world) randDuration(d time.Duration) time.Duration {
	return time.Duration(w.rng.Int64N(int64(d) + 1))
}

// randBetween returns a random duration from a to b.
func (w *world) randBetween(a, b time.Duration) time.Duration { return a + w.randDuration(b-a) }

// chance returns true with probability perMille/1000. Once the faults are over, it always returns false.
func (w *world) chance(perMille int) bool {
	return perMille > 0 && !w.healed && w.rng.IntN(1000) < perMille
}

// percent returns true with probability n/100.
func (w *world) percent(n int) bool { return w.rng.IntN(100) < n }

func (w *world) node(id ring.NodeID) *node { return w.nodes[id-1] }

// after schedules an event that belongs to no node.
func (w *world) after(d time.Duration, fn func()) {
	w.queue.push(event{at: w.now + d, fn: fn})
}

// scheduleOn schedules an event at a node. The event is dropped if the node crashes first.
func (w *world) scheduleOn(n *node, d time.Duration, fn func()) {
	w.queue.push(event{at: w.now + d, node: n, incarnation: n.incarnation, fn: fn})
}

// step runs the next event.
func (w *world) step() {
	e := w.queue.pop()
	w.now = max(w.now, e.at)
	w.counts.Events++
	n := e.node
	switch {
	case n == nil:
		e.fn()
		return
	case !n.up || e.incarnation != anyIncarnation && e.incarnation != n.incarnation:
		return
	case n.stalledUntil > w.now:
		n.parked = append(n.parked, e)
		return
	}
	e.fn()
	if n.up && n.disk.Crashed() {
		w.crashAndRestart(n)
	}
}

// runUntil runs events until finished() returns true, no event is left, or an invariant is violated.
func (w *world) runUntil(finished func() bool) {
	for w.queue.len() > 0 && w.violation == "" && !finished() {
		w.step()
		if w.counts.Events > eventsMax || w.now > maxSimTime {
			w.fail("the run does not end: %d events, %v", w.counts.Events, w.now)
		}
	}
}

// fail records an invariant violation. Only the first violation is kept.
func (w *world) fail(format string, args ...any) {
	if w.violation == "" {
		w.violation = fmt.Sprintf(format, args...)
		w.logf("BROKEN: %s", w.violation)
	}
}

func (w *world) logf(format string, args ...any) {
	if w.tracing && len(w.trace) < traceLinesMax {
		w.trace = append(w.trace, fmt.Sprintf("%12v ", w.now)+fmt.Sprintf(format, args...))
	}
}

// run runs the clients while injecting faults, ends the faults, and then checks everything.
func (w *world) run() {
	w.logf("seed %d: %s", w.seed, w.describe())
	for _, n := range w.nodes {
		w.start(n)
	}
	w.schedulePeriodicWork()
	w.writeColdKeys()
	w.activeClients = w.profile.clients
	for c := range w.profile.clients {
		w.runClient(c, w.profile.operations)
	}
	if w.seed%listsOneIn == 0 {
		w.runLists()
	}
	w.scheduleFaults()
	w.schedulePeriodicJobs()
	w.runUntil(func() bool { return w.activeClients == 0 })
	w.heal()
	w.rewriteUnreadable()
	w.readEverywhere("right after the faults")
	lingerUntil := w.now + w.profile.maxLateDelay + w.profile.maxSlowSync + lingerTime
	w.runUntil(func() bool { return w.now > lingerUntil })
	w.readEverywhere("when no messages are in flight")
	w.finishMoves()
	w.converge()
	if w.profile.tamperRate > 0 || w.profile.moveInterval > 0 {
		w.readEverywhere("when nothing is left to repair")
	}
	if w.violation == "" {
		w.finalCheck()
	}
	if w.violation == "" {
		w.checkHistory()
	}
	w.counts.finalize(w)
	for _, n := range w.nodes {
		n.dropTasks()
	}
}

func (w *world) describe() string {
	p := &w.profile
	return fmt.Sprintf("profile %q, %d nodes, %d keys (%d of them cold), partitions at %v\n%+v", p.name, p.nodes, p.keys+p.coldKeys, p.coldKeys, w.tables[0].Sets, *p)
}

// schedulePeriodicWork schedules on every node the periodic work that Replica.Run does in the product. Each node keeps
// its ceiling ahead of its clock. It also raises its floor: it refuses any ballot with a time at or below the floor.
func (w *world) schedulePeriodicWork() {
	for _, n := range w.nodes {
		w.scheduleOn(n, 0, func() { w.periodicWork(n) })
	}
	d := workInterval
	if w.profile.floorLag > 0 {
		d = w.profile.floorLag / 2
	}
	w.after(d, w.schedulePeriodicWork)
}

// heal ends all faults.
func (w *world) heal() {
	w.logf("all faults are over")
	w.healed = true
	for _, n := range w.nodes {
		n.cutTo = [nodesMax + 1]bool{}
		n.slowTo = [nodesMax + 1]bool{}
		n.away, n.clockStopped, n.skipped = false, false, w.skipped
		n.stalledUntil = min(n.stalledUntil, w.now)
		w.resume(n)
		switch {
		case n.up && (n.store.Failed() != nil || n.disk.Crashed()):
			w.crashAndRestart(n)
			fallthrough
		case !n.up && !n.excluded:
			w.start(n)
		default:
			n.disk.CrashAfter(-1)
			n.disk.Inject(nil)
		}
		n.fullUntil, n.slowUntil = 0, 0
	}
	w.mendAll()
}
