package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// This file handles nodes that leave the cluster or are replaced. A leaving node first hands its partitions to other
// nodes. When the ring table no longer includes the node, the node is unregistered and then stops.
//
// If a node's data directory is lost, another node takes its place under the same name. The successor gets a new
// NodeID, so nobody mistakes its copies for the lost ones. The ring table still contains the old NodeID, which is no
// longer registered. The other nodes treat the old node as gone for good, and move its partitions.

// Retire unregisters a node after an operator has asked to remove it. Retire fails while the ring table still includes
// the node.
func (c *Cluster) Retire(ctx context.Context, node ring.NodeID) error {
	etcd, snap, err := c.connectAndRead(ctx)
	if err != nil {
		return err
	}
	view, intent, err := snap.viewAndIntent()
	if err != nil {
		return err
	}
	i := slices.IndexFunc(view.Members, func(m Member) bool { return m.Node == node })
	if i < 0 || !intent.Nodes[view.Members[i].Name].Remove || view.Table.HasNode(node) {
		return errConflict
	}
	if member, err := findMember(ctx, etcd, view.Members[i].VoterID); err != nil || member != nil {
		return errors.Join(errConflict, err) // wait until autopilot.go has removed the node as an etcd member
	}
	view.Forgotten = nil
	// The node keeps running until it learns of its removal, so it need not be down.
	return c.unregister(ctx, etcd, snap, view, intent, view.Members[i:i+1], nil)
}

// replacePredecessor registers this node in place of its predecessor, a node of the same name that lost its data
// directory. It returns errWaiting while the predecessor is alive. The given conditions and changes form the etcd
// transaction that registers this node. replacePredecessor adds to both lists, and commits the transaction.
func (c *Cluster) replacePredecessor(ctx context.Context, etcd *clientv3.Client, snap keySnapshot, predecessor Member, conditions []clientv3.Cmp, changes []clientv3.Op) error {
	view, intent, err := snap.viewAndIntent()
	if err != nil {
		return err
	}
	if _, loss := view.dropCopies(predecessor.Node); !loss.None() && c.config.Auto != nil {
		c.setWaiting("waiting to replace the previous %s, because without it %s: mount this node's old disk; if that is gone, accept the loss: estorajed forget %[1]s", predecessor.Name, loss)
		return errWaiting
	} else if !loss.None() {
		return refuse("%s cannot be replaced yet: %s; restore its data directory or, if the directory is gone, accept the loss first: estorajed forget %s", predecessor.Name, loss, predecessor.Name)
	}
	delete(intent.Nodes, predecessor.Name) // do not inherit the operator's requests: drain, remove or weight
	if err := c.checkLeaseExpired(ctx, etcd, predecessor.Name); err != nil {
		return err
	}
	if c.config.Auto != nil {
		if err := c.awaitCopies(ctx, view.Members, predecessor); err != nil {
			return err
		}
	}
	conditions = append(append(conditions, absent(alivePrefix+predecessor.Name)), snap.unchanged(tableKey, intentKey, expelledKey)...)
	view.expel(predecessor)
	return c.commit(ctx, etcd, conditions, append(append(changes, clientv3.OpPut(intentKey, mustMarshal(intent))), view.putExpelled()...)...)
}

// checkLeaseExpired returns errWaiting while another node with the given name holds its lease. If repeated calls keep
// finding the lease for more than 2*leaseTTL, that node is evidently renewing it. checkLeaseExpired then returns a
// *RefusalError.
func (c *Cluster) checkLeaseExpired(ctx context.Context, etcd *clientv3.Client, name string) error {
	ctx, cancel := withTimeout(ctx)
	defer cancel()
	r, err := etcd.Get(ctx, alivePrefix+name)
	if err != nil || len(r.Kvs) == 0 {
		return err
	}
	now := time.Now()
	// A long gap since the previous check may mean that etcd held an election. An election renews all leases, even
	// those of dead nodes, so finding the lease proves nothing. In that case, restart the wait of 2*leaseTTL.
	if now.Sub(c.predecessorLastSeen) > leaseTTL/2 {
		c.predecessorFirstSeen = now
	}
	c.predecessorLastSeen = now
	if now.Sub(c.predecessorFirstSeen) > 2*leaseTTL {
		return &RefusalError{Reason: fmt.Sprintf("%s is alive, and this node has the same name: give this node another name", name), Removed: true}
	}
	c.setWaiting("waiting for the previous node named %s to stop, so that this node can replace it: stop that node if it still runs; once it is down, its lease expires within %v", name, leaseTTL)
	return errWaiting
}

// dropCopies computes what happens if the given nodes lose their copies. It returns the new ring table and the data
// loss. The copies of unregistered nodes count as lost, too.
func (v *View) dropCopies(nodes ...ring.NodeID) (*ring.Table, ring.Loss) {
	remaining := slices.DeleteFunc(slices.Clone(v.Members), func(m Member) bool { return slices.Contains(nodes, m.Node) })
	gone := func(n ring.NodeID) bool {
		return !slices.ContainsFunc(remaining, func(m Member) bool { return m.Node == n })
	}
	if len(remaining) == 0 {
		return v.Table, ring.Loss{}
	}
	return ring.AcceptLoss(v.Table, gone, remaining[0].Node)
}

// Loss returns what is lost if the disks of these nodes are gone for good.
func (v *View) Loss(nodes ...ring.NodeID) ring.Loss {
	_, loss := v.dropCopies(nodes...)
	return loss
}

// Forget unregisters nodes whose data directories are gone for good: all of them, or none. It does so even if keys are
// lost, and returns that loss. If confirmed is false, Forget only computes the loss, and changes nothing.
func (c *Cluster) Forget(ctx context.Context, names []string, confirmed bool) (ring.Loss, error) {
	etcd, snap, err := c.connectAndRead(ctx)
	if err != nil {
		return ring.Loss{}, fmt.Errorf("etcd does not answer, so nothing was changed: %w", err)
	}
	view, intent, err := snap.viewAndIntent()
	if err != nil {
		return ring.Loss{}, err
	}
	var members []Member
	var nodes []ring.NodeID
	var allDown []clientv3.Cmp
	for _, name := range names {
		m, kv, err := snap.member(name)
		if err != nil || kv == nil {
			return ring.Loss{}, errors.Join(errConflict, err)
		}
		members, nodes, allDown = append(members, m), append(nodes, m.Node), append(allDown, absent(alivePrefix+name))
		view.Forgotten = insertSorted(view.Forgotten, name)
	}
	table, loss := view.dropCopies(nodes...)
	if !confirmed {
		return loss, nil
	}
	value, err := table.Encode()
	if err != nil {
		return loss, err
	}
	return loss, c.unregister(ctx, etcd, snap, view, intent, members, allDown, clientv3.OpPut(tableKey, string(value)))
}

// AcceptSize empties View.Forgotten: the cluster is meant to be as small as it is.
func (c *Cluster) AcceptSize(ctx context.Context) error {
	etcd, snap, err := c.connectAndRead(ctx)
	if err != nil {
		return fmt.Errorf("etcd does not answer, so nothing was changed: %w", err)
	}
	return c.commit(ctx, etcd, snap.unchanged(forgottenKey), clientv3.OpPut(forgottenKey, mustMarshal(nil)))
}

// unregister deletes the members' registrations from etcd. The given conditions and changes join the same transaction.
func (c *Cluster) unregister(ctx context.Context, etcd *clientv3.Client, snap keySnapshot, v View, intent Intent, members []Member, conditions []clientv3.Cmp, changes ...clientv3.Op) error {
	conditions = append(conditions, snap.unchanged(tableKey, intentKey, formerKey, expelledKey)...)
	for _, m := range members {
		delete(intent.Nodes, m.Name)
		v.Former = insertSorted(v.Former, m.Name)
		v.expel(m)
		conditions, changes = append(conditions, snap.keyUnchanged(memberPrefix+m.Name)), append(changes, clientv3.OpDelete(memberPrefix+m.Name))
	}
	changes = append(changes, clientv3.OpPut(intentKey, mustMarshal(intent)), clientv3.OpPut(formerKey, mustMarshal(v.Former)))
	return c.commit(ctx, etcd, conditions, append(changes, v.putExpelled()...)...)
}

// insertSorted returns a sorted copy of list that includes the given element and has no duplicates.
func insertSorted[T cmp.Ordered](list []T, elem T) []T {
	return slices.Compact(slices.Sorted(slices.Values(append(slices.Clone(list), elem))))
}

// checkMembership returns a *RefusalError if this node was removed or replaced. It also refuses this node if 'estorajed
// rescue' rebuilt etcd from a ring table older than this node's.
func (c *Cluster) checkMembership(snap keySnapshot) error {
	if snap[rescuedKey] != nil {
		var rescueEpoch uint64
		if err := snap.decode(rescuedKey, &rescueEpoch); err != nil {
			return err
		}
		if t := c.view().Table; t != nil && t.Epoch+RescueGap > rescueEpoch && t.Epoch < rescueEpoch {
			return refuse("%s knows the ring of epoch %d, but the cluster was rescued from the older epoch %d: stop all nodes, and run 'estorajed rescue' again on this node", c.config.Name, t.Epoch, rescueEpoch-RescueGap)
		}
	}
	m, kv, err := snap.member(c.config.Name)
	if err != nil || kv != nil && m.Directory == c.config.Self.Directory {
		return err
	}
	view, err := snap.view()
	if err != nil {
		return err
	}
	refusal := &RefusalError{Removed: true}
	switch name := c.config.Name; {
	case view.Table.HasNode(c.config.Self.Node), kv != nil && slices.ContainsFunc(view.Table.Sets, func(s ring.Set) bool { return s.Joins(m.Node) }):
		refusal.Reason = fmt.Sprintf("another node has taken the place of %s, but does not have all its copies yet; nothing was erased: "+
			"keep this data directory until 'estorajed status' shows that no copy is missing; to join again, %s", name, c.config.RejoinHint)
	case kv == nil:
		refusal.Spent, refusal.Reason = true, fmt.Sprintf("%s was removed from the cluster, and the other nodes have its keys; to let it join again, %s", name, c.config.RejoinHint)
	default:
		refusal.Spent, refusal.Reason = true, fmt.Sprintf("another node has taken the place of %s, and this data directory is not needed any more", name)
	}
	return refusal
}

// Latest reads the current view from etcd, and can be called before Run. A node calls Latest after downtime, because
// its stored view may list members that have left. Errors: *RefusalError if this node is no longer a member; any other
// error means that etcd is unavailable.
func (c *Cluster) Latest(ctx context.Context) (View, error) {
	client := c.config.newVoterClient()
	c.askForAnnouncements(ctx, client)
	if len(c.monitor.urls()) == 0 {
		c.monitor.setVoters(c.knownVoters())
	}
	if c.monitor.poll(ctx); !c.monitor.hasLeader() {
		c.discoverVoters(ctx, client) // the voters, or their addresses, may have changed
		c.askMembers(ctx)
		c.monitor.poll(ctx)
	}
	_, snap, err := c.connectAndRead(ctx)
	if err != nil {
		return View{}, err
	}
	if s, err := snap.settings(); err != nil || s != c.view().Settings {
		return View{}, errors.Join(errOtherCluster, err)
	}
	if err := c.checkMembership(snap); err != nil {
		return View{}, err
	}
	return snap.view()
}
