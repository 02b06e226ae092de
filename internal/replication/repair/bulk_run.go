package repair

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// copyLeaves carries out the steps of a BulkCopy, and returns the keys that it has copied.
func (r *Repairer) copyLeaves(ctx context.Context, source ring.NodeID, l Listing) []key.Key {
	b := NewBulkCopy(r.config.Node, source, r.config.Table().Sets[l.Partition], l, r.config.Hash)
	release := func() {}
	for step := b.Step(); step != BulkDone && ctx.Err() == nil; step = b.Step() {
		switch step {
		case AskWitnesses:
			r.askWitnesses(ctx, b)
		case BeginBatch:
			release()
			release = r.beginBatch(ctx, b)
		case SendFence:
			k, m := b.Fence()
			a, _ := r.askReplica(ctx, k, m)
			b.Fenced(a)
		case CopyBatch:
			b.Answered(r.copyBatch(ctx, source, b))
		}
	}
	release()
	return b.Learned()
}

// askWitnesses asks the witnesses that are up for their digests. A witness that is slow has no vote.
func (r *Repairer) askWitnesses(ctx context.Context, b *BulkCopy) {
	for node, d := range r.askPeers(ctx, b.Witnesses(), b.DigestRequest()) {
		b.Witnessed(node, d)
	}
	b.Asked()
}

// beginBatch waits until the next batch may be copied. Only then does it draw the evidence, which expires soon. The
// caller calls release when the batch has ended.
func (r *Repairer) beginBatch(ctx context.Context, b *BulkCopy) (release func()) {
	var work amount
	var bytes int64
	for _, e := range b.NextBatch(r.batchSize()) {
		work.keys, work.bytes, bytes = work.keys+1, work.bytes+extraBytes(e.Length), bytes+e.Length
	}
	if !r.acquireTokens(ctx, work) {
		return func() {}
	}
	release = r.admit(ctx, bytes)
	now := time.Now()
	stamp, err := r.config.Clock.Stamp(ctx, 0)
	if err != nil {
		b.Stop()
		return release
	}
	b.Begin(now, stamp)
	return release
}

// copyBatch copies all keys of the batch at once, so that they share messages and syncs of the journal.
func (r *Repairer) copyBatch(ctx context.Context, source ring.NodeID, b *BulkCopy) []register.Answer {
	answers, from := make([]register.Answer, len(b.Batch())), r.replica(source)
	if from == nil {
		return answers
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for i, e := range b.Batch() {
		wg.Go(func() {
			ctx, end := r.reportBegin(ctx, CauseRound)
			a, err := r.copyEntry(ctx, from, b, e)
			end(err)
			if answers[i] = a; a.Reply == register.Accepted && r.config.Events.Key != nil {
				r.config.Events.Key(ctx, e.Key, CauseRound, Updated, e.Length, nil)
			}
		})
	}
	wg.Wait()
	return answers
}

// copyEntry reads one record at the source, and sends it to this node's replica.
func (r *Repairer) copyEntry(ctx context.Context, source Replica, b *BulkCopy, e inventory.Entry) (register.Answer, error) {
	rec, body, err := source.Read(ctx, e.Key)
	if body != nil {
		defer body.Close()
	}
	if err != nil {
		return register.Answer{}, err
	}
	if body != nil && rec.Value.Inline == nil && rec.Value.Length <= register.InlineMax {
		rec.Value.Inline = make([]byte, rec.Value.Length)
		if _, err := io.ReadFull(body, rec.Value.Inline); err != nil {
			return register.Answer{}, err
		}
	}
	m, ok := b.Update(time.Now(), e, rec)
	if !ok {
		return register.Answer{}, nil
	}
	return r.config.Replica.Ask(ctx, e.Key, m)
}
