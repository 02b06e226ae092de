package repair

import (
	"cmp"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/ring"
)

const (
	purgeBackoffMin = 500 * time.Millisecond // delay before an undelivered purge is retried; doubles each time
	purgeBackoffMax = 30 * time.Second       // longest delay between purge retries
	maxPurgeRetries = 10                     // retries before a purge is dropped
)

// A PurgeRetry is a purge message that has not reached its replica yet. The message certifies that all replicas held
// the same tombstone, so a replica that still holds it may remove it. The message stays valid until the key's replica
// set changes, which gives the set a new epoch.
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

func (r *PurgeRetry) target() purgeTarget { return purgeTarget{r.Key, r.Message.To} }

// PurgeRetries holds at most purgeMax undelivered purges, and allows maxPurgeRetries attempts for each. Dropping a
// purge is safe: the replica keeps its tombstone, and a later repair round finds and resolves that difference. The type
// reads no clock, and is not safe for concurrent use.
type PurgeRetries map[purgeTarget]*PurgeRetry

// Add queues an undelivered purge. Queuing the same purge again does not reset its backoff.
func (rs PurgeRetries) Add(now time.Time, k key.Key, m register.Message) {
	r := &PurgeRetry{Key: k, Message: m, due: now.Add(purgeBackoffMin)}
	switch old := rs[r.target()]; {
	case old != nil && old.Message.Ballot == m.Ballot && old.Message.Epoch == m.Epoch:
		old.Message = m
	case old != nil || len(rs) < purgeMax:
		rs[r.target()] = r
	}
}

// Due returns the purges that are due, sorted by key and replica. It drops a purge if the key's replica set has a new
// epoch, because the new replicas are not known to hold the tombstone.
func (rs PurgeRetries) Due(now time.Time, epochOf func(k key.Key) uint64) (list []PurgeRetry) {
	for target, r := range rs {
		switch {
		case r.due.After(now):
		case r.Message.Epoch != epochOf(r.Key):
			delete(rs, target)
		default:
			list = append(list, *r)
		}
	}
	slices.SortFunc(list, func(a, b PurgeRetry) int {
		return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Message.To, b.Message.To))
	})
	return list
}

// RecordAttempt records whether an attempt delivered the purge. After maxPurgeRetries failed attempts, the purge is
// dropped. Repeated failures probably mean that the replica's copy is damaged. Purging starts over once that copy is
// repaired.
func (rs PurgeRetries) RecordAttempt(now time.Time, tried PurgeRetry, delivered bool) {
	r := rs[tried.target()]
	if r == nil {
		return
	}
	if r.tries++; delivered || r.tries >= maxPurgeRetries {
		delete(rs, r.target())
		return
	}
	r.due = now.Add(min(purgeBackoffMin<<r.tries, purgeBackoffMax))
}
