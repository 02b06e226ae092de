package repair

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/estorajed/estorajed/internal/inventory"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/ring"
)

// A sweep is one attempt to repair everything that is damaged on this node.
type sweep struct {
	tried, failed int              // repairs attempted and failed; one per damaged key or suspect leaf
	damaged       map[key.Key]bool // the damaged keys; at most mendMax
	blocked       map[Obstacle]int // keys that cannot be repaired for now, counted by cause
}

// mend is the background loop that repairs this node's damaged copies. It backs off while all repairs fail, for example
// because other nodes are down.
func (r *Repairer) mend(ctx context.Context) {
	wait := mendFirst
	for sleep(ctx, wait) {
		w := &sweep{damaged: map[key.Key]bool{}, blocked: map[Obstacle]int{}}
		keys := r.damaged()
		for _, k := range keys {
			w.damaged[k] = true
		}
		w.tried, w.failed = r.mendKeys(ctx, w, keys, CauseDamage)
		for _, s := range r.c.Store.Suspects() {
			if ctx.Err() != nil {
				return
			}
			if !r.mendable(r.c.Table().Sets[s.Partition]) {
				continue
			}
			w.tried++
			if err := r.mendLeaf(ctx, w, s); err != nil {
				w.failed++
			}
		}
		r.mu.Lock()
		r.blocked = w.blocked
		r.mu.Unlock()
		if w.tried == 0 || w.failed < w.tried {
			wait = mendFirst
			continue
		}
		wait = min(2*wait, mendLast)
	}
}

// mendable reports whether a damaged copy on this node can be repaired. There must be another replica, and this node
// must still hold the partition.
func (r *Repairer) mendable(set ring.Set) bool {
	return set.Holds(r.c.Node) && !register.HasSingleReplica(set)
}

// damaged returns up to mendMax damaged keys that can be repaired.
func (r *Repairer) damaged() (keys []key.Key) {
	r.c.Store.Damaged(func(k key.Key) bool {
		if _, set := r.place(k); r.mendable(set) {
			keys = append(keys, k)
		}
		return len(keys) < mendMax
	})
	return keys
}

func (r *Repairer) mendKeys(ctx context.Context, w *sweep, keys []key.Key, cause Cause) (tried, failed int) {
	errs := make([]error, len(keys))
	var all errgroup.Group
	all.SetLimit(mendsAtOnce)
	for i, k := range keys {
		all.Go(func() error {
			errs[i] = r.work(ctx, k, cause, func(ctx context.Context) (Result, int64, error) {
				ctx, cancel := context.WithTimeout(ctx, keyLimit)
				defer cancel()
				err := r.c.Coordinator.Mend(ctx, k)
				switch {
				case err == nil:
					return Mended, 0, nil
				case ObstacleOf(err) != "":
					return Blocked, 0, err
				}
				return Failed, 0, err
			})
			return nil
		})
	}
	_ = all.Wait()
	for i, err := range errs {
		if err != nil {
			failed++
		}
		if by := ObstacleOf(err); by != "" && (cause == CauseDamage || !w.damaged[keys[i]]) {
			w.blocked[by]++
		}
	}
	return len(keys), failed
}

// mendLeaf repairs the keys covered by a suspect leaf. A leaf is suspect if its hash does not match those keys' files.
// It then marks the leaf as healthy.
func (r *Repairer) mendLeaf(ctx context.Context, w *sweep, s inventory.Suspect) error {
	t := r.c.Table()
	l := NewLeafRepair(s, r.c.Node, t.Sets[s.Partition], time.Now())
	for step := l.Step(); step != LeafDone && ctx.Err() == nil; step = l.Step() {
		switch step {
		case ListKeys:
			l.Listed(r.listKeys(ctx, t.Sets[s.Partition], l))
		case MendKeys:
			_, failed := r.mendKeys(ctx, w, l.Keys(), CauseSuspect)
			l.Mended(failed)
		case RaiseFloor:
			l.Raised(r.c.Clock.RaiseFloor(ctx, l.Floor()))
		case ClearLeaf:
			l.Cleared(r.c.Store.ClearSuspect(ctx, s, l.Began()))
		}
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	keys, err := l.Result()
	if r.c.Events.SuspectCleared != nil {
		r.c.Events.SuspectCleared(s, keys, err)
	}
	return err
}

// listKeys collects the keys of a suspect leaf from this node and from the other replicas that are up.
func (r *Repairer) listKeys(ctx context.Context, set ring.Set, l *LeafRepair) error {
	own, err := r.collect(ctx, l.Listing())
	if err != nil {
		return err
	}
	errs := []error{l.Take(r.c.Node, own)}
	for node := range set.Members() {
		if node == r.c.Node || !r.up(node) {
			continue
		}
		e, err := r.list(ctx, node, l.Listing())
		if err == nil {
			err = l.Take(node, e)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
