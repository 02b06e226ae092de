package replica

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
)

// purge removes the tombstones that are due.
func (r *Replica) purge(ctx context.Context) {
	defer r.purging.Store(false)
	r.mu.Lock()
	due := r.acceptor.Due(purgesMax)
	r.mu.Unlock()
	work := make(chan *register.Request)
	var g sync.WaitGroup
	for range min(purgers, len(due)) {
		g.Go(func() {
			for q := range work {
				r.unlink(ctx, q)
			}
		})
	}
	for i := range due {
		work <- &due[i]
	}
	close(work)
	g.Wait()
}

// unlink removes one tombstone, unless the key's replicas have changed. Such a change voids the proof.
func (r *Replica) unlink(ctx context.Context, q *register.Request) {
	k := key.Key(q.Key)
	if r.epoch(k) != q.Message.Epoch {
		r.giveUp(k, q)
		return
	}
	_ = r.process(ctx, k, q, nil, nil) // after an error, the tombstone must be proven again; the store has reported why
}

// stored reports a successful write or removal to the request.
func stored(q *register.Request, err error) error {
	if err == nil {
		q.Stored()
	}
	return bare(err)
}

var errOvertaken = errors.New("the copy was written meanwhile, and is damaged again: what was found does not count")

// Mend replaces this node's damaged copy of k with the result of round, a Paxos round among the other replicas. This
// replica's next answer about k rests on that outcome. Mend does nothing to a sound copy. Errors: why the round or the
// store failed.
func (r *Replica) Mend(ctx context.Context, k key.Key, round func(ctx context.Context) (register.Found, error)) error {
	r.rely()
	q := r.acceptor.Begin(string(k), register.Message{Phase: register.Mend})
	err := r.process(ctx, k, &q, nil, func(ctx context.Context, q *register.Request) error {
		found, err := round(ctx)
		if err != nil {
			return err
		}
		if err := r.Merge(found.Floor); err != nil {
			return err
		}
		if have := r.epoch(k); have != found.Epoch {
			return fmt.Errorf("the round was of epoch %d, the key's replicas are those of epoch %d", found.Epoch, have)
		}
		q.Gathered(found)
		return nil
	})
	if err == nil && q.Answer().Reply == register.Refused {
		err = errOvertaken
	}
	if err != nil {
		return fmt.Errorf("mend this node's copy: %w", err)
	}
	return nil
}
