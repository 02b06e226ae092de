package hang

import (
	"context"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/store/journal"
	"github.com/estorajed/estorajed/internal/store/vfs"
)

const (
	probeInterval = time.Second
	probeName     = "no-such-file.probe"
)

// Probe keeps removing a file that does not exist, until ctx ends. That writes nothing, but it blocks on a frozen file
// system. If fsys is a result of Detector.Watch, even an idle node thus notices the freeze.
func Probe(ctx context.Context, fsys vfs.FS) {
	for range sleep.Every(ctx, probeInterval) {
		_ = fsys.Remove(probeName)
	}
}

// Watch returns a file system that passes each call to fsys, and lets the Detector time it.
func (d *Detector) Watch(fsys vfs.FS) vfs.FS { return watchedFS{fsys, d} }

type watchedFS struct {
	fs vfs.FS
	*Detector
}

func (w watchedFS) Create(name string) (vfs.File, error) { return w.open(w.fs.Create, name) }
func (w watchedFS) Open(name string) (vfs.File, error)   { return w.open(w.fs.Open, name) }

func (w watchedFS) OpenReadWrite(name string) (vfs.File, error) {
	return w.open(w.fs.OpenReadWrite, name)
}

func (w watchedFS) open(open func(string) (vfs.File, error), name string) (vfs.File, error) {
	defer w.ordinary.begin().Add(-1)
	f, err := open(name)
	if err != nil {
		return nil, err
	}
	return &watchedFile{f, w.Detector, strings.HasPrefix(name, journal.Dir+"/")}, nil
}

func (w watchedFS) Rename(from, to string) error {
	defer w.ordinary.begin().Add(-1)
	return w.fs.Rename(from, to)
}

func (w watchedFS) Remove(name string) error {
	defer w.ordinary.begin().Add(-1)
	return w.fs.Remove(name)
}

func (w watchedFS) Mkdir(name string) error {
	defer w.ordinary.begin().Add(-1)
	return w.fs.Mkdir(name)
}

func (w watchedFS) List(dir string) ([]string, error) {
	defer w.bulk.begin().Add(-1)
	return w.fs.List(dir)
}

// Walk times the waits between two names. The time in yield is not the disk's.
func (w watchedFS) Walk(dir string, yield func(name string) error) error {
	call := w.ordinary.begin()
	defer func() { call.Add(-1) }()
	return w.fs.Walk(dir, func(name string) error {
		call.Add(-1)
		defer func() { call = w.ordinary.begin() }()
		return yield(name)
	})
}

func (w watchedFS) SyncDir(dir string) error {
	defer w.bulk.begin().Add(-1)
	return w.fs.SyncDir(dir)
}

func (w watchedFS) SyncAll() error {
	defer w.bulk.begin().Add(-1)
	return w.fs.SyncAll()
}

func (w watchedFS) Usage() (vfs.Usage, error) {
	defer w.ordinary.begin().Add(-1)
	return w.fs.Usage()
}

type watchedFile struct {
	file vfs.File
	*Detector
	isJournal bool
}

func (w *watchedFile) ReadAt(b []byte, off int64) (int, error) {
	defer w.ordinary.begin().Add(-1)
	return w.file.ReadAt(b, off)
}

func (w *watchedFile) WriteAt(b []byte, off int64) (int, error) {
	defer w.ordinary.begin().Add(-1)
	return w.file.WriteAt(b, off)
}

func (w *watchedFile) Size() (int64, error) {
	defer w.ordinary.begin().Add(-1)
	return w.file.Size()
}

func (w *watchedFile) Allocate(size int64) error {
	defer w.bulk.begin().Add(-1)
	return w.file.Allocate(size)
}

func (w *watchedFile) Truncate(size int64) error {
	defer w.ordinary.begin().Add(-1)
	return w.file.Truncate(size)
}

// Sync is an ordinary call only for the journal, which syncs one small batch at a time.
func (w *watchedFile) Sync() error {
	kind := &w.bulk
	if w.isJournal {
		kind = &w.ordinary
		defer w.syncs.end(w.syncs.begin())
	}
	defer kind.begin().Add(-1)
	return w.file.Sync()
}

func (w *watchedFile) DropCache() { w.file.DropCache() }

func (w *watchedFile) Close() error {
	defer w.ordinary.begin().Add(-1)
	return w.file.Close()
}
