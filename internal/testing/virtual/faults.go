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
	crashAtDisk
	crashAll
	cutOne
	cutOff
	slowWay
	slowDisks
	nodeFreeze
	clockJump
	diskFull
	syncFails
	resets
	rot
	drawnCount // the faults above are drawn at random

	crashInRecovery = drawnCount
	faultCount      = drawnCount + 1
)

func (f fault) String() string {
	return [...]string{
		"processes killed", "power cuts", "crashes at a call to the disk", "crashes of all", "one-way cuts", "nodes cut off", "slow ways", "slow disks",
		"nodes that stand still", "clocks that jump", "full disks", "failing syncs", "connections reset", "rotten files", "crashes in recovery",
	}[f]
}

// injectFaults injects random faults until the load phase (profile.span) ends.
func (w *world) injectFaults() {
	l := newRNG(w.seed, 2)
	for time.Since(w.began) < w.p.span {
		w.sleep(l.within(2 * w.p.faults))
		f := fault(l.upTo(int(drawnCount)))
		if f == crashAll && !l.chance(250) {
			f = nodeFreeze
		}
		w.counts.one(f.String())
		w.injectFault(l, f)
	}
}

func (w *world) injectFault(l *rng, f fault) {
	s, lasts := w.machines[l.upTo(len(w.machines))], l.within(of(l, 300*ms, 3*time.Second, 12*time.Second))
	y, n := w.ways[l.upTo(len(w.ways))], s.life.Load()
	switch f {
	case kill, powerCut:
		if n != nil {
			s.crash(n, f == powerCut)
		}
	case crashAtDisk:
		if n != nil {
			n.disk.CrashAfter(1 + l.upTo(100))
		}
	case crashAll:
		for _, s := range w.machines {
			if n := s.life.Load(); n != nil {
				s.crash(n, true)
			}
		}
	case cutOne:
		w.setFlagFor(&y.cut, lasts)
	case cutOff:
		for _, y := range w.ways {
			if y.from == s || y.to == s {
				w.setFlagFor(&y.cut, lasts)
			}
		}
	case slowWay:
		w.setFlagFor(&y.slow, lasts)
	case slowDisks:
		w.setFlagFor(&s.slow, lasts)
	case nodeFreeze:
		s.freeze(l.within(w.p.still))
	case clockJump:
		s.skew.Store(int64(l.within(2*w.p.skew) - w.p.skew))
	case diskFull:
		w.setFlagFor(&s.full, lasts)
	case syncFails:
		if n != nil {
			w.failSync(n)
		}
	case resets:
		w.reset(s)
	case rot:
		if n := w.rotten.life.Load(); n != nil {
			n.rot(l)
		}
	}
}

// rot damages a byte in the file of a random key. Only one node's files are ever damaged, so they can be repaired from
// the other replicas.
func (l *life) rot(random *rng) {
	var files []string
	for _, folder := range l.disk.Names("keys") {
		files = append(files, l.disk.Names(folder)...)
		files = append(files, l.disk.Names(folder+"/deleted")...)
	}
	if len(files) > 0 && l.disk.Corrupt(of(random, files...), int64(random.upTo(200))) {
		l.counts.one("files that rot")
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
func (w *world) failSync(n *life) {
	var once atomic.Bool
	n.disk.Inject(func(op, name string) error {
		if op == "sync" && strings.HasPrefix(name, "journal/") && once.CompareAndSwap(false, true) {
			return syscall.EIO
		}
		return nil
	})
	w.faultTasks.Go(func() {
		w.sleep(n.rng.within(4 * time.Second))
		n.disk.Inject(nil)
		if n.store.Status().Failed != nil {
			w.counts.one("stores that failed")
			n.machine.crash(n, n.rng.chance(500))
		}
	})
}
