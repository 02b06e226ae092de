package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/rebalance"
	"github.com/estorajed/estorajed/internal/repair"
	"github.com/estorajed/estorajed/internal/ring"
	"github.com/estorajed/estorajed/internal/store/journal"
)

// Plan is a dry run: it describes the data that a change would move.
func (c commands) Plan(_ context.Context, change, node string, weight float64) (string, error) {
	view := c.view.Load()
	if view == nil || c.parts.Load() == nil {
		return "", errors.New("the node does not know its cluster yet")
	}
	wishes, replicas := c.cluster.Wishes().Clone(), view.Settings.Replicas
	var err error
	switch change {
	case "drain":
		err = askDrain(&wishes, view.Members, node, 0, replicas)
	case "undrain":
		err = askUndrain(&wishes, view.Members, node)
	case "remove":
		_, err = askRemoval(&wishes, view.Members, node, replicas, func(m cluster.Member) bool { return c.lost(m.Node) })
	case "weight":
		_, err = askWeight(&wishes, view.Members, node, weight)
	default:
		err = fmt.Errorf("%.64q cannot be planned: use drain, undrain, remove or weight", change)
	}
	if err != nil {
		return "", err
	}
	members := wishes.Planned(view.Members)
	for i, m := range members {
		if c.parts.Load().rebalancer.Missing(m.ID) {
			members[i].State = ring.Draining
		}
	}
	target, err := ring.Plan(view.Table, members, replicas)
	if err != nil {
		return "", err
	}
	up := map[ring.NodeID]bool{c.identity.Node: true}
	for _, p := range c.parts.Load().peers.Status() {
		up[p.Node] = p.Up
	}
	f := forecastOf(view.Table, target, c.identity.Node, func(n ring.NodeID) bool { return up[n] }, c.parts.Load().store.Tally)
	return fmt.Sprintf("%s %s would %s; nothing was changed", change, node, f.text(c.nameOf)), nil
}

// A forecast estimates the cost of a change to the ring.
type forecast struct {
	copies int                           // number of partition copies to create
	to     map[ring.NodeID]journal.Tally // keys and bytes that each node receives, estimated from local partitions
	moves  map[ring.NodeID]int           // number of moves that each node takes part in
	sized  bool                          // false if this node holds no partitions from which to estimate sizes
	least  int                           // fewest reachable copies of any partition during the change
	ring   int                           // number of partitions
}

func forecastOf(now, then *ring.Table, self ring.NodeID, up func(ring.NodeID) bool, held func(part int) journal.Tally) forecast {
	f := forecast{to: map[ring.NodeID]journal.Tally{}, moves: map[ring.NodeID]int{}, least: ring.ReplicasMax, ring: len(now.Sets)}
	var usual journal.Tally
	own := int64(0)
	for part, s := range now.Sets {
		if s.Holds(self) {
			t := held(part)
			own, usual.Keys, usual.Bytes = own+1, usual.Keys+t.Keys, usual.Bytes+t.Bytes
		}
	}
	if f.sized = own > 0; f.sized {
		usual.Keys, usual.Bytes = usual.Keys/own, usual.Bytes/own
	}
	for part, s := range now.Sets {
		next := then.Sets[part].Current
		reached := slices.DeleteFunc(slices.Clone(s.Current), func(n ring.NodeID) bool { return !up(n) })
		f.least = min(f.least, len(reached), len(next))
		if ring.SameNodes(next, s.Current) {
			continue
		}
		size := usual
		if s.Holds(self) {
			size = held(part)
		}
		joins := ring.Without(next, s.Current)
		for _, node := range joins {
			t := f.to[node]
			t.Keys, t.Bytes = t.Keys+size.Keys, t.Bytes+size.Bytes
			f.to[node] = t
		}
		f.copies += len(joins)
		for _, node := range append(slices.Clone(s.Current), joins...) {
			f.moves[node]++
		}
	}
	return f
}

func (f *forecast) text(name func(ring.NodeID) string) string {
	if f.copies == 0 {
		return fmt.Sprintf("make no copies, and each key keeps %d or more copies that can be reached", f.least)
	}
	var names []string
	var bytes int64
	var rest, busy time.Duration
	for node, t := range f.to {
		names, bytes = append(names, name(node)), bytes+t.Bytes
		quick, slow := repair.Duration(t.Keys, t.Bytes)
		rest, busy = max(rest, quick), max(busy, slow)
	}
	for _, moves := range f.moves {
		least := rebalance.Duration(moves, f.ring)
		rest, busy = max(rest, least), max(busy, least)
	}
	size := fmt.Sprintf("about %d MB", (bytes+999_999)/1_000_000)
	if !f.sized {
		size = "of unknown size"
	}
	slices.Sort(names)
	return fmt.Sprintf("copy %d partitions, %s, to %s, in about %v when idle and up to %v under load; each key keeps %d or more copies that can be reached",
		f.copies, size, strings.Join(names, ", "), rest.Round(time.Second), busy.Round(time.Second), f.least)
}
