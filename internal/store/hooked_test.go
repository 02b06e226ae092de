package store

import (
	"strings"
	"sync/atomic"

	"github.com/estorajed/estorajed/internal/store/vfs"
)

// hookedFS is a file system that calls a hook between two disk accesses of one store operation. A test can run a second
// operation inside the hook, to force a particular interleaving.
type hookedFS struct {
	vfs.FS
	hook atomic.Pointer[func(op, name string)]
}

func (h *hookedFS) run(op, name string) {
	if f := h.hook.Load(); f != nil {
		(*f)(op, name)
	}
}

func (h *hookedFS) Open(name string) (vfs.File, error) {
	h.run("open", name)
	f, err := h.FS.Open(name)
	if err != nil {
		return nil, err
	}
	h.run("opened", name)
	return hookedFile{f, h, name}, nil
}

type hookedFile struct {
	vfs.File
	h    *hookedFS
	name string
}

func (f hookedFile) ReadAt(b []byte, off int64) (int, error) {
	f.h.run("read", f.name)
	return f.File.ReadAt(b, off)
}

func (f hookedFile) Close() error {
	f.h.run("close", f.name)
	return f.File.Close()
}

func (h *hookedFS) Rename(from, to string) error {
	h.run("rename", to)
	return h.FS.Rename(from, to)
}

// once arranges for hook to run at the first call of op on a file whose name ends in suffix.
func (h *hookedFS) once(op, suffix string, hook func()) { h.onNth(1, op, suffix, hook) }

// onNth is like hookedFS.once, but runs hook at the n-th matching call.
func (h *hookedFS) onNth(n int64, op, suffix string, hook func()) {
	var calls atomic.Int64
	f := func(o, name string) {
		if o == op && strings.HasSuffix(name, suffix) && calls.Add(1) == n {
			h.hook.Store(nil)
			hook()
		}
	}
	h.hook.Store(&f)
}

// overwriteHookFS is a file system with extra hooks, which run when a folder is listed or a file is overwritten in
// place.
type overwriteHookFS struct {
	*hookedFS
	beforeWalk func()                  // called once, before the first folder is listed
	afterWrite func(name string) error // called after the contents of a file were overwritten
	beforeOpen func(name string) error // called before a file is opened for overwriting
}

func (fsys *overwriteHookFS) Walk(dir string, yield func(string) error) error {
	if fn := fsys.beforeWalk; fn != nil {
		fsys.beforeWalk = nil
		fn()
	}
	return fsys.FS.Walk(dir, yield)
}

func (fsys *overwriteHookFS) OpenReadWrite(name string) (vfs.File, error) {
	if fsys.beforeOpen != nil {
		if err := fsys.beforeOpen(name); err != nil {
			return nil, err
		}
	}
	f, err := fsys.FS.OpenReadWrite(name)
	if err != nil {
		return nil, err
	}
	return overwriteHookFile{f, fsys, name}, nil
}

type overwriteHookFile struct {
	vfs.File
	fsys *overwriteHookFS
	name string
}

func (f overwriteHookFile) WriteAt(b []byte, off int64) (int, error) {
	n, err := f.File.WriteAt(b, off)
	if err == nil && f.fsys.afterWrite != nil {
		err = f.fsys.afterWrite(f.name)
	}
	return n, err
}
