package disktest

// Corrupt simulates bit rot: it silently changes one byte of a file, both on the disk and in the page cache. A negative
// offset counts from the end. Corrupt returns false if there is no such byte.
func (d *Disk) Corrupt(name string, off int64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	node := d.entries[name]
	if d.crashed || node == nil || node.folder {
		return false
	}
	if off < 0 {
		off += node.size
	}
	if off < 0 || off >= node.size {
		return false
	}
	mask := byte(1 + d.rng.IntN(255))
	for _, sectors := range []map[int64]*sector{node.sectors, node.durable} {
		var s sector
		if old := sectors[off/sectorSize]; old != nil {
			s = *old
		}
		s[off%sectorSize] ^= mask
		sectors[off/sectorSize] = &s
	}
	return true
}

// CorruptOnDisk changes one byte on the disk only. Reads return the old byte while the file is in the page cache.
// CorruptOnDisk returns false if that byte does not exist or has not been synced.
func (d *Disk) CorruptOnDisk(name string, off int64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	node := d.entries[name]
	if d.crashed || node == nil || node.folder || off < 0 || off >= min(node.size, node.durableSize) || node.dirty[off/sectorSize] {
		return false
	}
	var s sector
	if old := node.durable[off/sectorSize]; old != nil {
		s = *old
	}
	s[off%sectorSize] ^= byte(1 + d.rng.IntN(255))
	node.durable[off/sectorSize] = &s
	node.lost[off/sectorSize] = true
	return true
}

// DeleteFile durably removes a file without going through the store, as an operator might by hand. It returns false if
// there is no such file.
func (d *Disk) DeleteFile(name string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	node := d.entries[name]
	if d.crashed || node == nil || node.folder {
		return false
	}
	d.change(change{{name, nil}})
	d.persistEntries(parent(name))
	return true
}

// WriteFile durably writes a file without going through the store, as an operator might by hand. It returns false if
// the parent folder does not exist.
func (d *Disk) WriteFile(name string, b []byte) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if dir := d.entries[parent(name)]; d.crashed || dir == nil || !dir.folder {
		return false
	}
	node := newInode()
	node.size = int64(len(b))
	for off := int64(0); off < node.size; off += sectorSize {
		var s sector
		copy(s[:], b[off:])
		node.sectors[off/sectorSize] = &s
		node.dirty[off/sectorSize] = true
	}
	node.sync()
	d.change(change{{name, node}})
	d.persistEntries(parent(name))
	return true
}

// DropUnsynced makes the disk silently drop what was written to a file since its last sync. Reads return the new
// contents until the file leaves the page cache.
func (d *Disk) DropUnsynced(name string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	node := d.entries[name]
	for i := range node.dirty {
		node.lost[i] = true
	}
	clear(node.dirty)
}

// Bytes returns the contents of a file, including unsynced writes. It works even after a simulated crash. It returns
// nil if there is no such file.
func (d *Disk) Bytes(name string) []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	node := d.entries[name]
	if node == nil || node.folder {
		return nil
	}
	b := make([]byte, node.size)
	for i, s := range node.sectors {
		if off := i * sectorSize; s != nil && off < node.size {
			copy(b[off:], s[:])
		}
	}
	return b
}

// Names returns the paths of a folder's entries, even after a crash. A missing folder has no entries.
func (d *Disk) Names(dir string) []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	names := d.children(dir)
	for i := range names {
		names[i] = dir + "/" + names[i]
	}
	return names
}
