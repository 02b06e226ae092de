package repair

import (
	"cmp"
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/estorajed/estorajed/internal/inventory"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/ring"
)

// compare compares this node's copies with those of the other nodes, one node after the other, and pulls
// what this node lacks.
func (r *Repairer) compare(ctx context.Context) {
	for sleep(ctx, pollInterval) {
		up := map[ring.NodeID]bool{}
		for _, node := range r.others() {
			up[node] = r.up(node)
		}
		r.mu.Lock()
		r.schedule.updatePeers(time.Now(), up)
		node := r.schedule.next(time.Now())
		r.mu.Unlock()
		if node != 0 {
			r.turn(ctx, node, up)
		}
	}
}

// turn runs one round of comparison with a node, unless the schedule postpones the round.
func (r *Repairer) turn(ctx context.Context, node ring.NodeID, up map[ring.NodeID]bool) {
	hints, catching := r.askForHints(ctx, node, up)
	r.mu.Lock()
	now := time.Now()
	off := r.schedule.postpone(now, node, hints || r.hints.countPending(node) > 0, catching)
	bothWays := r.schedule.turns[node].nothingToPull
	r.mu.Unlock()
	if off || ctx.Err() != nil {
		return
	}
	rd := NewComparison(r.sharedPartitions(r.c.Table(), node), bothWays)
	err := r.runRound(ctx, node, rd)
	rd.result.Node, rd.result.Took, rd.result.Err = node, time.Since(now), err
	r.mu.Lock()
	now = time.Now()
	behind := r.schedule.catchUpDuration(now)
	r.schedule.ended(now, node, &rd.result, rd.nothingToPull())
	level := behind > 0 && r.schedule.catchUpDuration(now) == 0
	r.mu.Unlock()
	if level && r.c.Events.CaughtUp != nil {
		r.c.Events.CaughtUp(behind)
	}
	if r.c.Events.Round != nil && ctx.Err() == nil {
		r.c.Events.Round(ctx, rd.result)
	}
}

// askForHints reports whether any reachable peer has hints for this node. Such a peer will replay writes that this node
// missed. askForHints also returns how long roundPeer has been catching up after a restart or disconnection.
func (r *Repairer) askForHints(ctx context.Context, roundPeer ring.NodeID, up map[ring.NodeID]bool) (hints bool, catching time.Duration) {
	for node, is := range up {
		if !is {
			continue
		}
		d, err := r.digests(ctx, node, inventory.Inquiry{})
		if err == nil {
			hints = hints || d.Owed > 0
			if node == roundPeer {
				catching = d.Catching
			}
		}
	}
	return hints, catching
}

// sharedPartitions returns the partitions that both this node and the other one hold.
func (r *Repairer) sharedPartitions(t *ring.Table, node ring.NodeID) (parts []int) {
	for p, set := range t.Sets {
		if set.Holds(r.c.Node) && set.Holds(node) {
			parts = append(parts, p)
		}
	}
	return parts
}

// runRound runs the steps of a round.
func (r *Repairer) runRound(ctx context.Context, node ring.NodeID, c *Comparison) error {
	for ctx.Err() == nil {
		var err error
		switch c.Step() {
		case AskDigests:
			err = r.exchange(ctx, node, c)
			if older, is := errors.AsType[staleTableError](err); is && !c.begun {
				if c.parts = r.unchanged(c.parts, uint64(older)); len(c.parts) > 0 {
					err = r.exchange(ctx, node, c)
				}
			}
		case AwaitWrites:
			sleep(ctx, recheckDelay)
			c.Awaited()
		case AskEntries:
			err = r.exchangeLists(ctx, node, c)
		case ExamineKeys:
			results, failure := r.pull(ctx, c.Keys())
			c.Examined(results)
			c.failure = cmp.Or(c.failure, failure)
		case ComparisonDone:
			return nil
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// staleTableError is the error returned when the other node's ring table is out of date. Its value is the epoch of that
// table.
type staleTableError uint64

func (staleTableError) Error() string {
	return "the other node has not received the latest ring table yet"
}

// unchanged returns the partitions whose replica sets have not changed since the given epoch.
func (r *Repairer) unchanged(parts []int, epoch uint64) (list []int) {
	t := r.c.Table()
	for _, p := range parts {
		if t.UnchangedSince(p, epoch) {
			list = append(list, p)
		}
	}
	return list
}

var errDigestCount = errors.New("the other node returned an unexpected number of digests")

// exchange gets the next digests from both nodes and passes them to c.
func (r *Repairer) exchange(ctx context.Context, node ring.NodeID, c *Comparison) error {
	i := c.Inquiry()
	if len(i.Places) == 0 {
		c.Compare(nil, nil, 0)
		return nil
	}
	i.Epoch = NewestSet(r.c.Table(), i)
	theirs, err := r.digests(ctx, node, i)
	if err != nil {
		return err
	}
	own := r.answer(i)
	switch {
	case theirs.Epoch < i.Epoch:
		return staleTableError(theirs.Epoch)
	case theirs.Epoch != i.Epoch || own.Epoch != i.Epoch:
		return errStale
	case len(own.Values) != len(theirs.Values):
		return errDigestCount
	}
	c.Compare(own.Values, theirs.Values, theirs.Floor)
	return nil
}

// NewestSet returns the highest epoch among the replica sets of the partitions in i. The ring may change during a
// round, and digests are comparable only if both nodes use the same replica sets.
func NewestSet(t *ring.Table, i inventory.Inquiry) (epoch uint64) {
	for _, part := range i.Places {
		if i.Depth == 2 {
			part /= inventory.Fan
		}
		epoch = max(epoch, t.Sets[part].Epoch)
	}
	return epoch
}

func (r *Repairer) digests(ctx context.Context, node ring.NodeID, i inventory.Inquiry) (inventory.Digests, error) {
	peer := r.c.Peer(node)
	if peer == nil {
		return inventory.Digests{}, register.ErrUnreachable
	}
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	return peer.Digests(ctx, i)
}

// exchangeLists gets the next entries from both nodes and passes them to c.
func (r *Repairer) exchangeLists(ctx context.Context, node ring.NodeID, c *Comparison) error {
	l := c.Listing()
	l.Epoch = r.c.Table().Sets[l.Partition].Epoch
	theirs, err := r.list(ctx, node, l)
	if err != nil {
		return err
	}
	own, err := r.collect(ctx, l)
	if err != nil {
		return err
	}
	if theirs.Epoch != l.Epoch || own.Epoch != l.Epoch {
		return errStale
	}
	c.Listed(own, theirs)
	if !r.acquireTokens(ctx, float64(len(own.List)+len(theirs.List))/listedPerKey, 0) {
		return ctx.Err()
	}
	return nil
}

func (r *Repairer) list(ctx context.Context, node ring.NodeID, l inventory.Listing) (inventory.Entries, error) {
	peer := r.c.Peer(node)
	if peer == nil {
		return inventory.Entries{}, register.ErrUnreachable
	}
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	e, err := peer.List(ctx, l)
	if err == nil && r.c.Events.Listed != nil {
		r.c.Events.Listed(node, len(e.List))
	}
	return e, err
}

// pull checks and repairs this node's copies of the keys. A copy may lag behind, or may hold a newer state that Paxos
// never chose.
func (r *Repairer) pull(ctx context.Context, keys []key.Key) (results []Result, failure error) {
	results, failures := make([]Result, len(keys)), make([]error, len(keys))
	var all errgroup.Group
	all.SetLimit(keysAtOnce)
	for i, k := range keys {
		all.Go(func() error {
			results[i] = Failed
			failures[i] = r.work(ctx, k, CauseRound, func(ctx context.Context) (Result, int64, error) {
				result, bytes, err := r.repairCopy(ctx, k, r.c.Node, 0)
				results[i] = result
				return result, bytes, err
			})
			return nil
		})
	}
	_ = all.Wait()
	return results, cmp.Or(failures...)
}
