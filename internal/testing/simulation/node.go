package simulation

import (
	"errors"
	"path"
	"strings"
	"syscall"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
	"github.com/estorajed/estorajed/internal/replication/repair"
	"github.com/estorajed/estorajed/internal/store"
	"github.com/estorajed/estorajed/internal/store/disktest"
)

// A node is one member of the cluster. A crash resets the fields in the section 'In-memory state', except those marked
// 'kept across restarts'.
type node struct {
	id              ring.NodeID
	up              bool
	incarnation     int           // grows with each start
	clockOffset     time.Duration // how far its wall clock is off
	skipped         time.Duration // how far its wall clock has jumped ahead to simulate long outages
	skewed          bool          // its clock jumped so far ahead that other nodes reject its timestamps
	disk            *disktest.Disk
	image           diskImage                   // an earlier state of its disk
	diskIncarnation int                         // the newest incarnation number on its disk
	excluded        bool                        // it restarted with an outdated disk, and is barred from rejoining
	fullUntil       time.Duration               // its disk has no room until then
	slowUntil       time.Duration               // its messages and syncs are slow until then
	diskTable       int                         // the epoch of the ring table on its disk
	purged          map[*checker]register.Stamp // by key: the ballot of the last tombstone that it purged
	removing        map[*checker]register.Stamp // by key: the ballot of the last record that it began to remove
	readFailed      map[string]bool             // files whose read has failed once
	unscrubbed      map[*checker]bool           // keys with tampered files that no scrub (file check) has seen yet
	maybeSuspect    map[inventory.LeafID]bool   // by leaf (group of keys): its store may have made the leaf suspect
	oldFiles        map[*checker]oldFile        // files that world.tamper may put back
	clearing        map[inventory.LeafID]bool   // leaves whose Store.ClearSuspect call has not returned yet
	away            bool                        // it reaches no node, and no node reaches it
	clockStopped    bool                        // while it is away, its wall clock stands still; see absence.go
	generation      [partCount]uint64           // by partition: the epoch in which its copies were last discarded
	cutTo           [nodesMax + 1]bool          // by destination: its messages are lost
	slowTo          [nodesMax + 1]bool          // by destination: its messages are delayed

	// In-memory state.
	stalledUntil     time.Duration // it does nothing until then
	parked           []event       // events that came during a stall
	clock            register.Clock
	acceptor         *register.Acceptor
	store            *store.Stepped
	jobs             storeJobs
	raisingCeiling   bool
	ceilingWaiters   []raise               // callers that wait for the ceiling to rise; see type raise
	awaitingTurn     map[*checker][]func() // requests that wait for a key's turn (its lock)
	turns            map[*checker]*turn    // by key: the lock and queue of the writes that this node coordinates
	lineage          *coordinator.Lineage
	begunAssignments map[assignmentID]bool // writes assigned by other nodes that it has already started
	tableEpoch       int                   // the epoch of the ring table that it uses
	fetchingTable    bool                  // it is fetching a newer table
	joining          [partCount]bool       // by partition: it is joining the partition, and gives no answers yet
	filler           *repair.Filler
	answeredEpoch    [partCount]uint64           // by partition: newest epoch it answered in; kept across restarts
	durable          map[*checker]register.Stamp // the highest ballot known to be on its disk; kept across restarts
	awaitingScrub    map[*checker][]func()       // requests that wait for a scrub
	tasks            []*store.Task
	indexTask        *store.Task // the latest maintenance of the index
	scrubbing        bool
	scrubAgain       bool                      // another scrub follows this one
	scrubbed         bool                      // a scrub was completed
	mending          map[inventory.LeafID]bool // leaves that are being repaired
}

// A raise is a pending request to lift the node's ceiling above a given time. The ceiling is a durable upper bound on
// the stamps that the node issues, promises or accepts.
type raise struct {
	time   register.Time
	onDone func(error)
}

func newNode(w *world, id ring.NodeID) *node {
	return &node{
		id: id, clockOffset: w.randDuration(400*time.Millisecond) - 200*time.Millisecond, diskTable: 1,
		disk: disktest.New(w.rng), durable: make(map[*checker]register.Stamp), purged: make(map[*checker]register.Stamp), removing: make(map[*checker]register.Stamp),
		readFailed: make(map[string]bool), unscrubbed: make(map[*checker]bool), maybeSuspect: make(map[inventory.LeafID]bool), oldFiles: make(map[*checker]oldFile), clearing: make(map[inventory.LeafID]bool),
	}
}

// wallClock returns the time on a node's wall clock.
func (w *world) wallClock(n *node) time.Time {
	return time.Unix(startUnixTime, 0).Add(w.now + n.skipped + n.clockOffset)
}

// start starts a node. The node may crash again during recovery.
func (w *world) start(n *node) {
	if w.excludeIfOutdated(n) {
		return
	}
	for {
		if w.chance(w.profile.crashSoonRate * 10) {
			n.disk.CrashAfter(1 + w.rng.IntN(60))
		}
		s, err := store.OpenStepped(store.Config{
			FS: n.disk, Partitions: partCount, Locate: w.locate, Salt: w.rng.Uint32,
			SegmentBytes: 32 << 10, SegmentEntries: w.profile.segmentEntries, BatchBytes: 8 << 10, CacheBytes: -1, Clock: w.monotonicNow,
			RepairDelay: operationTimeout + time.Second,
		})
		if err == nil {
			n.store = s
			break
		}
		if !n.disk.Crashed() {
			w.fail("%v failed to start: %v", n.id, err)
			return
		}
		w.counts.addFault(crashInRecovery)
		w.restartDisk(n)
	}
	n.disk.CrashAfter(-1)
	n.incarnation++
	n.diskIncarnation = n.incarnation
	n.up = true
	n.stalledUntil, n.parked = 0, nil
	ceiling := n.store.Ceiling()
	n.clock, n.acceptor = register.NewClock(n.id, ceiling), register.NewAcceptor(ceiling)
	n.jobs, n.raisingCeiling, n.ceilingWaiters = storeJobs{}, false, nil
	n.lineage = &coordinator.Lineage{}
	n.awaitingTurn, n.turns, n.begunAssignments = make(map[*checker][]func()), make(map[*checker]*turn), make(map[assignmentID]bool)
	n.tableEpoch, n.fetchingTable, n.joining = n.diskTable, false, [partCount]bool{}
	n.filler = repair.NewFiller(n.id)
	w.noteDiscards(n)
	n.awaitingScrub, n.tasks, n.mending = make(map[*checker][]func()), nil, make(map[inventory.LeafID]bool)
	n.scrubbing, n.scrubAgain, n.scrubbed = false, false, false
	w.logf("%v is up, incarnation %d, ceiling and floor %v, epoch %d", n.id, n.incarnation, register.Stamp{Time: ceiling}, n.tableEpoch)
	w.noteClearedBeforeCrash(n)
	w.checkRecovered(n)
	n.disk.Inject(func(op, name string) error { return w.diskError(n, op, name) })
	w.takeImage(n)
	w.scheduleBatch(n)
	w.scheduleBackground(n)
	if len(n.unscrubbed) > 0 || w.chance(w.profile.tamperRate) {
		w.scrub(n)
	}
}

// crash takes a node down. If the power fails too, writes that were not synced may be lost.
func (w *world) crash(n *node) {
	w.logf("%v CRASHES", n.id)
	n.up = false
	n.dropTasks()
	w.restartDisk(n)
}

// crashAndRestart crashes a node and starts it again some time later, perhaps with another disk.
func (w *world) crashAndRestart(n *node) {
	if !n.up {
		return
	}
	w.crash(n)
	w.replaceDisk(n)
	w.tamperWhileDown(n)
	incarnation := n.incarnation
	d := w.randDuration(w.profile.maxDowntime)
	if w.percent(60) {
		d = w.randDuration(w.profile.shortDowntime)
	}
	w.after(d, func() {
		if !n.up && n.incarnation == incarnation {
			if w.percent(30) && !w.healed {
				n.clockOffset += w.randDuration(2*time.Second) - time.Second
			}
			w.start(n)
		}
	})
}

func (w *world) restartDisk(n *node) {
	if w.percent(40) {
		w.counts.addFault(processKilled)
		n.disk = n.disk.Kill()
		return
	}
	w.counts.addFault(powerCut)
	n.disk = n.disk.PowerCut()
}

// maybeCrashSoon sometimes crashes a node shortly after it has promised or stored something.
func (w *world) maybeCrashSoon(n *node) {
	if w.chance(w.profile.crashSoonRate) {
		w.scheduleOn(n, w.randDuration(5*time.Millisecond), func() {
			if !w.healed {
				w.counts.addFault(crashSoon)
				w.crashAndRestart(n)
			}
		})
	}
}

// diskError decides at random whether a disk call fails, and returns the error.
func (w *world) diskError(n *node, op, name string) error {
	if n.fullUntil > w.now && (op == "create" || op == "allocate" || op == "mkdir") {
		return syscall.ENOSPC
	}
	if !w.chance(w.profile.diskErrorRate) {
		return nil
	}
	switch op {
	case "create", "allocate", "mkdir", "rename":
		w.counts.addFault(diskFull)
		return pick(w.rng, syscall.ENOSPC, syscall.EMFILE)
	case "sync", "syncdir", "syncall":
		if w.rng.IntN(8) == 0 {
			w.counts.addFault(syncFailed)
			return syscall.EIO
		}
	case "write":
		w.counts.addFault(writeFailed)
		return pick(w.rng, syscall.ENOSPC, syscall.ENOSPC, syscall.ENOSPC, syscall.EIO)
	case "read":
		return w.readError(n, name)
	}
	return nil
}

// readError makes the read of a key file fail once. The store may then treat the copy as damaged, so the checker counts
// the copy as damaged too. readError injects the failure only if every key keeps a majority of intact copies.
func (w *world) readError(n *node, name string) error {
	k, known, err := key.FromFileName(path.Base(name))
	if !strings.HasPrefix(name, "keys/") || err != nil || !known || w.profile.tamperRate > 0 || n.readFailed[name] {
		return nil
	}
	c := w.checkerOf(string(k))
	if !w.canLoseLeaf(n, c) {
		return nil
	}
	w.counts.addFault(readFailed)
	n.readFailed[name], c.damaged, n.maybeSuspect[n.store.Leaf(k)] = true, c.damaged|1<<n.id, true
	return syscall.EIO
}

// periodicWork raises a node's ceiling and floor. The floor is the time up to which the node refuses all ballots.
// periodicWork also removes the tombstones that are ready to be purged.
func (w *world) periodicWork(n *node) {
	now := n.clock.Time(w.wallClock(n))
	n.acceptor.Tick(now)
	if w.profile.floorLag > 0 {
		n.acceptor.RaiseFloor(now.Add(-w.profile.floorLag))
	}
	w.purgeDue(n)
	if w.profile.ceilingAhead > ceilingLead && !n.acceptor.Covers(now.Add(ceilingLead)) {
		w.raise(n, now.Add(ceilingLead), func(error) {})
	}
	if n.store.Failed() != nil && w.percent(20) {
		w.crashAndRestart(n) // simulate an operator who restarts a node whose store has failed
	}
}

// raise durably raises the node's ceiling above t, and then passes nil or the error to the callback.
func (w *world) raise(n *node, t register.Time, onDone func(error)) {
	if n.acceptor.Covers(t) {
		onDone(nil)
		return
	}
	n.ceilingWaiters = append(n.ceilingWaiters, raise{t, onDone})
	if n.raisingCeiling {
		return
	}
	n.raisingCeiling = true
	ceiling := n.clock.Time(w.wallClock(n))
	for _, r := range n.ceilingWaiters {
		ceiling = max(ceiling, r.time)
	}
	ceiling = ceiling.Add(w.profile.ceilingAhead)
	n.store.RaiseCeiling(ceiling, func(err error) {
		if n.disk.Crashed() {
			return
		}
		n.raisingCeiling = false
		waiting := n.ceilingWaiters
		n.ceilingWaiters = nil
		if err == nil {
			n.acceptor.CeilingRaised(ceiling)
			w.counts.CeilingRaises++
		}
		for _, r := range waiting {
			if err != nil {
				r.onDone(err)
				continue
			}
			w.raise(n, r.time, r.onDone)
		}
	})
	w.scheduleBatch(n)
}

// newStamp takes a new stamp from the node's clock, later than the given time. It runs the callback once the durable
// ceiling is above the stamp.
func (w *world) newStamp(n *node, above register.Time, onDone func(register.Stamp, error)) {
	if err := n.clock.Merge(above, w.wallClock(n)); err != nil {
		w.counts.addFault(skewRefused)
		onDone(register.Stamp{}, err)
		return
	}
	s := n.clock.Now(w.wallClock(n))
	w.raise(n, s.Time, func(err error) { onDone(s, err) })
}

var errDisk = errors.New("the disk returned an error")

// locate implements store.Config.Locate: it takes the hash and the partition from the key's checker.
func (w *world) locate(k key.Key) (hash uint64, partition int) {
	c := w.checkerOf(string(k))
	return c.hash, c.part
}

func (w *world) checkerOf(k string) *checker { return w.checkers[k[1]-'0'] }
