package disktest

import (
	"io/fs"
	"maps"
	"slices"
	"strings"
	"syscall"

	"github.com/estorajed/estorajed/internal/store/vfs"
)

// Create creates a new file.
func (d *Disk) Create(name string) (vfs.File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.checkFault("create", name); err != nil {
		return nil, err
	}
	if _, err := d.find("create", parent(name)); err != nil {
		return nil, err
	}
	if d.entries[name] != nil {
		return nil, &fs.PathError{Op: "create", Path: name, Err: fs.ErrExist}
	}
	node := newInode()
	d.change(change{{name, node}})
	return d.newHandle(node, name), nil
}

// Open opens a file for reading.
func (d *Disk) Open(name string) (vfs.File, error) { return d.open("open", name) }

// OpenReadWrite opens a file for reading and writing.
func (d *Disk) OpenReadWrite(name string) (vfs.File, error) { return d.open("update", name) }

func (d *Disk) open(op, name string) (vfs.File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.checkFault(op, name); err != nil {
		return nil, err
	}
	node, err := d.find(op, name)
	if err != nil {
		return nil, err
	}
	return d.newHandle(node, name), nil
}

func (d *Disk) newHandle(node *inode, name string) *handle {
	d.openFiles++
	return &handle{d: d, node: node, name: name}
}

// Rename atomically renames a file, and replaces any file that has the new name.
func (d *Disk) Rename(from, to string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.checkFault("rename", to); err != nil {
		return err
	}
	node, err := d.find("rename", from)
	if err != nil {
		return err
	}
	if _, err := d.find("rename", parent(to)); err != nil {
		return err
	}
	d.change(change{{from, nil}, {to, node}})
	return nil
}

// Remove removes a file or an empty folder.
func (d *Disk) Remove(name string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.checkFault("remove", name); err != nil {
		return err
	}
	node, err := d.find("remove", name)
	if err != nil {
		return err
	}
	if node.folder && len(d.children(name)) > 0 {
		return &fs.PathError{Op: "remove", Path: name, Err: syscall.ENOTEMPTY}
	}
	c := change{{name, nil}}
	if node.folder {
		c = append(c, d.pendingRemovals(name)...)
	}
	d.change(c)
	return nil
}

// pendingRemovals returns the unsynced removals of a folder's entries. They reach the disk with the folder's removal at
// the latest. Otherwise a power cut could put the old entries into a new folder of the same name.
func (d *Disk) pendingRemovals(dir string) (ops []entryOp) {
	for _, c := range d.pending {
		for _, o := range c {
			if o.node == nil && parent(o.name) == dir && !slices.Contains(ops, o) {
				ops = append(ops, o)
			}
		}
	}
	return ops
}

// Mkdir creates one folder.
func (d *Disk) Mkdir(name string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.checkFault("mkdir", name); err != nil {
		return err
	}
	if _, err := d.find("mkdir", parent(name)); err != nil {
		return err
	}
	if d.entries[name] != nil {
		return &fs.PathError{Op: "mkdir", Path: name, Err: fs.ErrExist}
	}
	d.change(change{{name, &inode{folder: true}}})
	return nil
}

// List returns the names in a folder, sorted.
func (d *Disk) List(dir string) ([]string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.checkFault("list", dir); err != nil {
		return nil, err
	}
	if _, err := d.find("list", dir); err != nil {
		return nil, err
	}
	return d.children(dir), nil
}

// Walk yields the names in a folder one by one, sorted.
func (d *Disk) Walk(dir string, yield func(name string) error) error {
	names, err := d.List(dir)
	for _, name := range names {
		if err := yield(name); err != nil {
			return err
		}
	}
	return err
}

func (d *Disk) children(dir string) []string {
	var names []string
	for name := range d.entries {
		if name != "." && parent(name) == dir {
			names = append(names, name[strings.LastIndexByte(name, '/')+1:])
		}
	}
	slices.Sort(names)
	return names
}

// SyncDir makes the entries of a folder durable.
func (d *Disk) SyncDir(dir string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.checkFault("syncdir", dir); err != nil {
		return err
	}
	if _, err := d.find("syncdir", dir); err != nil {
		return err
	}
	d.persistEntries(dir)
	return nil
}

// SyncAll makes everything durable.
func (d *Disk) SyncAll() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.checkFault("syncall", "."); err != nil {
		if !d.crashed {
			for _, name := range slices.Sorted(maps.Keys(d.entries)) { // sorted, to make runs reproducible
				if node := d.entries[name]; d.dirty[node] {
					node.failSync(d.rng)
				}
			}
		}
		return err
	}
	for _, c := range d.pending {
		apply(d.durable, c)
	}
	d.pending = nil
	for node := range d.dirty {
		node.sync()
	}
	clear(d.dirty)
	return nil
}

// Usage returns the value last passed to SetUsage, or the default from New.
func (d *Disk) Usage() (vfs.Usage, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.checkFault("usage", "."); err != nil {
		return vfs.Usage{}, err
	}
	return d.usage, nil
}
