package repair

import (
	"cmp"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/ring"
)

// A PurgeRetry is a purge message that has not reached its replica yet. The message certifies that all replicas held
// the same tombstone. It stays valid as long as the replica set's epoch is unchanged. A replica that still holds
// exactly that tombstone may remove it.
type PurgeRetry struct {
	Key     key.Key
	Message register.Message
	tries   int
	due     time.Time // time of the next attempt
}

// A purgeTarget names the replica and the key of a purge.
type purgeTarget struct {
	k    key.Key
	node ring.NodeID
}

func (t *PurgeRetry) to() purgeTarget { return purgeTarget{t.Key, t.Message.To} }

// PurgeRetries holds at most purgeMax undelivered purges, and allows maxPurgeRetries attempts for each. Dropping a purge is
// safe: a later repair round notices that the copies differ. The type reads no clock, and is not safe for concurrent
// use.
type PurgeRetries map[purgeTarget]*PurgeRetry

// Keep queues an undelivered purge. Queuing the same purge again does not reset its backoff.
func (u PurgeRetries) Keep(now time.Time, k key.Key, m register.Message) {
	t := &PurgeRetry{Key: k, Message: m, due: now.Add(purgeBackoffMin)}
	switch old := u[t.to()]; {
	case old != nil && old.Message.Ballot == m.Ballot && old.Message.Epoch == m.Epoch:
		old.Message = m
	case old != nil || len(u) < purgeMax:
		u[t.to()] = t
	}
}

// Due returns the purges that are due, sorted by key and replica. It drops a purge if the key's replica set has a new
// epoch, because the new replicas are not known to hold the tombstone.
func (u PurgeRetries) Due(now time.Time, epoch func(k key.Key) uint64) (list []PurgeRetry) {
	for at, t := range u {
		switch {
		case t.due.After(now):
		case t.Message.Epoch != epoch(t.Key):
			delete(u, at)
		default:
			list = append(list, *t)
		}
	}
	slices.SortFunc(list, func(a, b PurgeRetry) int {
		return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Message.To, b.Message.To))
	})
	return list
}

// Tried records whether an attempt delivered the purge. After maxPurgeRetries failed attempts, the purge is dropped,
// because the replica's copy is probably damaged. Purging starts over once that copy is repaired.
func (u PurgeRetries) Tried(now time.Time, tried PurgeRetry, delivered bool) {
	t := u[tried.to()]
	if t == nil {
		return
	}
	if t.tries++; delivered || t.tries >= maxPurgeRetries {
		delete(u, t.to())
		return
	}
	t.due = now.Add(min(purgeBackoffMin<<t.tries, purgeBackoffMax))
}
