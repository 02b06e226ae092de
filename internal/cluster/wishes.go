package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/estorajed/estorajed/internal/ring"
)

// Wishes are what operators have asked for: drains, removals, weights, and pausing or canceling partition moves. etcd
// stores them, and package rebalance carries them out.
type Wishes struct {
	Hold  Hold            `json:"hold,omitempty"`
	Nodes map[string]Wish `json:"nodes,omitempty"` // keyed by node name
}

// Hold says whether partitions may move.
type Hold string

const (
	Paused   Hold = "paused"   // no move begins
	Canceled Hold = "canceled" // no move begins, and moves in progress are rolled back
)

// A Wish holds what operators have requested for one node.
type Wish struct {
	Drain  bool `json:"drain,omitempty"`  // move all partitions off the node
	Remove bool `json:"remove,omitempty"` // drain the node, then end its membership
	// Start, if set, makes the drain end when the node restarts. The field holds the node's incarnation number
	// (Member.Start) at the time of the request. If Start is 0, the drain persists across restarts.
	Start uint64 `json:"start,omitempty"`

	Weight float64 `json:"weight,omitempty"` // if not 0, overrides the node's -weight flag
	// FlagWeight records the value that the node's -weight flag had when Weight was set. The override applies
	// only while the flag still has that value.
	FlagWeight float64 `json:"instead,omitempty"`
}

// Clone returns a copy that can be changed.
func (w Wishes) Clone() Wishes {
	nodes := map[string]Wish{}
	maps.Copy(nodes, w.Nodes)
	w.Nodes = nodes
	return w
}

// IsDraining reports whether a drain or a removal is in effect for a member.
func (w Wishes) IsDraining(m Member) bool {
	wish := w.Nodes[m.Name]
	return wish.Remove || wish.Drain && (wish.Start == 0 || m.Start <= wish.Start)
}

// Weight returns a member's effective weight: the operator's override, or else the member's -weight flag.
func (w Wishes) Weight(m Member) float64 {
	if wish := w.Nodes[m.Name]; wish.Weight > 0 && wish.FlagWeight == m.Weight {
		return wish.Weight
	}
	return m.Weight
}

// Wishes returns the latest wishes that this node has read from etcd.
func (c *Cluster) Wishes() Wishes {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state.wishes
}

func (a agreement) wishes() (w Wishes, err error) {
	if a[wishesKey] == nil {
		return Wishes{}, nil
	}
	return w, a.decode(wishesKey, &w)
}

func (a agreement) viewAndWishes() (v View, w Wishes, err error) {
	if v, err = a.view(); err == nil {
		w, err = a.wishes()
	}
	return v, w, err
}

const maxWishAttempts = 10 // maximum number of attempts when other nodes change the wishes at the same time

// UpdateWishes updates the wishes in etcd. It passes the current wishes and all members to the callback, which edits
// the wishes. If the callback returns an error, nothing is updated.
func (c *Cluster) UpdateWishes(ctx context.Context, change func(w *Wishes, members []Member) error) error {
	etcd, err := c.etcdClient()
	if err != nil {
		return err
	}
	for range maxWishAttempts {
		if err = c.tryUpdateWishes(ctx, etcd, change); !errors.Is(err, errConflict) {
			break
		}
	}
	return err
}

func (c *Cluster) tryUpdateWishes(ctx context.Context, etcd *clientv3.Client, change func(w *Wishes, members []Member) error) error {
	a, _, err := c.readAgreement(ctx, etcd)
	if err != nil {
		return fmt.Errorf("etcd does not answer, so nothing was changed: %w", err)
	}
	w, err := a.wishes()
	if err != nil {
		return err
	}
	members, err := a.members()
	if err != nil {
		return err
	}
	if w.Nodes == nil {
		w.Nodes = map[string]Wish{}
	}
	if err := change(&w, members); err != nil {
		return err
	}
	return c.commit(ctx, etcd, a.unchanged(wishesKey), clientv3.OpPut(wishesKey, mustMarshal(w)))
}

// PublishTable replaces the ring table in etcd by compare-and-swap. It fails unless the stored table still has the
// given revision (View.TableRevision).
func (c *Cluster) PublishTable(ctx context.Context, revision int64, t *ring.Table) error {
	etcd, err := c.etcdClient()
	if err != nil {
		return err
	}
	a, _, err := c.readAgreement(ctx, etcd)
	if err != nil {
		return err
	}
	if a[tableKey] == nil || a[tableKey].ModRevision != revision {
		return errConflict
	}
	value, err := t.Encode()
	if err != nil {
		return err
	}
	return c.commit(ctx, etcd, a.unchanged(tableKey), clientv3.OpPut(tableKey, string(value)))
}

// commit carries out all changes if all conditions hold, or else returns errConflict.
func (c *Cluster) commit(ctx context.Context, etcd *clientv3.Client, conditions []clientv3.Cmp, changes ...clientv3.Op) error {
	ctx, cancel := withTimeout(ctx)
	defer cancel()
	r, err := etcd.Txn(ctx).If(conditions...).Then(changes...).Commit()
	if err == nil && !r.Succeeded {
		err = errConflict
	}
	return err
}

// RingMembers converts members to the input of ring.Plan, with the requested weights and drains applied.
func (w Wishes) RingMembers(members []Member) []ring.Member {
	weighted := make([]Member, len(members))
	for i, m := range members {
		m.Weight = w.Weight(m)
		weighted[i] = m
	}
	list := toRingMembers(weighted)
	for i, m := range members {
		if w.IsDraining(m) {
			list[i].State = ring.Draining
		}
	}
	return list
}
