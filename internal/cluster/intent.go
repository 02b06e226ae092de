package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// An Intent is what operators have asked for: drains, removals, weights, and pausing or canceling partition moves. etcd
// stores it, and package rebalance carries it out.
type Intent struct {
	Hold  Hold                  `json:"hold,omitempty"`
	Nodes map[string]NodeIntent `json:"nodes,omitempty"` // keyed by node name
}

// Hold says whether partitions may move.
type Hold string

const (
	Paused   Hold = "paused"   // no move begins
	Canceled Hold = "canceled" // no move begins, and moves in progress are rolled back
)

// A NodeIntent holds what operators have requested for one node.
type NodeIntent struct {
	Drain  bool `json:"drain,omitempty"`  // move all partitions off the node
	Remove bool `json:"remove,omitempty"` // drain the node, then end its membership
	// Start is the node's count of starts (Member.Start) at the time when the drain was requested. The next restart
	// raises that count, which ends the drain. If Start is 0, the drain persists across restarts.
	Start uint64 `json:"start,omitempty"`
	Full  bool   `json:"full,omitempty"` // the node asked for the drain itself, because its disk filled up while it joined

	Weight float64 `json:"weight,omitempty"` // if not 0, overrides the node's -weight flag
	// FlagWeight is the value that the node's -weight flag had when Weight was set. Weight applies only while the flag
	// still has that value.
	FlagWeight float64 `json:"instead,omitempty"`
}

// Clone returns a copy that can be changed.
func (intent Intent) Clone() Intent {
	nodes := map[string]NodeIntent{}
	maps.Copy(nodes, intent.Nodes)
	intent.Nodes = nodes
	return intent
}

// IsDraining reports whether a drain or a removal is in effect for a member.
func (intent Intent) IsDraining(m Member) bool {
	nodeIntent := intent.Nodes[m.Name]
	return nodeIntent.Remove || nodeIntent.Drain && (nodeIntent.Start == 0 || m.Start <= nodeIntent.Start)
}

// Weight returns a member's effective weight: the operator's override, or else the member's -weight flag.
func (intent Intent) Weight(m Member) float64 {
	if nodeIntent := intent.Nodes[m.Name]; nodeIntent.Weight > 0 && nodeIntent.FlagWeight == m.Weight {
		return nodeIntent.Weight
	}
	return m.Weight
}

// Intent returns the latest intent that this node has read from etcd.
func (c *Cluster) Intent() Intent {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state.intent
}

func (snap keySnapshot) intent() (intent Intent, err error) {
	if snap[intentKey] == nil {
		return Intent{}, nil
	}
	return intent, snap.decode(intentKey, &intent)
}

func (snap keySnapshot) viewAndIntent() (v View, intent Intent, err error) {
	if v, err = snap.view(); err == nil {
		intent, err = snap.intent()
	}
	return v, intent, err
}

const maxIntentAttempts = 10 // limits UpdateIntent's attempts when other nodes change the intent at the same time

// UpdateIntent updates the intent in etcd. It passes the current intent and all members to the callback, which edits
// the intent. If the callback returns an error, nothing is updated.
func (c *Cluster) UpdateIntent(ctx context.Context, change func(intent *Intent, members []Member) error) (err error) {
	for range maxIntentAttempts {
		if err = c.tryUpdateIntent(ctx, change); !errors.Is(err, errConflict) {
			break
		}
	}
	return err
}

func (c *Cluster) tryUpdateIntent(ctx context.Context, change func(intent *Intent, members []Member) error) error {
	etcd, snap, err := c.connectAndRead(ctx)
	if err != nil {
		return fmt.Errorf("etcd does not answer, so nothing was changed: %w", err)
	}
	intent, err := snap.intent()
	if err != nil {
		return err
	}
	members, err := snap.members()
	if err != nil {
		return err
	}
	if intent.Nodes == nil {
		intent.Nodes = map[string]NodeIntent{}
	}
	if err := change(&intent, members); err != nil {
		return err
	}
	return c.commit(ctx, etcd, snap.unchanged(intentKey), clientv3.OpPut(intentKey, mustMarshal(intent)))
}

// PublishTable replaces the ring table in etcd by compare-and-swap. It fails unless the stored table still has the
// given revision (View.TableRevision).
//
// PublishTable also fails if t brings a removed node back into the ring. The caller may have planned t before it
// learned of the removal. The removed node stops soon, so its partitions could lose their quorum.
func (c *Cluster) PublishTable(ctx context.Context, revision int64, t *ring.Table) error {
	etcd, snap, err := c.connectAndRead(ctx)
	if err != nil {
		return err
	}
	if snap[tableKey] == nil || snap[tableKey].ModRevision != revision {
		return errConflict
	}
	stored, err := snap.view()
	if err != nil {
		return err
	}
	for _, node := range stored.Expelled {
		if t.HasNode(node) && !stored.Table.HasNode(node) {
			return errConflict
		}
	}
	value, err := t.Encode()
	if err != nil {
		return err
	}
	return c.commit(ctx, etcd, snap.unchanged(tableKey, expelledKey), clientv3.OpPut(tableKey, string(value)))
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
func (intent Intent) RingMembers(members []Member) []ring.Member {
	weighted := make([]Member, len(members))
	for i, m := range members {
		m.Weight = intent.Weight(m)
		weighted[i] = m
	}
	list := toRingMembers(weighted)
	for i, m := range members {
		if intent.IsDraining(m) {
			list[i].State = ring.Draining
		}
	}
	return list
}
