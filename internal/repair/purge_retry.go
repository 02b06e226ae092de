package repair

import (
	"cmp"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/ring"
)

// A PurgeRetry is a purge message that has not reached its replica yet. The proof stays valid while the epoch stays the
// same: if the replica still holds that very tombstone, the tombstone may go.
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

// PurgeRetries has at most purgeMax entries, each with at most tellTries attempts. If a purge is dropped, the copies
// differ, and a round finds the key. The type reads no clock, and is not safe for concurrent use.
type PurgeRetries map[purgeTarget]*PurgeRetry

// Keep queues an undelivered purge. Proving the same purge again does not reset its backoff.
func (u PurgeRetries) Keep(now time.Time, k key.Key, m register.Message) {
	t := &PurgeRetry{Key: k, Message: m, due: now.Add(tellFirst)}
	switch old := u[t.to()]; {
	case old != nil && old.Message.Ballot == m.Ballot && old.Message.Epoch == m.Epoch:
		old.Message = m
	case old != nil || len(u) < purgeMax:
		u[t.to()] = t
	}
}

// Due returns the purges that are due, sorted. It forgets purges whose epoch is no longer that of the key's replica
// set: other nodes may be replicas by now, so the proof is void.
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

// Tried records whether an attempt delivered the purge. After the last attempt the purge is forgotten: most likely the
// copy there is damaged. Once that copy is mended, the tombstone is proven anew.
func (u PurgeRetries) Tried(now time.Time, tried PurgeRetry, heard bool) {
	t := u[tried.to()]
	if t == nil {
		return
	}
	if t.tries++; heard || t.tries >= tellTries {
		delete(u, t.to())
		return
	}
	t.due = now.Add(min(tellFirst<<t.tries, tellLast))
}
