package repair

import (
	"context"
	"errors"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/ring"
)

const (
	entriesMax         = 4 << 10              // most entries in one answer to a ListRequest
	entriesExpectedMax = entriesMax * 15 / 16 // leaves room for chance, as the keys are spread by their hashes
	entryBytesMax      = 1 << 20              // most bytes of keys in one such answer
)

// Digests answers another node's DigestRequest about this node's copies.
func (r *Repairer) Digests(from ring.NodeID, i inventory.DigestRequest) inventory.Digests {
	d := r.localDigests(i)
	d.Floor = max(r.config.Clock.Floor(), 1) // a floor of 0 is reserved for old releases, which report none
	r.mu.Lock()
	defer r.mu.Unlock()
	d.Owed, d.CatchingUpFor = r.hints.countPending(from), r.schedule.catchUpDuration(time.Now())
	d.Load = r.load
	if len(i.Indexes) == 0 {
		d.Moves, d.Obstacle = r.filler.moves.list(), r.filler.obstacle()
	}
	return d
}

func (r *Repairer) localDigests(i inventory.DigestRequest) inventory.Digests {
	return ComputeDigests(r.config.Table(), r.config.Store.Digest, i)
}

// ComputeDigests computes the digests that a DigestRequest asks for. The digest callback returns one hash for each leaf
// of a partition. A leaf is a subset of the partition's keys.
func ComputeDigests(t *ring.Table, digest func(part int) []uint64, i inventory.DigestRequest) inventory.Digests {
	d := inventory.Digests{Epoch: i.Epoch}
	for _, index := range i.Indexes {
		part, group := index, 0
		if i.Depth == 2 {
			part, group = index/inventory.Fanout, index%inventory.Fanout
		}
		if part < 0 || part >= len(t.Sets) {
			continue
		}
		if !t.UnchangedSince(part, i.Epoch) {
			return inventory.Digests{Epoch: t.Epoch}
		}
		leaves := digest(part)
		leavesPerGroup := len(leaves) / inventory.Fanout
		switch i.Depth {
		case 0:
			d.Values = append(d.Values, combineDigests(leaves))
		case 1:
			for g := range inventory.Fanout {
				d.Values = append(d.Values, combineDigests(leaves[g*leavesPerGroup:(g+1)*leavesPerGroup]))
			}
		case 2:
			d.Values = append(d.Values, leaves[group*leavesPerGroup:(group+1)*leavesPerGroup]...)
		}
	}
	return d
}

// List serves another node's request to list this node's copies.
func (r *Repairer) List(ctx context.Context, l inventory.ListRequest) (inventory.Entries, error) {
	select {
	case r.listSemaphore <- struct{}{}:
		defer func() { <-r.listSemaphore }()
	case <-ctx.Done():
		return inventory.Entries{}, ctx.Err()
	}
	return r.localEntries(ctx, l)
}

// errTruncated ends a listing that has become too long.
var errTruncated = errors.New("there are more entries than fit in one answer")

// localEntries returns the entries that a ListRequest asks for.
func (r *Repairer) localEntries(ctx context.Context, l inventory.ListRequest) (inventory.Entries, error) {
	t := r.config.Table()
	if l.Partition < 0 || l.Partition >= len(t.Sets) || !t.UnchangedSince(l.Partition, l.Epoch) {
		return inventory.Entries{Epoch: t.Epoch}, nil
	}
	if r.expectsTooMany(l) {
		return inventory.Entries{Epoch: l.Epoch, TooLarge: true}, nil
	}
	e := inventory.Entries{Epoch: l.Epoch}
	wanted := map[int]bool{}
	for _, leaf := range l.Leaves {
		wanted[leaf] = true
	}
	bytes := 0
	err := r.config.Store.List(ctx, l.Partition, func(leaf int) bool { return wanted[leaf] }, func(entry inventory.Entry) error {
		if !l.InSlice(r.config.Hash(entry.Key)) {
			return nil
		}
		if bytes += len(entry.Key); len(e.List) >= entriesMax || bytes > entryBytesMax {
			return errTruncated
		}
		e.List = append(e.List, entry)
		return nil
	})
	for leaf := range wanted { // check after Store.List, which marks a leaf as suspect if it finds files missing
		e.Suspect = e.Suspect || r.config.Store.IsSuspect(inventory.LeafID{Partition: l.Partition, Leaf: leaf})
	}
	e.Floor = r.config.Clock.Floor()
	if errors.Is(err, errTruncated) {
		return inventory.Entries{Epoch: e.Epoch, TooLarge: true, Suspect: e.Suspect, Floor: e.Floor}, nil
	}
	return e, err
}

// expectsTooMany reports whether a listing would probably not fit in one answer. Finding that out by trying would read
// entriesMax files for nothing. A single leaf is always tried, because the repair of a suspect leaf needs to know
// whether the leaf is suspect here too.
func (r *Repairer) expectsTooMany(l inventory.ListRequest) bool {
	if len(l.Leaves) <= 1 {
		return false
	}
	leaves := len(r.config.Store.Digest(l.Partition))
	return r.config.Records(l.Partition)*int64(len(l.Leaves))/int64(leaves) > entriesExpectedMax
}
