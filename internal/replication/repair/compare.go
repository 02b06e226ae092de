package repair

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

const (
	recheckDelay       = 1 * time.Second // delay before rechecking a difference, so that writes in flight can finish
	entriesPerKeyToken = 16              // for the rate limit, this many entries in a listing count as one key
)

// compareLoop compares this node's copies with those of the other nodes, one node after the other, and pulls
// what this node lacks.
func (r *Repairer) compareLoop(ctx context.Context) {
	for sleep.For(ctx, pollInterval) == nil {
		up := r.peersUp()
		r.mu.Lock()
		r.schedule.updatePeers(time.Now(), up)
		node := r.schedule.next(time.Now())
		r.mu.Unlock()
		if node != 0 {
			r.compareWith(ctx, node, up)
		}
	}
}

// compareWith runs one round of comparison with a node, unless the schedule postpones the round.
func (r *Repairer) compareWith(ctx context.Context, node ring.NodeID, up map[ring.NodeID]bool) {
	hasHints, peerBehind := r.askForHints(ctx, node, up)
	r.mu.Lock()
	now := time.Now()
	r.filler.Update(r.config.Table())
	parts, skipped := r.roundPartitions(node)
	filling := skipped > 0 && r.schedule.catchUpDuration(now) > 0
	postponed := r.schedule.postpone(now, node, hasHints || r.hints.countPending(node) > 0 || filling, peerBehind)
	bothWays := r.schedule.peers[node].nothingToPull
	r.mu.Unlock()
	if postponed || ctx.Err() != nil {
		return
	}
	if peerBehind > 0 {
		bothWays = nil // the peer is still pulling the records that are newer here
	}
	c := NewComparison(parts, bothWays)
	err := r.runRound(ctx, node, c)
	c.result.Node, c.result.Took, c.result.Err = node, time.Since(now), err
	c.result.Partitions += skipped
	c.result.Divergent += skipped
	r.mu.Lock()
	r.schedule.recordRound(time.Now(), node, &c.result, c.nothingToPull())
	r.mu.Unlock()
	if r.config.Events.Round != nil && ctx.Err() == nil {
		r.config.Events.Round(ctx, c.result)
	}
}

// askForHints reports whether any reachable peer has hints for this node: notes of writes that this node missed, which
// the peer will replay. roundPeer is the node that this node is about to compare with. peerBehind is how long roundPeer
// has been catching up after a restart or disconnection.
func (r *Repairer) askForHints(ctx context.Context, roundPeer ring.NodeID, up map[ring.NodeID]bool) (hasHints bool, peerBehind time.Duration) {
	for node, isUp := range up {
		if !isUp {
			continue
		}
		d, err := r.peerDigests(ctx, node, inventory.DigestRequest{})
		if err == nil {
			hasHints = hasHints || d.Owed > 0
			if node == roundPeer {
				peerBehind = d.CatchingUpFor
			}
		}
	}
	return hasHints, peerBehind
}

// roundPartitions returns the partitions that a round with the node compares. It also counts the shared partitions that
// are left to the Filler of either node. The caller holds r.mu.
func (r *Repairer) roundPartitions(node ring.NodeID) (parts []int, skipped int) {
	self, isUp := r.config.Node, r.upCache()
	for p, set := range r.filler.table.Sets {
		switch {
		case !set.Holds(self) || !set.Holds(node):
		case set.Joins(self) || set.Joins(node) || r.filler.pending(p, isUp):
			skipped++
		default:
			parts = append(parts, p)
		}
	}
	return parts, skipped
}

// runRound carries out the steps of c, a comparison with the given node.
func (r *Repairer) runRound(ctx context.Context, node ring.NodeID, c *Comparison) error {
	for ctx.Err() == nil {
		var err error
		switch c.Step() {
		case AskDigests:
			err = r.exchangeDigests(ctx, node, c)
			if peerEpoch, ok := errors.AsType[staleTableError](err); ok && !c.begun {
				if c.parts = r.unchangedSince(c.parts, uint64(peerEpoch)); len(c.parts) > 0 {
					err = r.exchangeDigests(ctx, node, c)
				}
			}
		case AwaitWrites:
			_ = sleep.For(ctx, recheckDelay)
			c.Awaited()
		case AskEntries:
			err = r.exchangeLists(ctx, node, c)
		case CopyLeaves:
			c.Copied(r.copyLeaves(ctx, node, c.Listing()))
		case ExamineKeys:
			results, firstErr := r.pull(ctx, c.Keys())
			c.Examined(results)
			c.firstErr = cmp.Or(c.firstErr, firstErr)
			if c.stopIfFull && cannotStore(firstErr) {
				err = firstErr
			}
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

// unchangedSince returns the partitions whose replica sets have not changed since the given epoch.
func (r *Repairer) unchangedSince(parts []int, epoch uint64) (list []int) {
	t := r.config.Table()
	for _, p := range parts {
		if t.UnchangedSince(p, epoch) {
			list = append(list, p)
		}
	}
	return list
}

var errDigestCount = errors.New("the other node returned an unexpected number of digests")

// exchangeDigests gets the next digests from both nodes and passes them to c.
func (r *Repairer) exchangeDigests(ctx context.Context, node ring.NodeID, c *Comparison) error {
	i := c.DigestRequest()
	if len(i.Indexes) == 0 {
		c.Compare(nil, nil, 0)
		return nil
	}
	i.Epoch = MaxSetEpoch(r.config.Table(), i)
	remote, err := r.peerDigests(ctx, node, i)
	if err != nil {
		return err
	}
	local := r.localDigests(i)
	switch {
	case remote.Epoch < i.Epoch:
		return staleTableError(remote.Epoch)
	case remote.Epoch != i.Epoch || local.Epoch != i.Epoch:
		return errStaleEpoch
	case len(local.Values) != len(remote.Values):
		return errDigestCount
	}
	c.Compare(local.Values, remote.Values, remote.Floor)
	return nil
}

// MaxSetEpoch returns the highest epoch among the replica sets of the requested partitions. Digests are comparable only
// if both nodes use the same replica sets. The ring may change during a round, so the nodes check that they agree on
// this epoch.
func MaxSetEpoch(t *ring.Table, i inventory.DigestRequest) (epoch uint64) {
	for _, part := range i.Indexes {
		if i.Depth == 2 {
			part /= inventory.Fanout
		}
		epoch = max(epoch, t.Sets[part].Epoch)
	}
	return epoch
}

func (r *Repairer) peerDigests(ctx context.Context, node ring.NodeID, i inventory.DigestRequest) (inventory.Digests, error) {
	peer := r.config.Peer(node)
	if peer == nil {
		return inventory.Digests{}, register.ErrUnreachable
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	d, err := peer.Digests(ctx, i)
	if err == nil {
		r.noteLoad(d.Load)
	}
	return d, err
}

// askPeers sends a request to those of the nodes that are up. It returns the answers that come within lookGrace.
func (r *Repairer) askPeers(ctx context.Context, nodes []ring.NodeID, req inventory.DigestRequest) map[ring.NodeID]inventory.Digests {
	ctx, cancel := context.WithTimeout(ctx, lookGrace)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	answers := map[ring.NodeID]inventory.Digests{}
	for _, node := range nodes {
		if !r.isUp(node) {
			continue
		}
		wg.Go(func() {
			if d, err := r.peerDigests(ctx, node, req); err == nil {
				mu.Lock()
				defer mu.Unlock()
				answers[node] = d
			}
		})
	}
	wg.Wait()
	return answers
}
