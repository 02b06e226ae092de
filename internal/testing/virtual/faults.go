package virtual

import (
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// A fault is a kind of failure that a run injects and counts.
type fault int

const (
	kill fault = iota
	powerCut
	crashInDiskCall
	crashAll
	cutLink
	isolateNode
	slowLink
	slowDisks
	nodeFreeze
	clockJump
	diskFull
	syncFails
	connReset
	corruptFile
	randomFaultCount // the faults above are drawn at random

	crashInRecovery = randomFaultCount
	faultCount      = randomFaultCount + 1
)

func (f fault) String() string {
	return [...]string{
		"processes killed", "power cuts", "crashes at a call to the disk", "crashes of all nodes", "one-way cuts", "nodes cut off", "slow links", "slow disks",
		"nodes that stand still", "clocks that jump", "full disks", "failing syncs", "connections reset", "rotten files", "crashes in recovery",
	}[f]
}

// injectFaults injects random faults until the load phase (profile.loadDuration) ends.
func (w *world) injectFaults() {
	r := newRNG(w.seed, 2)
	for time.Since(w.began) < w.profile.loadDuration {
		w.sleep(r.duration(2 * w.profile.faultInterval))
		f := fault(r.intN(int(randomFaultCount)))
		if f == crashAll && !r.chance(250) {
			f = nodeFreeze
		}
		w.counts.inc(f.String())
		w.injectFault(r, f)
	}
}

func (w *world) injectFault(r *rng, f fault) {
	m, duration := w.machines[r.intN(len(w.machines))], r.duration(pick(r, 300*ms, 3*time.Second, 12*time.Second))
	path, n := w.paths[r.intN(len(w.paths))], m.incarnation.Load()
	switch f {
	case kill, powerCut:
		if n != nil {
			m.crash(n, f == powerCut)
		}
	case crashInDiskCall:
		if n != nil {
			n.disk.CrashAfter(1 + r.intN(100))
		}
	case crashAll:
		for _, m := range w.machines {
			if n := m.incarnation.Load(); n != nil {
				m.crash(n, true)
			}
		}
	case cutLink:
		w.setFlagFor(&path.cut, duration)
	case isolateNode:
		for _, path := range w.paths {
			if path.from == m || path.to == m {
				w.setFlagFor(&path.cut, duration)
			}
		}
	case slowLink:
		w.setFlagFor(&path.slow, duration)
	case slowDisks:
		w.setFlagFor(&m.slowSyncs, duration)
	case nodeFreeze:
		m.freeze(r.duration(w.profile.maxFreeze))
	case clockJump:
		if w.profile.maxTTL != 0 {
			m = w.corruptible // a second wrong clock may end keys early
		}
		m.skew.Store(int64(r.duration(2*w.profile.maxSkew) - w.profile.maxSkew))
	case diskFull:
		w.setFlagFor(&m.noSpace, duration)
	case syncFails:
		if n != nil {
			w.failSync(n)
		}
	case connReset:
		w.resetSessions(m)
	case corruptFile:
		if n := w.corruptible.incarnation.Load(); n != nil {
			n.corruptFile(r)
		}
	}
}

// corruptFile damages a byte in the file of a random key. A run damages files on only one node, so the other replicas
// can always repair them.
func (in *incarnation) corruptFile(r *rng) {
	var files []string
	for _, folder := range in.disk.Names("keys") {
		files = append(files, in.disk.Names(folder)...)
		files = append(files, in.disk.Names(folder+"/deleted")...)
	}
	if len(files) > 0 && in.disk.Corrupt(pick(r, files...), int64(r.intN(200))) {
		in.counts.inc("files that rot")
	}
}

// setFlagFor sets a flag and clears it again after d.
func (w *world) setFlagFor(flag *atomic.Bool, d time.Duration) {
	flag.Store(true)
	w.faultTasks.Go(func() {
		w.sleep(d)
		flag.Store(false)
	})
}

// failSync makes one sync of the journal fail, so the store takes no more writes. The node is restarted after a while.
func (w *world) failSync(n *incarnation) {
	var once atomic.Bool
	n.disk.Inject(func(op, name string) error {
		if op == "sync" && strings.HasPrefix(name, "journal/") && once.CompareAndSwap(false, true) {
			return syscall.EIO
		}
		return nil
	})
	w.faultTasks.Go(func() {
		w.sleep(n.rng.duration(4 * time.Second))
		n.disk.Inject(nil)
		if n.store.Status().Failed != nil {
			w.counts.inc("stores that failed")
			n.machine.crash(n, n.rng.chance(500))
		}
	})
}
