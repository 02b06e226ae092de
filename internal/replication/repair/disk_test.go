package repair_test

import (
	"context"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/replication/replica/replicatest"
)

// A disk is an in-memory store that also keeps digests.
type disk struct {
	*replicatest.Store

	mu       sync.Mutex // guards the fields below
	keys     map[key.Key]bool
	damaged  map[key.Key]bool
	suspects map[inventory.LeafID]bool
	lists    int
}

// recordPut records the key of each Put. It is installed as the store's After hook.
func (d *disk) recordPut(c replicatest.Call) error {
	if c.Method == "Put" {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.keys[c.Key] = true
	}
	return nil
}

func (d *disk) entries(part int) (list []inventory.Entry) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for k := range d.keys {
		if partition(k) != part {
			continue
		}
		rec, err := d.Head(context.Background(), k)
		if err == nil && rec.Kind != register.None || err != nil {
			list = append(list, inventory.Entry{Key: k, Ballot: rec.Ballot, Kind: rec.Kind, Length: rec.Value.Length, Damaged: err != nil})
		}
	}
	return list
}

func (d *disk) Digest(part int) []uint64 {
	sum := make([]uint64, leaves)
	for _, e := range d.entries(part) {
		h := hash(e.Key)
		sum[h%leaves] ^= inventory.RecordHash(h, e.Ballot)
	}
	return sum
}

func (d *disk) List(_ context.Context, part int, wanted func(leaf int) bool, yield func(e inventory.Entry) error) error {
	d.mu.Lock()
	d.lists++
	d.mu.Unlock()
	for _, e := range d.entries(part) {
		if wanted(int(hash(e.Key) % leaves)) {
			if err := yield(e); err != nil {
				return err
			}
		}
	}
	return nil
}

func (d *disk) Tombstones(_ context.Context, part int, yield func(k key.Key, ballot register.Stamp) error) error {
	for _, e := range d.entries(part) {
		if e.Kind == register.Tombstone {
			if err := yield(e.Key, e.Ballot); err != nil {
				return err
			}
		}
	}
	return nil
}

func (d *disk) Damaged(yield func(k key.Key) bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for k := range d.damaged {
		if !yield(k) {
			return
		}
	}
}

func (d *disk) Suspects() (list []inventory.LeafID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for s := range d.suspects {
		list = append(list, s)
	}
	return list
}

func (d *disk) IsSuspect(s inventory.LeafID) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.suspects[s]
}

func (d *disk) ClearSuspect(_ context.Context, s inventory.LeafID, _ time.Time) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.suspects, s)
	return nil
}
