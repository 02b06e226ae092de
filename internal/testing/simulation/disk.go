package simulation

import (
	"time"
)

// work tracks the pending jobs of a node's store. In the product, the goroutines of store.Run execute these jobs.
type work struct {
	journal   bool // a journal batch is running or scheduled
	scheduled bool // background work is scheduled
	files     []func()
	step      func() bool
}

// journal schedules a journal batch, which makes queued records durable.
func (w *world) journal(n *node) {
	if n.work.journal {
		return
	}
	n.work.journal = true
	w.scheduleOn(n, w.upTo(200*time.Microsecond), func() { w.batch(n) })
}

func (w *world) batch(n *node) {
	do, ok := n.store.NextBatch()
	if !ok {
		n.work.journal = false
		return
	}
	d := w.upTo(w.profile.sync)
	if n.slowUntil > w.now {
		d += w.upTo(50 * time.Millisecond)
	}
	if w.chance(w.profile.slowSync) {
		w.counts.fault(slowSync)
		d += w.upTo(w.profile.syncLate)
	}
	w.scheduleOn(n, d, func() {
		do()
		if n.up && !n.disk.Crashed() {
			w.scheduleBackground(n)
			w.batch(n)
		}
	})
}

// scheduleBackground schedules background work: writeback of key files, checkpoints and cleanup (Sweep).
func (w *world) scheduleBackground(n *node) {
	if n.work.scheduled {
		return
	}
	n.work.scheduled = true
	w.scheduleOn(n, w.upTo(10*time.Millisecond), func() { w.doBackgroundWork(n) })
}

// doBackgroundWork does one piece of background work and schedules the next.
func (w *world) doBackgroundWork(n *node) {
	n.work.scheduled = false
	if w.backgroundStep(n) && n.up && !n.disk.Crashed() {
		w.scheduleBackground(n)
	}
}

func (w *world) backgroundStep(n *node) bool {
	k := &n.work
	if w.chance(w.profile.crashSoon) {
		n.disk.CrashAfter(1 + w.rng.IntN(8))
	}
	if k.step == nil {
		k.step, _ = n.store.NextCheckpointStep()
	}
	switch {
	case len(k.files) > 0 && (k.step == nil || w.percent(50)):
		i := w.rng.IntN(len(k.files))
		do := k.files[i]
		k.files[i] = k.files[len(k.files)-1]
		k.files = k.files[:len(k.files)-1]
		do()
		return true
	case k.step != nil && w.percent(50):
		do := k.step
		k.step = nil
		if do() {
			w.counts.Checkpoints++
		}
		w.journal(n) // the journal may have room again
		return true
	}
	if t, ok := n.store.MarkDamage(); ok {
		w.runTask(n, t)
		return true
	}
	if do, ok := n.store.NextFile(); ok {
		k.files = append(k.files, do)
		return true
	}
	return k.step != nil || n.store.Sweep()
}
