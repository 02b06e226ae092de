package replica

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

const (
	purgesMax    = 1 << 13 // tombstones removed per tick of Run
	purgeWorkers = 64      // tombstones removed at the same time; they share syncs
)

// purge removes up to purgesMax tombstones that every replica has confirmed and that are due for removal (see
// register.Acceptor.DueUnlinks).
func (r *Replica) purge(ctx context.Context) {
	defer r.purging.Store(false)
	r.mu.Lock()
	due := r.acceptor.DueUnlinks(purgesMax)
	r.mu.Unlock()
	work := make(chan *register.Request)
	var wg sync.WaitGroup
	for range min(purgeWorkers, len(due)) {
		wg.Go(func() {
			for q := range work {
				r.unlink(ctx, q)
			}
		})
	}
	for i := range due {
		work <- &due[i]
	}
	close(work)
	wg.Wait()
}

// unlink removes one tombstone, unless the key's replicas have changed. After such a change, it is no longer certain
// that every replica holds the tombstone.
func (r *Replica) unlink(ctx context.Context, q *register.Request) {
	k := key.Key(q.Key)
	if r.epoch(k) != q.Message.Epoch {
		r.failRequest(k, q)
		return
	}
	// The error is dropped, because the store reports its own failures. After an error, the tombstone stays until
	// package repair confirms again that every replica holds it.
	_ = r.process(ctx, k, q, nil, nil)
}

// reportStored tells q that its store operation succeeded, if err is nil. It returns err without any
// *register.UnknownError wrapper.
func reportStored(q *register.Request, err error) error {
	if err == nil {
		q.Stored()
	}
	return unwrapUnknown(err)
}

var errMendOutdated = errors.New("the copy was overwritten and damaged again during the repair, so the repair's result is outdated")

// Mend replaces this node's damaged copy of k with the result of runRound, a Paxos round among the other replicas. When
// Mend returns nil, the result is stored. Mend does nothing if the copy is not damaged. It returns an error if the
// round or the store fails.
func (r *Replica) Mend(ctx context.Context, k key.Key, runRound func(ctx context.Context) (register.MendResult, error)) error {
	r.markActive()
	q := r.acceptor.Begin(string(k), register.Message{Phase: register.Mend})
	err := r.process(ctx, k, &q, nil, func(ctx context.Context) error {
		res, err := runRound(ctx)
		if err != nil {
			return err
		}
		if err := r.Merge(res.Floor); err != nil {
			return err
		}
		if epoch := r.epoch(k); epoch != res.Epoch {
			return fmt.Errorf("the round ran in epoch %d, but the key's replica set is now in epoch %d", res.Epoch, epoch)
		}
		q.Gathered(res)
		return nil
	})
	if err == nil && q.Answer().Reply == register.Refused {
		err = errMendOutdated
	}
	if err != nil {
		return fmt.Errorf("repair this node's copy: %w", err)
	}
	return nil
}
