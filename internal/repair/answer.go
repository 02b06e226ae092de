package repair

import (
	"context"
	"errors"
	"time"

	"github.com/estorajed/estorajed/internal/inventory"
	"github.com/estorajed/estorajed/internal/ring"
)

// Digests answers another node's Inquiry about this node's copies.
func (r *Repairer) Digests(from ring.NodeID, i inventory.Inquiry) inventory.Digests {
	d := r.answer(i)
	d.Floor = max(r.c.Clock.Floor(), 1) // never send 0, which identifies old releases that lack this field
	r.mu.Lock()
	defer r.mu.Unlock()
	d.Owed, d.Catching = r.hints.countPending(from), r.schedule.catchUpDuration(time.Now())
	if len(i.Places) == 0 {
		d.Moves, d.Obstacle = r.moves.list(), r.obstacle
	}
	return d
}

func (r *Repairer) answer(i inventory.Inquiry) inventory.Digests {
	return AnswerInquiry(r.c.Table(), r.c.Store.Digest, i)
}

// AnswerInquiry computes the digests that an Inquiry asks for. The digest callback returns the leaf hashes of a
// partition.
func AnswerInquiry(t *ring.Table, digest func(part int) []uint64, i inventory.Inquiry) inventory.Digests {
	d := inventory.Digests{Epoch: i.Epoch}
	for _, at := range i.Places {
		part, group := at, 0
		if i.Depth == 2 {
			part, group = at/inventory.Fan, at%inventory.Fan
		}
		if part < 0 || part >= len(t.Sets) {
			continue
		}
		if !t.UnchangedSince(part, i.Epoch) {
			return inventory.Digests{Epoch: t.Epoch}
		}
		leaves := digest(part)
		each := len(leaves) / inventory.Fan
		switch i.Depth {
		case 0:
			d.Values = append(d.Values, fold(leaves))
		case 1:
			for g := range inventory.Fan {
				d.Values = append(d.Values, fold(leaves[g*each:(g+1)*each]))
			}
		case 2:
			d.Values = append(d.Values, leaves[group*each:(group+1)*each]...)
		}
	}
	return d
}

// List serves another node's request to list this node's copies.
func (r *Repairer) List(ctx context.Context, l inventory.Listing) (inventory.Entries, error) {
	select {
	case r.lists <- struct{}{}:
		defer func() { <-r.lists }()
	case <-ctx.Done():
		return inventory.Entries{}, ctx.Err()
	}
	return r.collect(ctx, l)
}

// errTruncated ends a listing that has become too long.
var errTruncated = errors.New("there are more entries than fit in one answer")

// collect returns the entries that a Listing asks for.
func (r *Repairer) collect(ctx context.Context, l inventory.Listing) (inventory.Entries, error) {
	t := r.c.Table()
	if l.Partition < 0 || l.Partition >= len(t.Sets) || !t.UnchangedSince(l.Partition, l.Epoch) {
		return inventory.Entries{Epoch: t.Epoch}, nil
	}
	e := inventory.Entries{Epoch: l.Epoch}
	wanted := map[int]bool{}
	for _, leaf := range l.Leaves {
		wanted[leaf] = true
	}
	bytes := 0
	err := r.c.Store.List(ctx, l.Partition, func(leaf int) bool { return wanted[leaf] }, func(x inventory.Entry) error {
		if !l.Asks(r.c.Hash(x.Key)) {
			return nil
		}
		if bytes += len(x.Key); len(e.List) >= entriesMax || bytes > entriesBytes {
			return errTruncated
		}
		e.List = append(e.List, x)
		return nil
	})
	for leaf := range wanted { // check only now, because Store.List may have detected missing files
		e.Doubted = e.Doubted || r.c.Store.Doubted(inventory.Suspect{Partition: l.Partition, Leaf: leaf})
	}
	e.Floor = r.c.Clock.Floor()
	if errors.Is(err, errTruncated) {
		return inventory.Entries{Epoch: e.Epoch, Cut: true, Doubted: e.Doubted, Floor: e.Floor}, nil
	}
	return e, err
}
