package ring

// A share is how many replicas a node should hold: a whole number (share.low) plus a fraction. A share with a fraction
// may be rounded either way.
type share struct {
	low      int
	fraction uint64 // in units of 2^-20, rounded up
}

func newShare(n, d uint64) share {
	return share{low: int(n / d), fraction: (n%d<<20 + d - 1) / d}
}

// ExpectedShares returns each member's ideal number of partitions, without the rounding that Plan applies. Members that
// get nothing have no entry. If Plan would reject the member list, the result is nil.
func ExpectedShares(members []Member, replicas, partitions int) map[NodeID]float64 {
	active, err := eligibleMembers(members)
	if err != nil {
		return nil
	}
	p := newPlanner(&Table{}, active, min(replicas, len(active)))
	_, shares := idealShares(p.members, p.zone, p.replicas, partitions)
	expected := make(map[NodeID]float64, len(active))
	for n, s := range shares {
		expected[active[n].ID] = float64(s.low) + float64(s.fraction)/(1<<20)
	}
	return expected
}

// idealShares divides all replicas of all partitions among the nodes by weight, within the limits per node and per zone
// (rule 1 of Plan). A zone is a group of nodes that may fail together. perZone is the number of replicas of one
// partition that a zone may hold.
//
// The method is max-min fairness (Bertsekas and Gallager, 'Data Networks', 1992, section 6.5.2). Think of water being
// poured into connected vessels. A node is a vessel as wide as its weight, and the water level is the number of
// replicas per unit of weight. A node is full once it holds every partition, and a zone is full at its limit of
// replicas. Water that does not fit into full vessels raises the level in the others.
//
// All numbers are exact fractions, because every machine must compute the same shares.
func idealShares(members []Member, zone []int, replicas, partitions int) (perZone int, shares []share) {
	zones := make([][]uint64, len(members)) // weights by zone; there are at most as many zones as nodes
	for n, m := range members {
		zones[zone[n]] = append(zones[zone[n]], uint64(m.Weight))
	}
	limits := capacityLimits{node: uint64(partitions), zone: uint64(partitions)}
	for perZone = 1; capacity(zones, perZone) < replicas; perZone++ {
		limits.zone += uint64(partitions)
	}
	common := limits.level(zones, uint64(replicas*partitions))
	levels := make([]level, len(zones))
	for z, weights := range zones {
		levels[z] = common
		if limits.zoneFull(weights, common) {
			withinZone := capacityLimits{node: limits.node, zone: limits.zone + 1} // + 1, so the zone never fills
			levels[z] = withinZone.level([][]uint64{weights}, limits.zone)
		}
	}
	for n, m := range members {
		l := levels[zone[n]]
		held := min(l.replicas*uint64(m.Weight), limits.node*l.weight)
		shares = append(shares, newShare(held, l.weight))
	}
	return perZone, shares
}

// capacity returns how many replicas of one partition fit into the zones, with at most perZone in each.
func capacity(zones [][]uint64, perZone int) int {
	sum := 0
	for _, weights := range zones {
		sum += min(perZone, len(weights))
	}
	return sum
}

// capacityLimits holds the vessel sizes for idealShares: the most replicas that one node and one zone can hold.
type capacityLimits struct {
	node, zone uint64
}

// A level is the number of replicas per unit of weight, as the fraction replicas/weight.
type level struct {
	replicas, weight uint64 // at most 2^19 and 2^32, so their products fit in a uint64
}

// level returns the water level after the given total has been poured in. Each pass sets the full vessels aside, and
// computes a new level for the others. A full vessel stays full at every higher level. The level never falls, so the
// set of full vessels can only grow from pass to pass. The loop ends once that set stops growing.
func (limits capacityLimits) level(zones [][]uint64, total uint64) level {
	l := level{0, 1}
	for {
		next := level{total, 0}
		for _, weights := range zones {
			if limits.zoneFull(weights, l) {
				next.replicas -= limits.zone
				continue
			}
			for _, weight := range weights {
				if l.replicas*weight >= limits.node*l.weight {
					next.replicas -= limits.node
					continue
				}
				next.weight += weight
			}
		}
		if next.weight == 0 || next.replicas*l.weight == l.replicas*next.weight { // all vessels are full, or l is final
			return l
		}
		l = next
	}
}

// zoneFull reports whether a zone can take no more at level l.
func (limits capacityLimits) zoneFull(weights []uint64, l level) bool {
	sum := uint64(0)
	for _, weight := range weights {
		sum += min(l.replicas*weight, limits.node*l.weight)
	}
	return sum >= limits.zone*l.weight
}

// evenShares helps planner.order decide which holder of each partition is asked first, which second, and so on. The
// planner fills one position in all partitions before it goes on to the next. Here, a node's share is the number of
// partitions in which it should get the position being filled. unranked[i] lists the holders of partition i that have
// no position yet. places is the number of unfilled positions per partition. For example, if a node is unranked in 90
// partitions and places is 3, its share is 30.
func evenShares(unranked [][]int, nodes, places int) []share {
	held := make([]int, nodes)
	for _, list := range unranked {
		for _, n := range list {
			held[n]++
		}
	}
	shares := make([]share, nodes)
	for n := range shares {
		shares[n] = newShare(uint64(held[n]), uint64(places))
	}
	return shares
}
