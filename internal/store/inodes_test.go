package store

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"
	"testing"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/vfs"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// inodeLimitFS is a file system with few inodes. Removing a file or a folder frees its inode.
type inodeLimitFS struct {
	vfs.FS
	free chan struct{} // holds one token for each free inode
}

func newInodeLimitFS(fs vfs.FS, n int) *inodeLimitFS {
	f := &inodeLimitFS{fs, make(chan struct{}, n)}
	for range n {
		f.free <- struct{}{}
	}
	return f
}

func (f *inodeLimitFS) withInode(create func() error) error {
	select {
	case <-f.free:
		err := create()
		if err != nil {
			f.free <- struct{}{}
		}
		return err
	default:
		return syscall.ENOSPC
	}
}

func (f *inodeLimitFS) Create(name string) (file vfs.File, err error) {
	err = f.withInode(func() error { file, err = f.FS.Create(name); return err })
	return file, err
}

func (f *inodeLimitFS) Mkdir(name string) error {
	if _, err := f.FS.List(name); err == nil {
		return fs.ErrExist
	}
	return f.withInode(func() error { return f.FS.Mkdir(name) })
}

func (f *inodeLimitFS) Remove(name string) error {
	err := f.FS.Remove(name)
	if err == nil {
		f.free <- struct{}{}
	}
	return err
}

func (f *inodeLimitFS) Rename(from, to string) error {
	old, err := f.FS.Open(to)
	if err == nil {
		old.Close()
		f.free <- struct{}{}
	}
	return f.FS.Rename(from, to)
}

func (f *inodeLimitFS) Usage() (vfs.Usage, error) {
	return vfs.Usage{Size: 1 << 40, Free: 1 << 39, Inodes: int64(cap(f.free)), FreeInodes: int64(len(f.free))}, nil
}

func TestDeletesFreeInodes(t *testing.T) {
	t.Parallel()
	d := newSimDisk(t)
	limited := newInodeLimitFS(d, 300)
	s := startStore(t, Config{FS: limited})
	n := 0
	for ; ; n++ {
		err := s.put(key.Key(fmt.Sprint(n)), uint64(n+1), []byte("v"))
		if errors.Is(err, register.ErrFull) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	poll.UntilTrue(t, waitTimeout, "every accepted record is written to its file", func() bool { return s.Status().Pending == 0 })
	ballot := uint64(n + 2)
	for i := range n / 2 {
		k := key.Key(fmt.Sprint(i))
		if err := s.remove(k, ballot); err != nil {
			t.Fatal(err)
		}
		if err := s.Purge(t.Context(), k, register.Stamp{Time: register.Time(ballot), Node: 1}); err != nil {
			t.Fatal(err)
		}
		ballot++
	}
	poll.UntilTrue(t, waitTimeout, "there is room again", func() bool {
		ballot++
		return s.put("new", ballot, []byte("v")) == nil
	})
	if free := len(limited.free); free < n/2-n/8 {
		t.Errorf("%d of %d keys were deleted, but only %d inodes are free", n/2, n, free)
	}
	folders, err := d.List(keysDir)
	if err != nil {
		t.Fatal(err)
	}
	for _, folder := range folders {
		names, _ := d.List(keysDir + "/" + folder)
		if strings.Contains(strings.Join(names, " "), deletedDir) {
			t.Errorf("%s still has the empty folder %s; want it removed", folder, deletedDir)
		}
	}
}
