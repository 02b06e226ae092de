// Package vfs defines what the store needs from a file system. The interface is small, so that a simulated disk can
// replace a real one. The simulated disk can tear, reorder or lose writes. It can also fill up or fail.
// Implementations: store/disk (real) and store/disktest (simulated).
package vfs

import "io"

// FS is the file system below a data directory. Names are relative to the directory, with slashes. Errors wrap the
// operating system's errors (fs.ErrNotExist, fs.ErrExist, syscall.ENOSPC, ...). An FS is safe for concurrent use.
type FS interface {
	// Create creates a file for reading and writing. It returns fs.ErrExist if the name is taken.
	Create(name string) (File, error)
	// Open opens a file for reading.
	Open(name string) (File, error)
	// OpenReadWrite opens an existing file for reading and writing.
	OpenReadWrite(name string) (File, error)
	// Rename atomically gives a file a new name, and replaces any file of that name. The change is durable after
	// SyncDir of both folders, or SyncAll.
	Rename(from, to string) error
	// Remove removes a file or an empty folder.
	Remove(name string) error
	// Mkdir creates one folder.
	Mkdir(name string) error
	// List returns the names in a folder, in any order.
	List(dir string) ([]string, error)
	// Walk calls yield with each name in a folder, in any order, until yield returns an error. It does not keep all
	// names in memory. Names that are added or removed during the walk may be skipped.
	Walk(dir string, yield func(name string) error) error
	// SyncDir makes the entries of a folder durable.
	SyncDir(dir string) error
	// SyncAll ensures that everything written to the file system before the call is durable.
	SyncAll() error
	// Usage returns how full the file system is.
	Usage() (Usage, error)
}

// File is an open file.
type File interface {
	io.ReaderAt
	io.WriterAt
	Size() (int64, error)
	// Allocate reserves space for size bytes and extends the file to that size with zeros.
	Allocate(size int64) error
	// Truncate shortens the file to size bytes.
	Truncate(size int64) error
	// Sync makes the file's bytes and size durable, but not its name: for that, sync its folder.
	Sync() error
	// DropCache drops the file from the page cache, so that the next read comes from the disk. It is only a hint.
	DropCache()
	Close() error
}

// Usage describes how full a file system is. Only space that is available to this process counts as free.
type Usage struct {
	Size, Free         int64 // bytes
	Inodes, FreeInodes int64 // both are 0 if the file system does not count inodes
}
