package virtual

import (
	"errors"
	"time"

	"github.com/estorajed/estorajed/internal/store/disktest"
	"github.com/estorajed/estorajed/internal/store/vfs"
)

// A slowDisk is a simulated disk whose syncs take time. When a disk call fails with a simulated crash, the slowDisk
// ends the node's process.
type slowDisk struct {
	*disktest.Disk
	incarnation *incarnation
}

// beforeCall is a hook that runs at the start of a disk call, and blocks while the node is frozen.
func (d *slowDisk) beforeCall() { d.incarnation.waitWhileFrozen(d.incarnation.ctx) }

// delaySync simulates the latency of a sync.
func (d *slowDisk) delaySync() {
	p := &d.incarnation.profile
	maxDelay := p.maxSync
	switch {
	case d.incarnation.healed.Load():
	case d.incarnation.slowSyncs.Load(), d.incarnation.rng.chance(p.slowSyncRate):
		maxDelay = p.maxSlowSync
	}
	d.incarnation.pause(d.incarnation.rng.duration(maxDelay))
}

// afterCall is a hook that runs at the end of a disk call. If err reports a simulated crash, the hook ends the node's
// process.
func (d *slowDisk) afterCall(err error) error {
	if errors.Is(err, disktest.ErrCrashed) && d.incarnation.serving.Load() && d.incarnation.machine.crash(d.incarnation, true) {
		d.incarnation.counts.inc("nodes that end at a call to the disk")
	}
	return err
}

func (d *slowDisk) Create(name string) (vfs.File, error) {
	d.beforeCall()
	f, err := d.Disk.Create(name)
	return d.wrapFile(f, err)
}

func (d *slowDisk) Open(name string) (vfs.File, error) {
	d.beforeCall()
	f, err := d.Disk.Open(name)
	return d.wrapFile(f, err)
}

func (d *slowDisk) OpenReadWrite(name string) (vfs.File, error) {
	d.beforeCall()
	f, err := d.Disk.OpenReadWrite(name)
	return d.wrapFile(f, err)
}

func (d *slowDisk) wrapFile(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, d.afterCall(err)
	}
	return &slowFile{f, d}, nil
}

func (d *slowDisk) Rename(from, to string) error {
	d.beforeCall()
	return d.afterCall(d.Disk.Rename(from, to))
}

func (d *slowDisk) Remove(name string) error {
	d.beforeCall()
	return d.afterCall(d.Disk.Remove(name))
}

func (d *slowDisk) SyncDir(dir string) error {
	d.beforeCall()
	d.delaySync()
	return d.afterCall(d.Disk.SyncDir(dir))
}

func (d *slowDisk) SyncAll() error {
	d.beforeCall()
	d.delaySync()
	return d.afterCall(d.Disk.SyncAll())
}

// Usage reports zero free space while a diskFull fault is active.
func (d *slowDisk) Usage() (vfs.Usage, error) {
	u, err := d.Disk.Usage()
	if d.incarnation.noSpace.Load() {
		u.Free = 0
	}
	return u, err
}

// A slowFile is a file on a slowDisk.
type slowFile struct {
	vfs.File
	disk *slowDisk
}

func (f *slowFile) ReadAt(b []byte, off int64) (int, error) {
	f.disk.beforeCall()
	n, err := f.File.ReadAt(b, off)
	return n, f.disk.afterCall(err)
}

func (f *slowFile) WriteAt(b []byte, off int64) (int, error) {
	f.disk.beforeCall()
	n, err := f.File.WriteAt(b, off)
	return n, f.disk.afterCall(err)
}

func (f *slowFile) Sync() error {
	f.disk.beforeCall()
	f.disk.delaySync()
	return f.disk.afterCall(f.File.Sync())
}

// pause waits for d, or until the node's process ends.
func (in *incarnation) pause(d time.Duration) {
	if d <= 0 {
		return
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-in.ctx.Done():
	}
}
