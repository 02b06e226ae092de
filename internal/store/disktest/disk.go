// Package disktest is a simulated disk for tests of the store. It gives only the guarantees of vfs.FS.
//
// After a power cut, unsynced data may be lost, torn at sector boundaries, reordered or turned to garbage. A file's
// contents and its entry in the folder reach the disk independently. One seeded generator chooses all faults, so a run
// can be repeated. Real file systems show these faults: see Pillai and others, 'All File Systems Are Not Created Equal'
// (OSDI 2014).
package disktest

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"

	"github.com/estorajed/estorajed/internal/store/vfs"
)

// ErrCrashed is returned by every file system call after the simulated machine has crashed.
var ErrCrashed = errors.New("the simulated host has crashed")

// A Disk is a simulated disk, together with the page cache of its host (the simulated machine). It is safe for
// concurrent use.
type Disk struct {
	mu              sync.Mutex
	rng             *rand.Rand
	entries         map[string]*inode // all files and folders by path, including unsynced ones
	durable         map[string]*inode // the entries that are guaranteed to survive a power cut
	pending         []change          // unsynced changes, in order; applying them to Disk.durable gives Disk.entries
	dirty           map[*inode]bool   // files with unsynced contents
	callsUntilCrash int               // number of calls left until the host crashes; 0 or less means no crash
	crashed         bool
	inject          func(op, name string) error
	usage           vfs.Usage
	calls           int
	openFiles       int
}

// An entryOp changes one entry of a folder: it binds a name to an inode. A nil inode removes the entry.
type entryOp struct {
	name string
	node *inode
}

// A change holds the entryOps of one file system call. It reaches the disk as a whole or not at all.
type change []entryOp

// New creates an empty disk with plenty of space.
func New(rng *rand.Rand) *Disk {
	root := &inode{folder: true}
	return &Disk{
		rng: rng, callsUntilCrash: -1, dirty: make(map[*inode]bool),
		entries: map[string]*inode{".": root}, durable: map[string]*inode{".": root},
		usage: vfs.Usage{Size: 1 << 40, Free: 1 << 39, Inodes: 1 << 30, FreeInodes: 1 << 29},
	}
}

// CrashAfter makes the host crash during the n-th file system call from now; 1 means the next call. That call has no
// effect, or only a partial one.
func (d *Disk) CrashAfter(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.callsUntilCrash = n
}

// Crashed reports whether the host has crashed.
func (d *Disk) Crashed() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.crashed
}

// Inject installs a hook that runs before each file system call. If f returns an error, the call fails with that error.
// A nil f removes the hook. The values of op are create, open, update, rename, remove, mkdir, list, syncdir, syncall,
// usage, read, write, size, truncate, allocate, sync and close.
func (d *Disk) Inject(f func(op, name string) error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.inject = f
}

// SetUsage sets what Usage returns. Writes do not change the reported usage.
func (d *Disk) SetUsage(u vfs.Usage) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.usage = u
}

// Calls returns the number of file system calls so far.
func (d *Disk) Calls() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.calls
}

// OpenFiles returns the number of open files.
func (d *Disk) OpenFiles() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.openFiles
}

// Kill simulates a process crash and returns the disk for the next process. Unsynced data stays in the page cache. Old
// handles no longer work.
func (d *Disk) Kill() *Disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.crashed = true
	return &Disk{
		rng: d.rng, callsUntilCrash: -1, usage: d.usage,
		entries: d.entries, durable: d.durable, pending: d.pending, dirty: d.dirty,
	}
}

// PowerCut simulates a power cut and returns the disk as it is after the reboot.
func (d *Disk) PowerCut() *Disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.crashed = true
	surviving := d.durable
	for _, c := range d.pending {
		if d.rng.IntN(2) == 0 {
			continue
		}
		apply(surviving, c)
	}
	rebooted := &Disk{rng: d.rng, callsUntilCrash: -1, usage: d.usage, dirty: make(map[*inode]bool)}
	rebooted.durable = make(map[string]*inode, len(surviving))
	rebooted.entries = make(map[string]*inode, len(surviving))
	for _, name := range slices.Sorted(keys(surviving)) {
		node := surviving[name]
		if !reachable(surviving, name) {
			continue
		}
		if d.dirty[node] || len(node.lost) > 0 {
			node.tear(d.rng)
			delete(d.dirty, node) // tear each inode only once, even if it has several names
		}
		rebooted.durable[name], rebooted.entries[name] = node, node
	}
	return rebooted
}

// Clone returns a copy of the disk as the host sees it now. A test can use it later to simulate restoring an old
// backup.
func (d *Disk) Clone() *Disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	clone := &Disk{rng: d.rng, callsUntilCrash: -1, usage: d.usage, dirty: make(map[*inode]bool), entries: make(map[string]*inode), durable: make(map[string]*inode)}
	for name, node := range d.entries {
		c := newInode()
		c.folder, c.size, c.durableSize = node.folder, node.size, node.size
		c.sectors, c.durable = maps.Clone(node.sectors), maps.Clone(node.sectors) // a folder has no sectors
		clone.entries[name], clone.durable[name] = c, c
	}
	return clone
}

func keys(m map[string]*inode) func(func(string) bool) {
	return func(yield func(string) bool) {
		for k := range m {
			if !yield(k) {
				return
			}
		}
	}
}

func reachable(entries map[string]*inode, name string) bool {
	for name != "." {
		name = parent(name)
		if entries[name] == nil || !entries[name].folder {
			return false
		}
	}
	return true
}

func apply(entries map[string]*inode, c change) {
	for _, o := range c {
		if o.node == nil {
			delete(entries, o.name)
			continue
		}
		entries[o.name] = o.node
	}
}

func parent(name string) string {
	if i := strings.LastIndexByte(name, '/'); i >= 0 {
		return name[:i]
	}
	return "."
}

// checkFault counts a file system call, and returns an error if the host has crashed or a fault is injected. The caller
// holds mu.
func (d *Disk) checkFault(op, name string) error {
	_, err := d.beginCall(op, name)
	return err
}

// beginCall works like checkFault, but also reports whether the host crashes during this file system call. A call
// interrupted by the crash may take partial effect; later calls have no effect. The caller holds mu.
func (d *Disk) beginCall(op, name string) (crashesNow bool, err error) {
	d.calls++
	if d.callsUntilCrash > 0 && !d.crashed {
		d.callsUntilCrash--
		crashesNow = d.callsUntilCrash == 0
		d.crashed = crashesNow
	}
	if d.crashed {
		return crashesNow, fmt.Errorf("%s %s: %w", op, name, ErrCrashed)
	}
	if d.inject != nil {
		if err := d.inject(op, name); err != nil {
			return false, &fs.PathError{Op: op, Path: name, Err: err}
		}
	}
	return false, nil
}

func (d *Disk) change(c change) {
	apply(d.entries, c)
	d.pending = append(d.pending, c)
}

// find returns the inode of a name. The caller holds mu.
func (d *Disk) find(op, name string) (*inode, error) {
	node := d.entries[name]
	if node == nil || !reachable(d.entries, name) {
		return nil, &fs.PathError{Op: op, Path: name, Err: fs.ErrNotExist}
	}
	return node, nil
}

// persistEntries makes the entries of a folder durable. The caller holds mu.
func (d *Disk) persistEntries(dir string) {
	// A rename into or out of dir also changes a name outside dir. Earlier changes to that name must become durable,
	// too. If they stayed pending, applying them later could undo the rename.
	persist := make([]bool, len(d.pending))
	names := make(map[string]bool)
	for i, c := range slices.Backward(d.pending) {
		persist[i] = slices.ContainsFunc(c, func(o entryOp) bool { return parent(o.name) == dir || names[o.name] })
		if persist[i] {
			for _, o := range c {
				names[o.name] = true
			}
		}
	}
	var rest []change
	for i, c := range d.pending {
		if persist[i] {
			apply(d.durable, c)
			continue
		}
		rest = append(rest, c)
	}
	d.pending = rest
}
