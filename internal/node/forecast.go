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
	intent, replicas := c.cluster.Intent().Clone(), view.Settings.Replicas
	var err error
	switch change {
	case "drain":
		err = requestDrain(&intent, view.Members, node, 0, replicas)
	case "undrain":
		err = requestUndrain(&intent, view.Members, node)
	case "remove":
		_, err = requestRemoval(&intent, view.Members, node, replicas, func(m cluster.Member) bool { return c.isLost(m.Node) })
	case "weight":
		_, err = requestWeight(&intent, view.Members, node, weight)
	default:
		err = fmt.Errorf("%.64q cannot be planned: use stop, drain, undrain, remove or weight", change)
	}
	if err != nil {
		return "", err
	}
	members := intent.RingMembers(view.Members)
	for i, m := range members {
		if c.parts.Load().rebalancer.Missing(m.ID) {
			members[i].State = ring.Draining
		}
	}
	target, err := ring.Plan(view.Table, members, replicas)
	if err != nil {
		return "", err
	}
	f := newForecast(view.Table, target, c.identity.Node, c.verdict().conditions, c.parts.Load().store.Tally)
	f.repairRate = c.repairRate.Load()
	return joinNonEmpty(fmt.Sprintf("%s %s would %s", change, node, f.text(c.nameOf)), zoneRisk(target, view.Members), "nothing was changed"), nil
}

// A forecast estimates the cost of a change to the ring.
type forecast struct {
	repairRate int64                         // this node's limit, which the receivers are assumed to share
	copies     int                           // number of partition copies to create
	incoming   map[ring.NodeID]journal.Tally // keys and bytes that each node receives, estimated from local partitions
	moves      map[ring.NodeID]int           // number of moves that each node takes part in
	sizeKnown  bool                          // false if this node holds no partitions from which to estimate sizes
	minCopies  int                           // fewest reachable copies that any partition has during the change
	partitions int                           // number of partitions in the ring
}

func newForecast(current, target *ring.Table, self ring.NodeID, nodes map[ring.NodeID]ring.Condition, sizeOf func(part int) journal.Tally) forecast {
	f := forecast{incoming: map[ring.NodeID]journal.Tally{}, moves: map[ring.NodeID]int{}, minCopies: ring.ReplicasMax, partitions: len(current.Sets)}
	var average journal.Tally
	numHeld := int64(0)
	for part, s := range current.Sets {
		if s.Holds(self) {
			t := sizeOf(part)
			numHeld, average.Keys, average.Bytes = numHeld+1, average.Keys+t.Keys, average.Bytes+t.Bytes
		}
	}
	if f.sizeKnown = numHeld > 0; f.sizeKnown {
		average.Keys, average.Bytes = average.Keys/numHeld, average.Bytes/numHeld
	}
	for part, s := range current.Sets {
		next := target.Sets[part].Current
		f.minCopies = min(f.minCopies, current.Redundancy(part, nodes, 0).Complete, len(next))
		if ring.SameNodes(next, s.Current) {
			continue
		}
		size := average
		if s.Holds(self) {
			size = sizeOf(part)
		}
		joiners := ring.Without(next, s.Current)
		for _, node := range joiners {
			t := f.incoming[node]
			t.Keys, t.Bytes = t.Keys+size.Keys, t.Bytes+size.Bytes
			f.incoming[node] = t
		}
		f.copies += len(joiners)
		for _, node := range append(slices.Clone(s.Current), joiners...) {
			f.moves[node]++
		}
	}
	return f
}

func (f *forecast) text(name func(ring.NodeID) string) string {
	if f.copies == 0 {
		return fmt.Sprintf("make no copies, and each key keeps %d or more reachable copies", f.minCopies)
	}
	var names []string
	var bytes int64
	var idleTime, busyTime time.Duration
	for node, t := range f.incoming {
		names, bytes = append(names, name(node)), bytes+t.Bytes
		quick, slow := repair.EstimateCopyTime(t.Keys, t.Bytes, f.repairRate)
		idleTime, busyTime = max(idleTime, quick), max(busyTime, slow)
	}
	for _, moves := range f.moves {
		minTime := rebalance.MinDuration(moves, f.partitions)
		idleTime, busyTime = max(idleTime, minTime), max(busyTime, minTime)
	}
	size := fmt.Sprintf("about %d MB", (bytes+999_999)/1_000_000)
	if !f.sizeKnown {
		size = "of unknown size"
	}
	slices.Sort(names)
	return fmt.Sprintf("copy %d partitions, %s, to %s, in about %v when idle and up to %v under load; each key keeps %d or more reachable copies",
		f.copies, size, strings.Join(names, ", "), idleTime.Round(time.Second), busyTime.Round(time.Second), f.minCopies)
}
