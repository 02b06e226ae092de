package simulation

import (
	"github.com/estorajed/estorajed/internal/store/disktest"
)

// An image is an older state of a node's disk.
type image struct {
	disk  *disktest.Disk
	life  int
	table int
}

// takeImage sometimes copies a node's disk. replaceDisk may restore the copy after a later crash.
func (w *world) takeImage(n *node) {
	if w.profile.wipes > 0 && n.image.disk == nil && w.percent(50) {
		w.scheduleOn(n, w.upTo(w.profile.downMax), func() { n.image = image{n.disk.Clone(), n.diskLife, n.diskTable} })
	}
}

// replaceDisk may give a crashed node an empty disk, or an older image of its own disk. It does so only if every key
// keeps a majority of its copies.
func (w *world) replaceDisk(n *node) {
	if !w.chance(w.profile.wipes) {
		return
	}
	for _, c := range w.checkers {
		if w.replicates(n, c) && w.countLost(c, n) > (len(c.members)-1)/2 {
			return
		}
	}
	switch older := n.image; {
	case older.disk != nil && older.life < n.diskLife:
		w.logf("%v gets an older image of its disk, with start number %d", n.id, older.life)
		w.counts.fault(diskOlder)
		n.disk, n.diskLife, n.diskTable = older.disk, older.life, older.table
	case w.percent(50):
		w.logf("%v gets an empty disk", n.id)
		w.counts.fault(diskWiped)
		n.disk, n.diskLife, n.diskTable = disktest.New(w.rng), 0, 1
	default:
		return
	}
	n.image = image{}
}

// refused reports whether a starting node must be kept out of the cluster. A node counts its starts, and both its disk
// and its peers record that number. If the peers know a higher number than the disk does, the disk may lack writes that
// the node has acknowledged. With such an outdated disk, the node could only join as a new member. To rejoin under its
// old ID, it needs the disk that it last ran with.
func (w *world) refused(n *node) bool {
	if n.diskLife >= n.life {
		return false
	}
	w.logf("%v is refused: its disk has start number %d, but its peers have seen %d", n.id, n.diskLife, n.life)
	n.excluded = true
	return true
}
