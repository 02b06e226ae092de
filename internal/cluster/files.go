package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"golang.org/x/sys/unix"
)

// Disk space that etcd may soon need. etcd preallocates each file of its write-ahead log (WAL) at full size. Its
// database needs a megabyte or two for what this package stores. If etcd started without enough free space, it would
// fill the disk and then fail while serving. Such a failure may leave goroutines behind that keep etcd's files locked,
// which prevents a restart.
const (
	databaseReserveBytes = 8 << 20
	marginBytes          = 8 << 20
	marginInodes         = 16
)

func walDir(dir string) string { return filepath.Join(dir, "member", "wal") }

func databaseFile(dir string) string { return filepath.Join(dir, "member", "snap", "db") }

// hasFiles reports whether dir holds the files of an etcd that ran before.
func hasFiles(dir string) bool { return wal.Exist(walDir(dir)) }

// walNames returns the files in etcd's WAL directory whose names have the given suffix.
func walNames(dir, suffix string) (list []string, err error) {
	entries, err := os.ReadDir(walDir(dir))
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), suffix) {
			list = append(list, filepath.Join(walDir(dir), e.Name()))
		}
	}
	return list, err
}

// Suffixes of etcd's WAL files and of its preallocated files.
const (
	walSuffix          = ".wal"
	preallocatedSuffix = ".tmp"
)

// walFiles identifies etcd's WAL files by name, device and inode, so that the caller can detect a replaced file.
func walFiles(dir string) ([]string, error) {
	names, err := walNames(dir, walSuffix)
	if err != nil {
		return nil, err
	}
	var list []string
	for _, name := range names {
		var stat unix.Stat_t
		if err := unix.Stat(name, &stat); err != nil {
			return nil, &fs.PathError{Op: "stat", Path: name, Err: err}
		}
		list = append(list, fmt.Sprintf("%s %d:%d", name, stat.Dev, stat.Ino))
	}
	return list, nil
}

// findLocked returns a locked file in dir, or "" if there is none. The lock may belong to a running etcd or to one that
// has failed.
func findLocked(dir string) (string, error) {
	names, err := walNames(dir, "")
	if err != nil {
		return "", err
	}
	for _, name := range names {
		held, err := isLocked(name, tryLockWAL)
		if held || err != nil {
			return name, err
		}
	}
	name := databaseFile(dir)
	held, err := isLocked(name, tryFlock)
	if !held {
		name = ""
	}
	return name, err
}

func tryFlock(fd uintptr) error { return unix.Flock(int(fd), unix.LOCK_EX|unix.LOCK_NB) }

// isLocked reports whether a file is locked. To find out, it tries to lock the file as etcd would, and releases the
// lock at once.
func isLocked(name string, lock func(fd uintptr) error) (bool, error) {
	file, err := os.OpenFile(name, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer file.Close()
	err = lock(file.Fd())
	if errors.Is(err, unix.EAGAIN) {
		return true, nil
	}
	return false, err
}

// syncFiles syncs all files and directories of etcd.
func syncFiles(dir string) error {
	return filepath.WalkDir(filepath.Join(dir, "member"), func(name string, _ fs.DirEntry, err error) error {
		if err == nil {
			err = syncFile(name)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
}

func syncFile(name string) error {
	file, err := os.Open(name)
	if err != nil {
		return err
	}
	defer file.Close()
	return file.Sync()
}

// checkSpace returns an error if the disk lacks the space that etcd may soon need.
func checkSpace(dir string) error {
	preallocated, err := walNames(dir, preallocatedSuffix)
	if err != nil {
		return err
	}
	need := marginBytes + missingBytes(databaseReserveBytes, databaseFile(dir)) + missingBytes(wal.SegmentSizeBytes, preallocated...)
	if !hasFiles(dir) {
		need += wal.SegmentSizeBytes
	}
	var stat unix.Statfs_t
	if err := unix.Statfs(nearestExisting(dir), &stat); err != nil {
		return &fs.PathError{Op: "statfs", Path: dir, Err: err}
	}
	if freeBytes(&stat) < need {
		return fmt.Errorf("no space left on the disk of %s: the free space is below the %d MiB that etcd may need", dir, (need+1<<20-1)>>20)
	}
	if stat.Files > 0 && stat.Ffree < marginInodes {
		return fmt.Errorf("no inodes left on the disk of %s: etcd may need %d, and fewer are free", dir, marginInodes)
	}
	return nil
}

// missingBytes returns the wanted size minus the disk space that the files already occupy, but at least 0.
func missingBytes(want int64, names ...string) int64 {
	for _, name := range names {
		var stat unix.Stat_t
		if unix.Stat(name, &stat) == nil {
			want -= stat.Blocks * blockSize
		}
	}
	return max(0, want)
}

// blockSize is the unit of Stat_t.Blocks, in bytes.
const blockSize = 512

// nearestExisting returns dir or, if dir does not exist, the nearest directory above it that does.
func nearestExisting(dir string) string {
	for {
		if _, err := os.Stat(dir); err == nil || dir == filepath.Dir(dir) {
			return dir
		}
		dir = filepath.Dir(dir)
	}
}

// ReadDatabase reads all pages of a stopped etcd's database, as etcd does when it starts. A damaged page may crash the
// process, because bbolt may panic in its own goroutine, where the caller cannot recover. So call ReadDatabase in a
// separate process: see Config.CheckDatabase.
func ReadDatabase(name string) error {
	if err := walkDatabase(name); err != nil {
		return err
	}
	db, err := bbolt.Open(name, 0o600, &bbolt.Options{ReadOnly: true, PreLoadFreelist: true, Timeout: time.Second})
	if err != nil {
		return err
	}
	return db.Close()
}

// walkDatabase reads all keys, and so visits every page in use. It returns an error if it finds damage.
//
// bbolt also scans the pages when it loads its freelist, but that scan is not enough. It reports damage by a panic in
// another goroutine. The process that runs ReadDatabase might exit with status 0 before the panic happens.
func walkDatabase(name string) (err error) {
	db, err := bbolt.Open(name, 0o600, &bbolt.Options{ReadOnly: true, Timeout: time.Second})
	if err != nil {
		return err
	}
	defer db.Close()
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("%v", cause)
		}
	}()
	return db.View(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(_ []byte, b *bbolt.Bucket) error {
			return b.ForEach(func(_, _ []byte) error { return nil })
		})
	})
}

// checkDatabase returns an error if etcd's database is damaged. It runs before etcd starts, because etcd would crash
// this process on a damaged database.
func checkDatabase(c Config) error {
	name := databaseFile(c.Dir)
	if _, err := os.Stat(name); c.CheckDatabase == nil || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return c.CheckDatabase(name)
}
