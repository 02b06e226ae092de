package node

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/base/release"
	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/rebalance"
)

func (n *Node) newRebalancer() *rebalance.Rebalancer {
	return rebalance.New(rebalance.Config{Node: n.identity.Node, ReplaceAfter: n.config.ReplaceAfter, Name: n.nameOf, View: n.rebalancerView, AskMoves: n.askMoves, Publish: n.publishTable})
}

// rebalancerView returns the Rebalancer's view of the cluster. The boolean is false while etcd is unreachable, because
// this node cannot publish a table then.
func (n *Node) rebalancerView() (v rebalance.View, known bool) {
	view, intent := n.view.Load(), n.cluster.Intent()
	reports := n.reports(view)
	v = rebalance.View{
		Table: view.Table, Replicas: view.Settings.Replicas,
		Paused: intent.Hold == cluster.Paused, Canceled: intent.Hold == cluster.Canceled,
	}
	for i, m := range intent.RingMembers(view.Members) {
		member := view.Members[i]
		// Normally, all moves are blocked while any member runs a release that cannot move partitions. Make an
		// exception for a dead node that is being removed, because it cannot be upgraded.
		lost := intent.Nodes[member.Name].Remove && n.isLost(m.ID)
		r := reports[m.ID]
		v.Members = append(v.Members, rebalance.Member{Member: m, Up: r.Ready, SupportsMoves: member.Level >= release.Moves || lost, Full: r.Full, Incomplete: r.Incomplete})
	}
	return v, n.cluster.Status().Connected
}

const lostAfter = 30 * time.Second

// isLost reports whether a node has been down for longer than lostAfter.
func (n *Node) isLost(id ring.NodeID) bool {
	for _, p := range n.parts.Load().peers.Status() {
		if p.Node == id {
			return !p.Up && time.Since(p.Since) > lostAfter
		}
	}
	return false
}

// askMoves asks the given node for the progress of the partitions that are moving to that node.
func (n *Node) askMoves(ctx context.Context, node ring.NodeID) (inventory.Digests, error) {
	if node == n.identity.Node {
		return n.digests(node, inventory.DigestRequest{}), nil
	}
	p := n.parts.Load().peers.To(node)
	if p == nil {
		return inventory.Digests{}, errors.New("the node is not a member")
	}
	return p.Digests(ctx, inventory.DigestRequest{})
}

var errTableChanged = errors.New("the ring has changed meanwhile")

func (n *Node) publishTable(ctx context.Context, prev, next *ring.Table) error {
	view := n.view.Load()
	if view.Table != prev {
		return errTableChanged
	}
	return n.cluster.PublishTable(ctx, view.TableRevision, next)
}

const retireInterval = time.Second

// retireRemoved unregisters the nodes that are being removed. A node stays registered until it holds no partition, and
// all live nodes use the current ring table.
func (n *Node) retireRemoved(ctx context.Context) error {
	for range sleep.Every(ctx, retireInterval) {
		view, intent := n.view.Load(), n.cluster.Intent()
		for _, m := range view.Members {
			if !intent.Nodes[m.Name].Remove || view.Table.HasNode(m.Node) || !n.peersReachedEpoch(view.Table.Epoch) {
				continue
			}
			// Errors are ignored: either another node has already unregistered the member, or the next tick retries.
			if n.cluster.Retire(ctx, m.Node) == nil {
				n.logger.Info("a node has left the cluster", "node", m.Name, "number", int(m.Node))
			}
		}
	}
	return nil
}

// giveBackIfFull drains this node if its disk fills up while it takes its first share of the partitions. The copies
// that it has taken so far would refuse writes, so the cluster would be weaker than before the node joined. The drain
// ends when the node restarts, or with 'estorajed undrain'.
//
// A node that already has its share keeps it. Draining that node could fill the other disks, too.
func (n *Node) giveBackIfFull(ctx context.Context) error {
	self := n.identity
	for joining := false; ; {
		holdsAny := slices.ContainsFunc(n.table().Sets, func(s ring.Set) bool { return slices.Contains(s.Current, self.Node) })
		status := n.parts.Load().rebalancer.Status()
		receives := slices.ContainsFunc(status.Transfers, func(t rebalance.Transfer) bool { return t.To == self.Node })
		joining = !holdsAny || joining && (receives || status.Plan == nil)
		if joining && receives && n.diskFull() && n.requestGiveBack(ctx) == nil {
			n.logger.Warn("the disk is full, so this new node gives its partitions back; give it a larger disk or a lower -weight, and restart it")
		}
		if sleep.For(ctx, drainPollInterval) != nil {
			return nil
		}
	}
}

// requestGiveBack fails if this node is draining already, or if the other nodes are too few to take its partitions.
func (n *Node) requestGiveBack(ctx context.Context) error {
	name, view := n.identity.Name, n.view.Load()
	request := func(intent *cluster.Intent, members []cluster.Member) error {
		if _, m, err := nodeIntentFor(intent, members, name); err != nil || intent.IsDraining(m) {
			return cmp.Or(err, errors.New("the node is draining already"))
		}
		if err := requestDrain(intent, members, name, n.identity.Start, view.Settings.Replicas); err != nil {
			return err
		}
		nodeIntent := intent.Nodes[name]
		nodeIntent.Full = true
		intent.Nodes[name] = nodeIntent
		return nil
	}
	if err := request(new(n.cluster.Intent().Clone()), view.Members); err != nil {
		return err // known without asking etcd
	}
	return n.cluster.UpdateIntent(ctx, request)
}

// Timing of -drain-on-stop.
const (
	drainPollInterval = 200 * time.Millisecond
	drainIdleTimeout  = time.Minute      // if no move is in progress, give up the drain after this long
	drainMoveTimeout  = 15 * time.Minute // if moves are in progress, wait this long for the next one to complete
)

// handOffPartitions drains this node: it asks for its partitions to be moved to other nodes. It waits until the moves
// finish or stall. The node stays marked as drained until its next start.
func (n *Node) handOffPartitions(ctx context.Context) {
	if n.parts.Load() == nil {
		return
	}
	if _, err := n.drainNode(ctx, n.identity.Name, n.identity.Start); err != nil {
		n.logger.Warn("the drain cannot start, so this node stops and keeps its partitions", "why", err)
		return
	}
	began, remaining, lastProgress := time.Now(), n.countHeldPartitions(), time.Now()
	n.logger.Info("giving the partitions to the other nodes", "partitions", remaining)
	n.leaving.Store(true)
	defer n.leaving.Store(false)
	for n.countHeldPartitions() > 0 {
		if sleep.For(ctx, drainPollInterval) != nil {
			return
		}
		if held := n.countHeldPartitions(); held != remaining {
			remaining, lastProgress = held, time.Now()
		}
		if status := n.parts.Load().rebalancer.Status(); time.Since(lastProgress) > handOffTimeout(status, n.identity.Node) {
			n.logger.Warn("the drain is making no progress, so this node stops and keeps its remaining partitions", "partitions", remaining, "why", status.WaitReason)
			return
		}
	}
	n.logger.Info("all partitions have moved to other nodes", "took", time.Since(began).Round(time.Millisecond).String())
}

// handOffTimeout returns how long a stopping node waits for the next of its partitions to finish moving away.
func handOffTimeout(status rebalance.Status, self ring.NodeID) time.Duration {
	moving := slices.ContainsFunc(status.Moves, func(m rebalance.Move) bool { return m.Set.Leaves(self) })
	switch {
	case moving && status.Offline <= drainIdleTimeout: // moves need etcd to complete, but a short etcd outage is fine
		return drainMoveTimeout
	case status.Paused || status.Canceled:
		return 0
	}
	return drainIdleTimeout
}

// countHeldPartitions counts the partitions that this node holds.
func (n *Node) countHeldPartitions() (count int) {
	for _, s := range n.table().Sets {
		if s.Holds(n.identity.Node) {
			count++
		}
	}
	return count
}

// Leaving reports whether this node is currently handing its partitions to other nodes before it stops.
func (n *Node) Leaving() bool { return n.leaving.Load() }
