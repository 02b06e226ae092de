package repair

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

const (
	damageIntervalMin = 1 * time.Second // interval between passes over damaged copies; doubles while all repairs fail
	damageIntervalMax = 1 * time.Minute
	damagePassMax     = 4 << 10 // keys in one pass
	damageConcurrency = 4       // copies that are repaired concurrently
)

// A damagePass is one attempt to repair everything that is damaged on this node.
type damagePass struct {
	tried, failed int              // repairs attempted and failed; one per damaged key or suspect leaf (see repairLeaf)
	damaged       map[key.Key]bool // the damaged keys; at most damagePassMax
	blocked       map[Obstacle]int // keys that cannot be repaired for now, counted by cause
}

// damageLoop is the background loop that repairs this node's damaged copies. It backs off while all repairs fail, for
// example because other nodes are down.
func (r *Repairer) damageLoop(ctx context.Context) {
	wait := damageIntervalMin
	for sleep.For(ctx, wait) == nil {
		pass := &damagePass{damaged: map[key.Key]bool{}, blocked: map[Obstacle]int{}}
		keys := r.damagedKeys()
		for _, k := range keys {
			pass.damaged[k] = true
		}
		pass.tried, pass.failed = r.repairKeys(ctx, pass, keys, CauseDamage)
		for _, s := range r.config.Store.Suspects() {
			if ctx.Err() != nil {
				return
			}
			if !r.canRepair(r.config.Table().Sets[s.Partition]) {
				continue
			}
			pass.tried++
			if err := r.repairLeaf(ctx, pass, s); err != nil {
				pass.failed++
			}
		}
		r.mu.Lock()
		r.blocked = pass.blocked
		r.mu.Unlock()
		if pass.tried == 0 || pass.failed < pass.tried {
			wait = damageIntervalMin
			continue
		}
		wait = min(2*wait, damageIntervalMax)
	}
}

// canRepair reports whether a damaged copy on this node can be repaired. There must be another replica, and this node
// must still hold the partition.
func (r *Repairer) canRepair(set ring.Set) bool {
	return set.Holds(r.config.Node) && !register.HasSingleReplica(set)
}

// damagedKeys returns up to damagePassMax damaged keys that can be repaired.
func (r *Repairer) damagedKeys() (keys []key.Key) {
	r.config.Store.Damaged(func(k key.Key) bool {
		if _, set := r.locate(k); r.canRepair(set) {
			keys = append(keys, k)
		}
		return len(keys) < damagePassMax
	})
	return keys
}

func (r *Repairer) repairKeys(ctx context.Context, pass *damagePass, keys []key.Key, cause Cause) (tried, failed int) {
	errs := make([]error, len(keys))
	var g errgroup.Group
	g.SetLimit(damageConcurrency)
	for i, k := range keys {
		g.Go(func() error {
			errs[i] = r.runKeyRepair(ctx, k, cause, func(ctx context.Context) (Result, int64, error) {
				ctx, cancel := context.WithTimeout(ctx, stepTimeout)
				defer cancel()
				err := r.config.Coordinator.Mend(ctx, k)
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
	_ = g.Wait()
	for i, err := range errs {
		if err != nil {
			failed++
		}
		if obstacle := ObstacleOf(err); obstacle != "" && (cause == CauseDamage || !pass.damaged[keys[i]]) {
			pass.blocked[obstacle]++
		}
	}
	return len(keys), failed
}

// repairLeaf repairs the keys covered by a suspect leaf, and then marks the leaf as healthy. A leaf is a hash over a
// subset of a partition's keys. It is suspect if it does not match the files of those keys.
func (r *Repairer) repairLeaf(ctx context.Context, pass *damagePass, s inventory.LeafID) error {
	t := r.config.Table()
	l := NewLeafRepair(s, r.config.Node, t.Sets[s.Partition], time.Now())
	for step := l.Step(); step != LeafDone && ctx.Err() == nil; step = l.Step() {
		switch step {
		case ListKeys:
			l.Listed(r.listKeys(ctx, t.Sets[s.Partition], l))
		case RepairKeys:
			_, failed := r.repairKeys(ctx, pass, l.Keys(), CauseSuspect)
			l.Repaired(failed)
		case RaiseFloor:
			l.Raised(r.config.Clock.RaiseFloor(ctx, l.Floor()))
		case ClearLeaf:
			l.Cleared(r.config.Store.ClearSuspect(ctx, s, l.Began()))
		}
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	keys, err := l.Result()
	if r.config.Events.SuspectCleared != nil {
		r.config.Events.SuspectCleared(s, keys, err)
	}
	return err
}

// listKeys collects the keys of a suspect leaf from this node and from the other replicas that are up.
func (r *Repairer) listKeys(ctx context.Context, set ring.Set, l *LeafRepair) error {
	local, err := r.localEntries(ctx, l.ListRequest())
	if err != nil {
		return err
	}
	errs := []error{l.AddListing(r.config.Node, local)}
	for node := range set.Members() {
		if node == r.config.Node || !r.isUp(node) {
			continue
		}
		e, err := r.peerEntries(ctx, node, l.ListRequest())
		if err == nil {
			err = l.AddListing(node, e)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
