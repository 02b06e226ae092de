package disktest

// Rot simulates bit rot: it silently changes one byte of a file, both on the disk and in the page cache. A negative
// offset counts from the end. Rot returns false if there is no such byte.
func (d *Disk) Rot(name string, at int64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	node := d.entries[name]
	if d.dead || node == nil || node.folder {
		return false
	}
	if at < 0 {
		at += node.size
	}
	if at < 0 || at >= node.size {
		return false
	}
	flip := byte(1 + d.rng.IntN(255))
	for _, sectors := range []map[int64]*sector{node.sectors, node.old} {
		var s sector
		if old := sectors[at/sectorSize]; old != nil {
			s = *old
		}
		s[at%sectorSize] ^= flip
		sectors[at/sectorSize] = &s
	}
	return true
}

// Decay changes one byte on the disk only. Reads return the old byte while the file is in the page cache. Decay returns
// false if that byte does not exist or has not been synced.
func (d *Disk) Decay(name string, at int64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	node := d.entries[name]
	if d.dead || node == nil || node.folder || at < 0 || at >= min(node.size, node.oldSize) || node.touched[at/sectorSize] {
		return false
	}
	var s sector
	if old := node.old[at/sectorSize]; old != nil {
		s = *old
	}
	s[at%sectorSize] ^= byte(1 + d.rng.IntN(255))
	node.old[at/sectorSize] = &s
	node.lost[at/sectorSize] = true
	return true
}

// Vanish durably removes a file without going through the store, as an operator might by hand. It returns false if
// there is no such file.
func (d *Disk) Vanish(name string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	node := d.entries[name]
	if d.dead || node == nil || node.folder {
		return false
	}
	d.change(change{{name, nil}})
	d.persistEntries(parent(name))
	return true
}

// Plant durably writes a file without going through the store, as an operator might by hand. It returns false if the
// parent folder does not exist.
func (d *Disk) Plant(name string, b []byte) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if dir := d.entries[parent(name)]; d.dead || dir == nil || !dir.folder {
		return false
	}
	node := newInode()
	node.size = int64(len(b))
	for at := int64(0); at < node.size; at += sectorSize {
		var s sector
		copy(s[:], b[at:])
		node.sectors[at/sectorSize] = &s
		node.touched[at/sectorSize] = true
	}
	node.sync()
	d.change(change{{name, node}})
	d.persistEntries(parent(name))
	return true
}

// Lose makes the disk silently drop what was written to a file since its last sync. Reads return the new contents until
// the file leaves the page cache.
func (d *Disk) Lose(name string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	node := d.entries[name]
	for i := range node.touched {
		node.lost[i] = true
	}
	clear(node.touched)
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
		if at := i * sectorSize; s != nil && at < node.size {
			copy(b[at:], s[:])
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
