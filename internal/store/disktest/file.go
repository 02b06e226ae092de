package disktest

import (
	"io"
	"maps"
	"math/rand/v2"
	"slices"
)

const sectorSize = 512

type sector = [sectorSize]byte

// An inode is a file's contents, or a folder. A sector that is missing from inode.sectors reads as zeros. Sectors are
// copied on write, so the maps inode.sectors and inode.durable can safely share them.
type inode struct {
	folder  bool
	size    int64
	sectors map[int64]*sector

	durableSize int64             // the size as of the last sync
	durable     map[int64]*sector // the sectors as they are on the disk
	dirty       map[int64]bool    // sectors written since the last sync
	// lost holds the sectors that a sync failed to write. The page cache treats them as already written, so no later
	// sync retries them. Until the cache evicts these sectors, reads return data that is not on the disk.
	lost map[int64]bool
}

func newInode() *inode {
	return &inode{sectors: make(map[int64]*sector), durable: make(map[int64]*sector), dirty: make(map[int64]bool), lost: make(map[int64]bool)}
}

func (n *inode) sync() {
	n.durableSize = n.size
	for i := range n.dirty {
		n.durable[i] = n.sectors[i]
	}
	clear(n.dirty)
}

// failSync simulates a failed sync, which writes all, some or none of the dirty sectors. Later syncs do not retry the
// unwritten sectors (Rebello and others, 'Can Applications Recover from fsync Failures?', 2020).
func (n *inode) failSync(rng *rand.Rand) {
	halvesWritten := rng.IntN(3) // 0: nothing is written; 1: about half of the sectors; 2: everything
	for _, i := range slices.Sorted(maps.Keys(n.dirty)) {
		if rng.IntN(2) < halvesWritten {
			n.durable[i] = n.sectors[i]
			continue
		}
		n.lost[i] = true
	}
	clear(n.dirty)
	if halvesWritten == 2 {
		n.durableSize = n.size
	}
}

// tear simulates the effect of a power cut on the file. Afterwards, each unsynced sector has its old contents, its new
// ones, or rarely garbage. The file has its old or its new size.
func (n *inode) tear(rng *rand.Rand) {
	for _, i := range slices.Sorted(maps.Keys(n.dirty)) {
		switch rng.IntN(8) {
		case 0, 1, 2:
			n.durable[i] = n.sectors[i]
		case 3:
			var garbage sector
			for j := range garbage {
				garbage[j] = byte(rng.Uint32())
			}
			n.durable[i] = &garbage
		}
	}
	if rng.IntN(2) == 0 {
		n.durableSize = n.size
	}
	n.size = n.durableSize
	n.sectors = maps.Clone(n.durable)
	clear(n.dirty)
	clear(n.lost)
}

// handle is an open file.
type handle struct {
	d    *Disk
	node *inode
	name string
}

// ReadAt fills b from the offset. It returns io.EOF if the file is too short.
func (h *handle) ReadAt(b []byte, off int64) (int, error) {
	h.d.mu.Lock()
	defer h.d.mu.Unlock()
	if err := h.d.checkFault("read", h.name); err != nil {
		return 0, err
	}
	n := max(0, min(int64(len(b)), h.node.size-off))
	for done := int64(0); done < n; {
		i, sectorOff := (off+done)/sectorSize, (off+done)%sectorSize
		part := b[done:min(n, done+sectorSize-sectorOff)]
		if s := h.node.sectors[i]; s != nil {
			copy(part, s[sectorOff:])
		} else {
			clear(part)
		}
		done += int64(len(part))
	}
	if n < int64(len(b)) {
		return int(n), io.EOF
	}
	return int(n), nil
}

// WriteAt writes b at the offset. If the simulated machine crashes during this call, only a random prefix of b is
// written.
func (h *handle) WriteAt(b []byte, off int64) (int, error) {
	h.d.mu.Lock()
	defer h.d.mu.Unlock()
	crashesNow, err := h.d.beginCall("write", h.name)
	if err != nil && !crashesNow {
		return 0, err
	}
	if crashesNow {
		b = b[:h.d.rng.IntN(len(b)+1)]
	}
	h.d.dirty[h.node] = true
	for done := 0; done < len(b); {
		i, sectorOff := (off+int64(done))/sectorSize, (off+int64(done))%sectorSize
		s := new(sector)
		if old := h.node.sectors[i]; old != nil {
			*s = *old
		}
		n := copy(s[sectorOff:], b[done:])
		h.node.sectors[i] = s
		h.node.dirty[i] = true
		delete(h.node.lost, i)
		done += n
	}
	h.node.size = max(h.node.size, off+int64(len(b)))
	return len(b), err
}

// Size is the file's length.
func (h *handle) Size() (int64, error) {
	h.d.mu.Lock()
	defer h.d.mu.Unlock()
	if err := h.d.checkFault("size", h.name); err != nil {
		return 0, err
	}
	return h.node.size, nil
}

// Truncate shortens the file to size bytes.
func (h *handle) Truncate(size int64) error {
	h.d.mu.Lock()
	defer h.d.mu.Unlock()
	if err := h.d.checkFault("truncate", h.name); err != nil {
		return err
	}
	h.d.dirty[h.node] = true
	for i, s := range h.node.sectors {
		switch rest := size - i*sectorSize; {
		case rest <= 0:
			s = nil
		case rest < sectorSize && s != nil:
			truncated := *s
			clear(truncated[rest:])
			s = &truncated
		default:
			continue
		}
		h.node.sectors[i] = s
		h.node.dirty[i] = true
	}
	h.node.size = min(h.node.size, size)
	return nil
}

// Allocate grows the file to size bytes.
func (h *handle) Allocate(size int64) error {
	h.d.mu.Lock()
	defer h.d.mu.Unlock()
	if err := h.d.checkFault("allocate", h.name); err != nil {
		return err
	}
	h.d.dirty[h.node] = true
	h.node.size = max(h.node.size, size)
	return nil
}

// Sync makes contents and size durable.
func (h *handle) Sync() error {
	h.d.mu.Lock()
	defer h.d.mu.Unlock()
	if err := h.d.checkFault("sync", h.name); err != nil {
		if !h.d.crashed {
			h.node.failSync(h.d.rng)
		}
		return err
	}
	h.node.sync()
	delete(h.d.dirty, h.node)
	return nil
}

// DropCache evicts the sectors in inode.lost from the page cache, so reads return what the disk holds.
func (h *handle) DropCache() {
	h.d.mu.Lock()
	defer h.d.mu.Unlock()
	if h.d.crashed {
		return
	}
	for i := range h.node.lost {
		h.node.sectors[i] = h.node.durable[i]
	}
	clear(h.node.lost)
}

// Close closes the handle.
func (h *handle) Close() error {
	h.d.mu.Lock()
	defer h.d.mu.Unlock()
	h.d.openFiles--
	return h.d.checkFault("close", h.name)
}
