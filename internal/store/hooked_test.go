package store

import (
	"strings"
	"sync/atomic"

	"github.com/estorajed/estorajed/internal/store/vfs"
)

// hooked is a file system that calls a hook between two disk accesses of one store operation. A test can run a second
// operation inside the hook, to force a particular interleaving.
type hooked struct {
	vfs.FS
	before atomic.Pointer[func(op, name string)]
}

func (h *hooked) run(op, name string) {
	if f := h.before.Load(); f != nil {
		(*f)(op, name)
	}
}

func (h *hooked) Open(name string) (vfs.File, error) {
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
	h    *hooked
	name string
}

func (f hookedFile) ReadAt(b []byte, at int64) (int, error) {
	f.h.run("read", f.name)
	return f.File.ReadAt(b, at)
}

func (f hookedFile) Close() error {
	f.h.run("close", f.name)
	return f.File.Close()
}

func (h *hooked) Rename(from, to string) error {
	h.run("rename", to)
	return h.FS.Rename(from, to)
}

// once arranges for hook to run at the first call of op on a file whose name ends in suffix.
func (h *hooked) once(op, suffix string, hook func()) { h.nth(1, op, suffix, hook) }

// nth is like hooked.once, but runs hook at the n-th matching call.
func (h *hooked) nth(n int64, op, suffix string, hook func()) {
	var calls atomic.Int64
	f := func(o, name string) {
		if o == op && strings.HasSuffix(name, suffix) && calls.Add(1) == n {
			h.before.Store(nil)
			hook()
		}
	}
	h.before.Store(&f)
}

// updates is a file system with extra hooks, which run when a folder is listed or a file is overwritten in place.
type updates struct {
	*hooked
	walks   func()                  // called once, before the first folder is listed
	written func(name string) error // called after the contents of a file were overwritten
	opened  func(name string) error // called before a file is opened for overwriting
}

func (u *updates) Walk(dir string, yield func(string) error) error {
	if do := u.walks; do != nil {
		u.walks = nil
		do()
	}
	return u.FS.Walk(dir, yield)
}

func (u *updates) Update(name string) (vfs.File, error) {
	if u.opened != nil {
		if err := u.opened(name); err != nil {
			return nil, err
		}
	}
	f, err := u.FS.Update(name)
	if err != nil {
		return nil, err
	}
	return updated{f, u, name}, nil
}

type updated struct {
	vfs.File
	u    *updates
	name string
}

func (f updated) WriteAt(b []byte, at int64) (int, error) {
	n, err := f.File.WriteAt(b, at)
	if err == nil && f.u.written != nil {
		err = f.u.written(f.name)
	}
	return n, err
}
