package simulation

import (
	"github.com/estorajed/estorajed/internal/store/disktest"
)

// A diskImage is an older state of a node's disk.
type diskImage struct {
	disk        *disktest.Disk
	incarnation int
	tableEpoch  int
}

// takeImage sometimes copies a node's disk. replaceDisk may restore the copy after a later crash.
func (w *world) takeImage(n *node) {
	if w.profile.wipeRate > 0 && n.image.disk == nil && w.percent(50) {
		w.scheduleOn(n, w.randDuration(w.profile.maxDowntime), func() { n.image = diskImage{n.disk.Clone(), n.diskIncarnation, n.diskTable} })
	}
}

// replaceDisk may give a crashed node an empty disk, or an older image of its own disk. It does so only if a majority
// of each key's copies stays intact.
func (w *world) replaceDisk(n *node) {
	if !w.chance(w.profile.wipeRate) {
		return
	}
	for _, c := range w.checkers {
		if w.isReplica(n, c) && w.countLost(c, n) > (len(c.members)-1)/2 {
			return
		}
	}
	switch older := n.image; {
	case older.disk != nil && older.incarnation < n.diskIncarnation:
		w.logf("%v gets an older image of its disk, with incarnation number %d", n.id, older.incarnation)
		w.counts.addFault(diskRolledBack)
		n.disk, n.diskIncarnation, n.diskTable = older.disk, older.incarnation, older.tableEpoch
	case w.percent(50):
		w.logf("%v gets an empty disk", n.id)
		w.counts.addFault(diskWiped)
		n.disk, n.diskIncarnation, n.diskTable = disktest.New(w.rng), 0, 1
	default:
		return
	}
	n.image = diskImage{}
}

// excludeIfOutdated reports whether a starting node must be kept out of the cluster. A node counts its starts. Both its
// disk and its peers record the count, called the incarnation number. If the peers know a higher number than the disk
// does, the disk may lack writes that the node has acknowledged. With such an outdated disk, the node must not rejoin
// under its old ID. It could only join as a new member.
func (w *world) excludeIfOutdated(n *node) bool {
	if n.diskIncarnation >= n.incarnation {
		return false
	}
	w.logf("%v is refused: its disk has incarnation number %d, but its peers have seen %d", n.id, n.diskIncarnation, n.incarnation)
	n.excluded = true
	return true
}
