package node

import (
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/observe"
	"github.com/estorajed/estorajed/internal/peer"
	"github.com/estorajed/estorajed/internal/ring"
	"github.com/estorajed/estorajed/internal/store"
)

// report returns what this node says of itself in each heartbeat. The node must know its cluster.
func (n *Node) report() peer.State {
	p, view := n.parts.Load(), n.view.Load()
	name, ready := n.reportedState()
	s := peer.State{
		Name: name, Ready: ready, Epoch: view.Table.Epoch, Clock: p.replica.Status().Clock, Full: n.diskFull(),
		Incomplete: ring.NewPartitions(p.repair.Incomplete()), Damaged: ring.NewPartitions(p.store.UntrustedPartitions()),
	}
	for _, m := range view.Members {
		if other := p.peers.To(m.Node); other != nil && !other.Up() {
			s.Unreachable = append(s.Unreachable, m.Node)
		}
	}
	return s
}

// conditionOf returns the condition of a node that is up, and has sent the given report.
func conditionOf(report peer.State) ring.Condition {
	c := ring.Condition{
		Up: true, ReadOnly: report.Full || report.Name == observe.States.Values[observe.StateReadOnly],
		Incomplete: report.Incomplete, Damaged: report.Damaged,
	}
	if !report.Ready && report.Name == observe.States.Values[observe.StateServing] { // see Node.outdatedTable
		c.StuckAt = report.Epoch
	}
	return c
}

// fullFor is how long a disk counts as full after it has refused a write. It may still have room for shorter values.
const fullFor = 10 * time.Second

// A fullDetector tells from a store's status whether its disk is too full for the writes that it gets.
type fullDetector struct {
	mu        sync.Mutex // guards the fields below
	refusals  int64
	refusedAt time.Time
	freeThen  int64 // free bytes at that time
}

// roomRegained is how much space must be freed to end fullFor early.
const roomRegained = 16 << 20

func (d *fullDetector) full(s store.Status, now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if s.Refusals > d.refusals {
		d.refusals, d.refusedAt, d.freeThen = s.Refusals, now, s.Usage.Free
	}
	return s.Full || now.Sub(d.refusedAt) < fullFor && s.Usage.Free < d.freeThen+roomRegained
}

func (n *Node) diskFull() bool { return n.fullDetector.full(n.parts.Load().store.Status(), time.Now()) }
