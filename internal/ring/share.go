package ring

// A share is how many replicas a node should hold: a whole number (the field low) plus a fraction. A share with a
// fraction may be rounded either way.
type share struct {
	low      int
	fraction uint64 // in units of 2^-20, rounded up
}

func newShare(n, d uint64) share {
	return share{low: int(n / d), fraction: (n%d<<20 + d - 1) / d}
}

// Expected returns how many partitions Plan gives each member: the member's ideal share, fractions included. Members
// that get nothing have no entry. If Plan refuses the members, the result is nil.
func Expected(members []Member, replicas, partitions int) map[NodeID]float64 {
	active, err := holders(members)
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

// idealShares divides replicas times partitions among the nodes by weight, as far as rule 1 of Plan allows. The result
// apart is the number of replicas of one partition that a zone may hold.
//
// The method is max-min fairness (Bertsekas and Gallager, 'Data Networks', 1992, section 6.5.2). Think of connected
// vessels that are filled with water. A node is a vessel as wide as its weight, and the water level is what a unit of
// weight gets. A node is full once it holds every partition, and a zone is full at its limit of replicas. The water
// that they do not take raises the level for the others.
//
// All numbers are exact fractions, because every machine must compute the same shares.
func idealShares(members []Member, zone []int, replicas, partitions int) (apart int, shares []share) {
	zones := make([][]uint64, len(members)) // weights by zone; there are at most as many zones as nodes
	for n, m := range members {
		zones[zone[n]] = append(zones[zone[n]], uint64(m.Weight))
	}
	w := water{node: uint64(partitions), zone: uint64(partitions)}
	for apart = 1; capacity(zones, apart) < replicas; apart++ {
		w.zone += uint64(partitions)
	}
	common := w.level(zones, uint64(replicas*partitions))
	levels := make([]level, len(zones))
	for z, weights := range zones {
		levels[z] = common
		if w.full(weights, common) {
			inside := water{node: w.node, zone: w.zone + 1} // + 1: inside the zone, only the nodes' limits count
			levels[z] = inside.level([][]uint64{weights}, w.zone)
		}
	}
	for n, m := range members {
		l := levels[zone[n]]
		held := min(l.water*uint64(m.Weight), w.node*l.width)
		shares = append(shares, newShare(held, l.width))
	}
	return apart, shares
}

// capacity returns how many replicas of one partition fit into the zones. The parameter apart is the limit per zone.
func capacity(zones [][]uint64, apart int) int {
	sum := 0
	for _, weights := range zones {
		sum += min(apart, len(weights))
	}
	return sum
}

// water is the capacity of a node and of a zone.
type water struct {
	node, zone uint64
}

// A level is how much a unit of weight gets, as the fraction water/width.
type level struct {
	water, width uint64 // at most 2^19 and 2^32
}

// level returns the water level after the given total has been poured in. A vessel that is full at one level is full at
// every higher level. So each pass can only find more full vessels, and the loop ends.
func (w water) level(zones [][]uint64, total uint64) level {
	l := level{0, 1}
	for {
		next := level{total, 0}
		for _, weights := range zones {
			if w.full(weights, l) {
				next.water -= w.zone
				continue
			}
			for _, weight := range weights {
				if l.water*weight >= w.node*l.width {
					next.water -= w.node
					continue
				}
				next.width += weight
			}
		}
		if next.width == 0 || next.water*l.width == l.water*next.width { // all are exactly full, or the level is final
			return l
		}
		l = next
	}
}

// full tells whether a zone can take no more at level l.
func (w water) full(weights []uint64, l level) bool {
	sum := uint64(0)
	for _, weight := range weights {
		sum += min(l.water*weight, w.node*l.width)
	}
	return sum >= w.zone*l.width
}

// evenShares returns each node's share of the next place in the preference order. It counts the partitions that have
// not ranked the node yet, and divides by the places left.
func evenShares(left [][]int, nodes, places int) []share {
	held := make([]int, nodes)
	for _, list := range left {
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
