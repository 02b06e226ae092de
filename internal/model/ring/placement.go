package ring

import (
	"cmp"
	"slices"
)

// A placement chooses the nodes of every partition, and keeps as many existing replicas as possible. A node's share
// is its ideal number of partitions, such as 76.8. Each node receives its share, rounded up or down.
//
// This is a minimum-cost flow problem (Ford and Fulkerson; successive shortest paths: Ahuja, Magnanti and Orlin,
// 'Network Flows', 1993, section 9.7). With three replicas, a partition has three places, each of which needs a node. A
// unit of flow from a partition to a node gives one place to that node. On its way, the unit passes through the node's
// zone. The field placement.maxPerZone limits how many units of one partition may pass through the same zone. Each
// node receives the integer part of its share (share.low), plus one unit if the share is rounded up. The field
// placement.maxRoundedUp limits how many shares are rounded up. A unit costs 0 if the node held the partition before,
// else 1.
//
// A flow that fills every place always exists. If units could be split, giving each node its exact share would fill
// every place. All capacities are whole numbers, so by the integral flow theorem a flow of whole units exists too. Two
// greedy passes, the methods keepExisting and fill, find most of the flow. A shortest-path search (search.go) finds the
// rest, and makes the result optimal.
type placement struct {
	places     int     // number of nodes per partition
	maxPerZone int     // maximum replicas of one partition in one zone
	old        [][]int // by partition: its previous holders; keeping one costs 0
	allowed    [][]int // by partition: its candidate nodes, including the previous ones; nil allows every node
	// id maps a node's index, which the other fields use, to its ID. Ties between nodes are broken by a hash of the ID.
	// Unlike the index, the ID stays the same as members come and go, so the next plan breaks ties in the same way.
	id           []NodeID
	zone         []int   // by node
	zoneNodes    [][]int // by zone: its nodes
	share        []share // by node
	maxRoundedUp int     // how many shares are to be rounded up

	nodes        [][]int // by partition: its nodes
	partitions   [][]int // by node: its partitions; the inverse of placement.nodes
	numRoundedUp int     // how many nodes hold more than share.low
}

func newPlacement(members []Member, zone []int, shares []share) *placement {
	pl := &placement{zone: zone, share: shares, zoneNodes: make([][]int, 1+slices.Max(zone)), partitions: make([][]int, len(members))}
	for n, m := range members {
		pl.id = append(pl.id, m.ID)
		pl.zoneNodes[zone[n]] = append(pl.zoneNodes[zone[n]], n)
	}
	return pl
}

// solve fills every place. It starts from the replicas that keepExisting retains. The search (search.go) then fills all
// places that it can fill at no cost, along augmenting paths of cost 0. Next, the method fill assigns places greedily.
// Each of its choices costs 1, which is optimal because no path of cost 0 is left. Finally, the search fills the
// remaining places.
func (pl *placement) solve() [][]int {
	pl.nodes = make([][]int, len(pl.old))
	pl.maxRoundedUp = pl.places * len(pl.old)
	for _, s := range pl.share {
		pl.maxRoundedUp -= s.low
	}
	pl.keepExisting()
	s := newSearch(pl)
	for s.augment(true) {
	}
	pl.fill()
	for s.augment(false) {
	}
	for _, list := range pl.nodes {
		if len(list) != pl.places {
			panic("ring: the nodes' shares cannot be assigned to the partitions")
		}
	}
	return pl.nodes
}

// keepExisting retains as many old replicas as the limits allow. First, each partition drops nodes until it is within
// its replica count and the limit per zone. Then each node gives up the partitions beyond its share, leaving an empty
// place in each of them. The node first gives up the partitions with the fewest empty places. This spreads the empty
// places over many partitions. Two empty places in one partition would need two different nodes, but perhaps only one
// node has room.
func (pl *placement) keepExisting() {
	for i, list := range pl.old {
		for _, n := range list {
			pl.add(i, n)
		}
	}
	target := pl.targets()
	for i := range pl.nodes {
		for n := pl.surplusNode(i, target); n >= 0; n = pl.surplusNode(i, target) {
			pl.remove(i, n)
		}
	}
	target = pl.targets()
	for n := range target {
		excess := len(pl.partitions[n]) - target[n]
		if excess <= 0 {
			continue
		}
		list := slices.SortedFunc(slices.Values(pl.partitions[n]), func(i, j int) int {
			return cmp.Or(len(pl.nodes[j])-len(pl.nodes[i]), cmp.Compare(pl.hash(i, n), pl.hash(j, n)))
		})
		for _, i := range list[:excess] {
			pl.remove(i, n)
		}
	}
}

// surplusNode returns the node that partition i must give up, or -1 if none. It picks the node that is furthest above
// its target (its rounded share).
func (pl *placement) surplusNode(i int, target []int) int {
	overZoneLimit := slices.ContainsFunc(pl.nodes[i], func(n int) bool { return pl.countInZone(i, pl.zone[n]) > pl.maxPerZone })
	if !overZoneLimit && len(pl.nodes[i]) <= pl.places {
		return -1
	}
	worst := -1
	for _, n := range pl.nodes[i] {
		if overZoneLimit && pl.countInZone(i, pl.zone[n]) <= pl.maxPerZone {
			continue
		}
		if worst < 0 || len(pl.partitions[n])-target[n] > len(pl.partitions[worst])-target[worst] {
			worst = n
		}
	}
	return worst
}

// targets rounds the shares to whole numbers. Only a limited number of shares can be rounded up. Nodes that already
// hold more than share.low are rounded up first, then the nodes whose shares have the largest fractional parts.
func (pl *placement) targets() []int {
	target := make([]int, len(pl.share))
	var fractional []int
	for n, s := range pl.share {
		target[n] = s.low
		if s.fraction > 0 {
			fractional = append(fractional, n)
		}
	}
	slices.SortFunc(fractional, func(m, n int) int {
		return cmp.Or(pl.roundedUp(n)-pl.roundedUp(m), cmp.Compare(pl.share[n].fraction, pl.share[m].fraction), cmp.Compare(m, n))
	})
	for _, n := range fractional[:pl.maxRoundedUp] {
		target[n]++
	}
	return target
}

func (pl *placement) roundedUp(n int) int {
	if len(pl.partitions[n]) > pl.share[n].low {
		return 1
	}
	return 0
}

// fill gives each empty place to the neediest node. It picks the neediest zone (see compareNeed), and in that zone the
// node furthest below its target (its rounded share). A node that lacks ten replicas needs places in ten different
// partitions, since it can hold each only once. Zones are limited in a similar way. So the neediest must be served
// early, while enough partitions still have empty places (Gale and Ryser). A hash breaks ties, so that a node has
// partitions in common with many other nodes rather than always the same few. That way, if the node fails, many nodes
// take over its load and rebuild its replicas.
func (pl *placement) fill() {
	target := pl.targets()
	shortfall := make([]int, len(pl.zoneNodes)) // by zone: replicas still needed
	for n := range target {
		shortfall[pl.zone[n]] += target[n] - len(pl.partitions[n])
	}
	for i := range pl.nodes {
		for len(pl.nodes[i]) < pl.places {
			n := pl.neediest(i, target, shortfall)
			if n < 0 {
				break
			}
			pl.add(i, n)
			shortfall[pl.zone[n]]--
		}
	}
}

func (pl *placement) neediest(i int, target, shortfall []int) int {
	best := -1
	for n := range target {
		if len(pl.partitions[n]) >= target[n] || !pl.allows(i, n) || pl.countInZone(i, pl.zone[n]) >= pl.maxPerZone {
			continue
		}
		if best < 0 || pl.compareNeed(n, best, i, target, shortfall) > 0 {
			best = n
		}
	}
	return best
}

// compareNeed returns a positive number if node m needs a replica of partition i more than node n does. It compares
// the needs of their zones first, and then the nodes' own shortfalls. A zone's need is its shortfall, divided by the
// number of replicas that it can take from one partition. The code cross-multiplies to avoid that division.
func (pl *placement) compareNeed(m, n, i int, target, shortfall []int) int {
	zm, zn := pl.zone[m], pl.zone[n]
	return cmp.Or(
		shortfall[zm]*min(pl.maxPerZone, len(pl.zoneNodes[zn]))-shortfall[zn]*min(pl.maxPerZone, len(pl.zoneNodes[zm])),
		(target[m]-len(pl.partitions[m]))-(target[n]-len(pl.partitions[n])),
		cmp.Compare(pl.hash(i, m), pl.hash(i, n)),
	)
}

// allows reports whether partition i may add node n. It ignores whether the partition is full.
func (pl *placement) allows(i, n int) bool {
	return !slices.Contains(pl.nodes[i], n) && (pl.allowed == nil || slices.Contains(pl.allowed[i], n))
}

func (pl *placement) add(i, n int) {
	pl.nodes[i] = append(pl.nodes[i], n)
	pl.partitions[n] = append(pl.partitions[n], i)
	if len(pl.partitions[n]) == pl.share[n].low+1 {
		pl.numRoundedUp++
	}
}

func (pl *placement) remove(i, n int) {
	if len(pl.partitions[n]) == pl.share[n].low+1 {
		pl.numRoundedUp--
	}
	pl.nodes[i] = slices.DeleteFunc(pl.nodes[i], func(m int) bool { return m == n })
	pl.partitions[n] = slices.DeleteFunc(pl.partitions[n], func(j int) bool { return j == i })
}

// countInZone counts the nodes of partition i in a zone.
func (pl *placement) countInZone(i, zone int) int {
	count := 0
	for _, n := range pl.nodes[i] {
		if pl.zone[n] == zone {
			count++
		}
	}
	return count
}

// hash is a hash of partition and node (the finalizer of SplitMix64: Steele, Lea and Flood, 2014).
func (pl *placement) hash(i, n int) uint64 {
	x := uint64(i)<<32 | uint64(pl.id[n])
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
