package simulation

import (
	"time"
)

// storeJobs tracks the pending jobs of a node's store. In the product, the goroutines of Store.Run execute these jobs.
type storeJobs struct {
	batchScheduled      bool // a journal batch is running or scheduled
	backgroundScheduled bool // background work is scheduled
	fileWrites          []func()
	checkpointStep      func() bool
}

// scheduleBatch schedules a journal batch, which makes queued records durable.
func (w *world) scheduleBatch(n *node) {
	if n.jobs.batchScheduled {
		return
	}
	n.jobs.batchScheduled = true
	w.scheduleOn(n, w.randDuration(200*time.Microsecond), func() { w.runBatch(n) })
}

func (w *world) runBatch(n *node) {
	fn, ok := n.store.NextBatch()
	if !ok {
		n.jobs.batchScheduled = false
		return
	}
	d := w.randDuration(w.profile.maxSync)
	if n.slowUntil > w.now {
		d += w.randDuration(50 * time.Millisecond)
	}
	if w.chance(w.profile.slowSyncRate) {
		w.counts.addFault(slowSync)
		d += w.randDuration(w.profile.maxSlowSync)
	}
	w.scheduleOn(n, d, func() {
		fn()
		if n.up && !n.disk.Crashed() {
			w.scheduleBackground(n)
			w.runBatch(n)
		}
	})
}

// scheduleBackground schedules background work: writing journaled records to their key files, taking checkpoints, and
// removing obsolete files.
func (w *world) scheduleBackground(n *node) {
	if n.jobs.backgroundScheduled {
		return
	}
	n.jobs.backgroundScheduled = true
	w.scheduleOn(n, w.randDuration(10*time.Millisecond), func() { w.doBackgroundWork(n) })
}

// doBackgroundWork does one piece of background work and schedules the next.
func (w *world) doBackgroundWork(n *node) {
	n.jobs.backgroundScheduled = false
	if w.backgroundStep(n) && n.up && !n.disk.Crashed() {
		w.scheduleBackground(n)
	}
}

func (w *world) backgroundStep(n *node) bool {
	jobs := &n.jobs
	if w.chance(w.profile.crashSoonRate) {
		n.disk.CrashAfter(1 + w.rng.IntN(8))
	}
	if jobs.checkpointStep == nil {
		jobs.checkpointStep, _ = n.store.NextCheckpointStep()
	}
	switch {
	case len(jobs.fileWrites) > 0 && (jobs.checkpointStep == nil || w.percent(50)):
		i := w.rng.IntN(len(jobs.fileWrites))
		fn := jobs.fileWrites[i]
		jobs.fileWrites[i] = jobs.fileWrites[len(jobs.fileWrites)-1]
		jobs.fileWrites = jobs.fileWrites[:len(jobs.fileWrites)-1]
		fn()
		return true
	case jobs.checkpointStep != nil && w.percent(50):
		fn := jobs.checkpointStep
		jobs.checkpointStep = nil
		if fn() {
			w.counts.Checkpoints++
		}
		w.scheduleBatch(n) // the checkpoint may have freed journal space for waiting writes
		return true
	}
	if t, ok := n.store.MarkDamage(); ok {
		w.runTask(n, t)
		return true
	}
	if fn, ok := n.store.NextFile(); ok {
		jobs.fileWrites = append(jobs.fileWrites, fn)
		return true
	}
	return jobs.checkpointStep != nil || n.store.CleanUp()
}
