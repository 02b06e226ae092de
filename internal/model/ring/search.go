package ring

import "slices"

// A search finds the cheapest way to assign one more replica to a node. It may move other replicas to make room. The
// result is a shortest path in the residual network of the flow problem (see placement).
//
// A partition has one place to fill for each of its replicas. A place that has been given to a node is called a slot. A
// node's share is the number of partitions that it should hold, and may be fractional. For a share of 7.4, share.low is
// 7. The number of nodes that round their share up is limited to maxRoundedUp. The network has a vertex for each
// partition, node and slot. One more vertex, the pool, lets a node round its share up if another node rounds down.
// These are the steps of a path, and their costs:
//
//   - Partition -> node gives an empty place to the node. It costs 0 if the node held the partition in the old table (a
//     previous holder), else 1.
//   - Node -> slot removes the node from a partition. This refunds the cost of partition -> node, so it costs 0 if the
//     node is a previous holder, else -1.
//   - Slot -> node gives the freed place to another node of the same zone. It costs as much as partition -> node.
//   - Slot -> partition makes the freed place available to any zone. It costs 0.
//   - Node -> pool -> node rounds the first node's share up, and the second node's share down. It costs 0.
//
// A path begins at a partition with an empty place. It ends at a node that holds fewer than share.low partitions, or at
// a node whose share can still be rounded up. If every path taken is a shortest one, the flow always has the minimum
// cost for the number of places filled (Ahuja, Magnanti and Orlin, section 9.7). Such a flow has no cycle of negative
// cost, so the search terminates. The search uses the queue-based Bellman-Ford algorithm.
//
// Each call of augment finds shortest paths to many nodes, and applies those that tie for the lowest cost. It skips a
// path that shares a partition, a node or the pool with a path already applied. The applied paths therefore do not
// affect each other, and applying them cannot create a shorter path.
type search struct {
	*placement
	zeroCostOnly bool // take only steps that cost nothing

	cost   []int // by vertex: cost of the cheapest known path to it, or unreachable
	prev   []int // by vertex: its predecessor on that path, or -1
	queue  []int // vertices to which a cheaper path was found
	queued []bool

	zoneMaxCost []int // by zone: no node of the zone costs more than this to reach
	maxCost     int   // no node costs more than this to reach

	taken []bool // by vertex: whether an applied path uses it; a slot counts as its partition
}

const unreachable = 1 << 30

func newSearch(pl *placement) *search {
	s := &search{placement: pl, zoneMaxCost: make([]int, len(pl.zoneNodes))}
	size := s.poolVertex() + 1
	s.cost, s.prev, s.queued, s.taken = make([]int, size), make([]int, size), make([]bool, size), make([]bool, size)
	return s
}

// Vertices are numbered in this order: partitions, nodes, slots (s.places per partition), and the pool.
func (s *search) nodeVertex(n int) int { return len(s.nodes) + n }

func (s *search) slotVertex(i, k int) int { return len(s.nodes) + len(s.partitions) + i*s.places + k }
func (s *search) poolVertex() int         { return s.slotVertex(len(s.nodes), 0) }

// augment fills empty places along the cheapest paths, and reports whether it found any path. If zeroCost is set, the
// paths must cost nothing.
func (s *search) augment(zeroCost bool) bool {
	s.zeroCostOnly = zeroCost
	for v := range s.cost {
		s.cost[v], s.prev[v] = unreachable, -1
	}
	for z := range s.zoneMaxCost {
		s.zoneMaxCost[z] = unreachable
	}
	s.maxCost = unreachable
	for i, list := range s.nodes {
		if len(list) < s.places {
			s.relax(i, -1, 0)
		}
	}
	for len(s.queue) > 0 {
		v := s.queue[0]
		s.queue = s.queue[1:]
		s.queued[v] = false
		s.relaxEdges(v)
	}
	best := unreachable
	for n := range s.partitions {
		if s.canEndAt(n) {
			best = min(best, s.cost[s.nodeVertex(n)])
		}
	}
	if best == unreachable {
		return false
	}
	clear(s.taken)
	for n := range s.partitions {
		if s.canEndAt(n) && s.cost[s.nodeVertex(n)] == best && s.claimIfDisjoint(s.nodeVertex(n)) {
			s.apply(s.nodeVertex(n))
		}
	}
	return true
}

// canEndAt reports whether a path may end at node n: the node holds fewer than share.low partitions, or its share may
// be rounded up.
func (s *search) canEndAt(n int) bool {
	held := len(s.partitions[n])
	return held < s.share[n].low || held == s.share[n].low && s.share[n].fraction > 0 && s.numRoundedUp < s.maxRoundedUp
}

// claimIfDisjoint reports whether the path to v is disjoint from all applied paths. If so, it marks the path's vertices
// in s.taken.
func (s *search) claimIfDisjoint(v int) bool {
	for u := v; u >= 0; u = s.prev[u] {
		if s.taken[s.ownerVertex(u)] {
			return false
		}
	}
	for u := v; u >= 0; u = s.prev[u] {
		s.taken[s.ownerVertex(u)] = true
	}
	return true
}

// ownerVertex maps a slot to the vertex of its partition. It returns other vertices unchanged.
func (s *search) ownerVertex(v int) int {
	if firstSlot := s.slotVertex(0, 0); firstSlot <= v && v < s.poolVertex() {
		return (v - firstSlot) / s.places
	}
	return v
}

func (s *search) relax(v, from, cost int) {
	if cost >= s.cost[v] {
		return
	}
	s.cost[v], s.prev[v] = cost, from
	if !s.queued[v] {
		s.queued[v] = true
		s.queue = append(s.queue, v)
	}
}

// relaxEdges relaxes every edge that leaves v.
func (s *search) relaxEdges(v int) {
	firstNode, firstSlot, pool := s.nodeVertex(0), s.slotVertex(0, 0), s.poolVertex()
	if v < firstNode {
		s.relaxPartitionEdges(v)
		return
	}
	if v < firstSlot {
		s.relaxNodeEdges(v, v-firstNode)
		return
	}
	if v < pool {
		s.relaxSlotEdges(v, (v-firstSlot)/s.places, (v-firstSlot)%s.places)
		return
	}
	for n := range s.partitions {
		if len(s.partitions[n]) > s.share[n].low {
			s.relax(s.nodeVertex(n), v, s.cost[v])
		}
	}
}

func (s *search) relaxPartitionEdges(i int) {
	for _, n := range s.old[i] {
		if s.countInZone(i, s.zone[n]) < s.maxPerZone && !slices.Contains(s.nodes[i], n) {
			s.relax(s.nodeVertex(n), i, s.cost[i])
		}
	}
	if s.zeroCostOnly || s.maxCost <= s.cost[i]+1 {
		return
	}
	if s.allowed != nil {
		for _, n := range s.allowed[i] {
			s.relaxZoneEdges(i, i, s.zone[n])
		}
		return
	}
	s.maxCost = 0
	for z := range s.zoneNodes {
		if s.countInZone(i, z) < s.maxPerZone {
			s.relaxZoneEdges(i, i, z)
		}
		s.maxCost = max(s.maxCost, s.zoneMaxCost[z])
	}
}

func (s *search) relaxNodeEdges(v, n int) {
	if len(s.partitions[n]) < s.share[n].low {
		return // a path may end here; going on cannot make it cheaper
	}
	if len(s.partitions[n]) == s.share[n].low && s.share[n].fraction > 0 {
		s.relax(s.poolVertex(), v, s.cost[v])
	}
	for _, i := range s.partitions[n] {
		s.relax(s.slotVertex(i, slices.Index(s.nodes[i], n)), v, s.cost[v]-s.unitCost(i, n))
	}
}

func (s *search) relaxSlotEdges(v, i, k int) {
	s.relax(i, v, s.cost[v])
	zone := s.zone[s.nodes[i][k]]
	for _, n := range s.old[i] {
		if s.zone[n] == zone && !slices.Contains(s.nodes[i], n) {
			s.relax(s.nodeVertex(n), v, s.cost[v])
		}
	}
	if !s.zeroCostOnly {
		s.relaxZoneEdges(v, i, zone)
	}
}

// relaxZoneEdges relaxes the edges from v to each node of the zone that may take partition i. Each edge costs 1. If all
// nodes of the zone can already be reached for s.cost[v]+1 or less, relaxZoneEdges returns early. Most calls return
// early, so the search time grows with the number of slots, not with partitions times nodes.
func (s *search) relaxZoneEdges(v, i, zone int) {
	cost := s.cost[v] + 1
	if s.zoneMaxCost[zone] <= cost {
		return
	}
	s.zoneMaxCost[zone] = 0
	for _, n := range s.zoneNodes[zone] {
		if s.allows(i, n) {
			s.relax(s.nodeVertex(n), v, cost)
		}
		s.zoneMaxCost[zone] = max(s.zoneMaxCost[zone], s.cost[s.nodeVertex(n)])
	}
}

func (s *search) unitCost(i, n int) int {
	if slices.Contains(s.old[i], n) {
		return 0
	}
	return 1
}

// apply follows the path back from its end and carries out its steps. It collects all steps before it changes anything,
// because a slot is an index into a partition's node list, and removing a node shifts the indexes.
func (s *search) apply(end int) {
	type place struct{ partition, node int }
	var added, removed []place
	firstNode, firstSlot, pool := s.nodeVertex(0), s.slotVertex(0, 0), s.poolVertex()
	isNode := func(v int) bool { return firstNode <= v && v < firstSlot }
	isSlot := func(v int) bool { return firstSlot <= v && v < pool }
	for v := end; s.prev[v] >= 0; v = s.prev[v] {
		from := s.prev[v]
		if isNode(v) && from < firstNode {
			added = append(added, place{from, v - firstNode})
		}
		if isNode(v) && isSlot(from) {
			added = append(added, place{(from - firstSlot) / s.places, v - firstNode})
		}
		if isSlot(v) {
			removed = append(removed, place{(v - firstSlot) / s.places, from - firstNode})
		}
	}
	for _, p := range removed {
		s.remove(p.partition, p.node)
	}
	for _, p := range added {
		s.add(p.partition, p.node)
	}
}
