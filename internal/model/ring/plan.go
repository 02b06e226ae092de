package ring

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// WeightMax is the largest weight of a member.
const WeightMax = 1 << 20

// ConfiguredWeightMax is the largest weight that an operator can give a node.
const ConfiguredWeightMax = 1e6

// State is a member's lifecycle state.
type State uint8

// Plan assigns partitions only to active members. A draining member is giving its partitions away. A removed member is
// gone, with everything that it held.
const (
	Active State = iota
	Draining
	Removed
)

func (s State) String() string {
	return [...]string{"active", "draining", "removed"}[s]
}

// A Member is a node as the planner sees it.
type Member struct {
	ID     NodeID
	Weight uint32 // relative share, up to WeightMax; a member of weight 0 holds nothing
	Zone   string // nodes of one zone may fail together; if empty, the node forms a zone of its own
	State  State
}

// CountHolders counts the nodes that can be assigned partitions.
func CountHolders(members []Member) (count int) {
	for _, m := range members {
		if m.State == Active && m.Weight > 0 {
			count++
		}
	}
	return count
}

// Plan makes the target table for the members, with the given number of replicas of each partition. If there are fewer
// members than replicas, each member holds every partition. The result does not depend on the order of members. Plan
// follows these rules, the most important first:
//
//  1. No node holds a partition twice. No zone holds more replicas of a partition than necessary. The limit per
//     zone is one if there are at least as many zones as replicas. With fewer zones, the limit is just high enough for
//     all replicas to fit.
//  2. Each node's number of replicas is its ideal share, rounded down or up. The ideal share is proportional to the
//     node's weight, but rule 1 sets two caps. First, even the heaviest node holds each partition at most once. Second,
//     a zone cannot exceed its limit; at the limit, its nodes divide the zone's replicas by weight. The remaining
//     replicas go to the nodes that are not capped, also in proportion to their weights.
//  3. The plan moves as few replicas as rules 1 and 2 allow. A replica has moved if its node did not hold the partition
//     before.
//  4. Positions in the preference order are spread evenly. With three replicas, for example, each node comes first in a
//     third of its partitions, second in a third, and last in a third, rounded to whole partitions. Nodes keep their
//     previous positions where this balance allows.
//
// Zones take priority over weights, because copies that can be lost together are no safer than a single copy. If the
// resulting load is too uneven, give the zones similar weights.
//
// The result is the final placement, in which no partition is moving. Reaching it may take many calls of Advance. If a
// partition is already moving, Plan treats the nodes in Set.Next as its existing holders; otherwise it uses
// Set.Current. If nothing needs to change, the result is the current table itself. Otherwise the result has the next
// epoch. A partition's Set gets the new epoch if its nodes changed, and keeps its old epoch if they were only
// reordered. The result shares slices with the current table.
func Plan(current *Table, members []Member, replicas int) (*Table, error) {
	if err := current.checkSize(); err != nil {
		return nil, err
	}
	active, err := eligibleMembers(members)
	if err != nil {
		return nil, err
	}
	if replicas < 1 || replicas > ReplicasMax {
		return nil, fmt.Errorf("%d replicas of a partition are not possible: use 1 to %d", replicas, ReplicasMax)
	}
	p := newPlanner(current, active, min(replicas, len(active)))
	p.place()
	p.order()
	return p.table(current), nil
}

// eligibleMembers returns the members that can hold data, ordered by ID.
func eligibleMembers(members []Member) ([]Member, error) {
	members = slices.SortedFunc(slices.Values(members), func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	for i, m := range members {
		if m.ID == 0 || i > 0 && m.ID == members[i-1].ID {
			return nil, fmt.Errorf("members: node number %d is zero or is used twice", m.ID)
		}
		if m.Weight > WeightMax {
			return nil, fmt.Errorf("weight of %v is %d; at most %d is allowed", m.ID, m.Weight, WeightMax)
		}
	}
	members = slices.DeleteFunc(members, func(m Member) bool { return m.State != Active || m.Weight == 0 })
	if len(members) == 0 {
		return nil, errors.New("no member can hold data: each one is draining, was removed, or has weight 0")
	}
	if len(members) > NodesMax {
		return nil, fmt.Errorf("%d members would hold data; at most %d are allowed", len(members), NodesMax)
	}
	return members, nil
}

// A planner holds the state of a plan. It refers to nodes by their index among the active members, so that a list of
// nodes is a list of small numbers.
type planner struct {
	members  []Member
	replicas int
	zone     []int   // by node: the index of its zone
	before   [][]int // by partition: its existing holders that are still eligible, in preference order
	after    [][]int // by partition: its planned nodes
}

func newPlanner(current *Table, active []Member, replicas int) *planner {
	p := &planner{members: active, replicas: replicas, zone: make([]int, len(active))}
	index := make(map[NodeID]int, len(active))
	zones := map[string]int{}
	count := 0
	for n, m := range active {
		index[m.ID] = n
		z, known := zones[m.Zone]
		if !known || m.Zone == "" {
			z = count
			count++
			zones[m.Zone] = z
		}
		p.zone[n] = z
	}
	p.before = make([][]int, len(current.Sets))
	for i, s := range current.Sets {
		for _, id := range s.destination() {
			if n, ok := index[id]; ok {
				p.before[i] = append(p.before[i], n)
			}
		}
	}
	return p
}

// destination returns the nodes that hold the partition or, while it moves, those that will hold it.
func (s Set) destination() []NodeID {
	if len(s.Next) > 0 {
		return s.Next
	}
	return s.Current
}

// place finds the holders of every partition.
func (p *planner) place() {
	maxPerZone, shares := idealShares(p.members, p.zone, p.replicas, len(p.before))
	pl := newPlacement(p.members, p.zone, shares)
	pl.places, pl.maxPerZone, pl.old = p.replicas, maxPerZone, p.before
	p.after = pl.solve()
}

// order puts each partition's nodes into preference order, one position at a time. For each position, it solves a
// separate placement problem that picks one node per partition. evenShares says how often each node should be picked.
func (p *planner) order() {
	ownZones := make([]int, len(p.members)) // zones do not affect the order, so give each node its own zone
	for n := range ownZones {
		ownZones[n] = n
	}
	unranked := p.after
	ordered := make([][]int, len(unranked))
	for places := p.replicas; places > 0; places-- {
		pl := newPlacement(p.members, ownZones, evenShares(unranked, len(p.members), places))
		pl.places, pl.maxPerZone = 1, 1
		pl.allowed = unranked
		pl.old = make([][]int, len(unranked))
		for i := range unranked {
			pl.old[i] = firstOf(p.before[i], unranked[i])
		}
		for i, chosen := range pl.solve() {
			ordered[i] = append(ordered[i], chosen[0])
			unranked[i] = slices.DeleteFunc(unranked[i], func(n int) bool { return n == chosen[0] })
		}
	}
	p.after = ordered
}

// firstOf finds the first element of "order" that also occurs in "list". It returns that element in a slice, or nil if
// there is none.
func firstOf(order, list []int) []int {
	for i, n := range order {
		if slices.Contains(list, n) {
			return order[i : i+1 : i+1]
		}
	}
	return nil
}

// table returns the planned table, or the current table if nothing has changed.
func (p *planner) table(current *Table) *Table {
	next := &Table{Epoch: current.Epoch + 1, Sets: make([]Set, len(p.after))}
	changed := false
	for i, list := range p.after {
		s := Set{Epoch: next.Epoch, Current: make([]NodeID, len(list))}
		for place, n := range list {
			s.Current[place] = p.members[n].ID
		}
		old := current.Sets[i]
		if len(old.Next) == 0 && slices.Equal(slices.Sorted(slices.Values(old.Current)), slices.Sorted(slices.Values(s.Current))) {
			s.Epoch = old.Epoch
		}
		if len(old.Next) == 0 && slices.Equal(old.Current, s.Current) {
			s.Current = old.Current
		} else {
			changed = true
		}
		next.Sets[i] = s
	}
	if !changed {
		return current
	}
	return next
}
