package ring_test

import (
	"fmt"
	"math"
	"testing"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// An oracle is the reference that plans are checked against. It is computed from the rules in Plan's documentation,
// with different algorithms than the planner uses.
type oracle struct {
	replicas   int // number of replicas per partition
	maxPerZone int // maximum number of a partition's replicas in one zone
	zone       map[ring.NodeID]string
	zones      map[string][]ring.Member
	share      map[ring.NodeID]float64
}

func newOracle(members []ring.Member, replicas, partitions int) *oracle {
	o := &oracle{zone: map[ring.NodeID]string{}, zones: map[string][]ring.Member{}, share: map[ring.NodeID]float64{}}
	for _, m := range members {
		if m.State != ring.Active {
			continue
		}
		if m.Zone == "" {
			m.Zone = fmt.Sprint("alone ", m.ID)
		}
		o.zone[m.ID] = m.Zone
		o.zones[m.Zone] = append(o.zones[m.Zone], m)
	}
	o.replicas = min(replicas, len(o.zone))
	for capacity := 0; capacity < o.replicas; {
		o.maxPerZone++
		capacity = 0
		for _, zone := range o.zones {
			capacity += min(o.maxPerZone, len(zone))
		}
	}
	q := float64(partitions)
	level := bisect(q*float64(o.replicas), func(level float64) float64 {
		sum := 0.0
		for _, zone := range o.zones {
			sum += min(q*float64(o.maxPerZone), totalShare(zone, level, q))
		}
		return sum
	})
	for _, zone := range o.zones {
		zoneLevel := level
		if zoneLimit := q * float64(o.maxPerZone); totalShare(zone, level, q) > zoneLimit {
			zoneLevel = bisect(zoneLimit, func(level float64) float64 { return totalShare(zone, level, q) })
		}
		for _, m := range zone {
			o.share[m.ID] = min(q, zoneLevel*float64(m.Weight))
		}
	}
	return o
}

// totalShare returns the total share of the nodes, where each node's share is level*weight, capped at q.
func totalShare(nodes []ring.Member, level, q float64) float64 {
	sum := 0.0
	for _, m := range nodes {
		sum += min(q, level*float64(m.Weight))
	}
	return sum
}

// bisect returns the smallest x with f(x) >= want. The function f must be non-decreasing.
func bisect(want float64, f func(float64) float64) float64 {
	low, high := 0.0, want
	for range 200 {
		middle := (low + high) / 2
		if f(middle) < want {
			low = middle
			continue
		}
		high = middle
	}
	return high
}

// rounded returns a node's share rounded down, and whether the share may be rounded up instead.
func (o *oracle) rounded(n ring.NodeID) (low int, mayRoundUp bool) {
	share := o.share[n]
	if whole := math.Round(share); math.Abs(share-whole) < 1e-8 {
		return int(whole), false
	}
	return int(share), true
}

// minMoves returns a lower bound on the number of moves needed to reach any balanced table. A node can keep at most as
// many replicas as its share, rounded down, and one more if its share is rounded up. The rounded shares must add up to
// the total number of replicas, so only some are rounded up. All other replicas must move. Zones, and the rule that no
// node holds a partition twice, may force more moves.
func (o *oracle) minMoves(from *ring.Table) int {
	counts := map[ring.NodeID]int{}
	for _, s := range from.Sets {
		for _, n := range destination(s) {
			counts[n]++
		}
	}
	stay, gain, pool := 0, 0, o.replicas*len(from.Sets)
	for n := range o.share {
		low, mayRoundUp := o.rounded(n)
		pool -= low
		stay += min(counts[n], low)
		if mayRoundUp && counts[n] > low {
			gain++
		}
	}
	return o.replicas*len(from.Sets) - stay - min(gain, pool)
}

// An edge of the residual network is a possible change to the table, and the number of moves that it adds.
type edge struct{ from, to, cost int }

// isWasteful reports whether a plan moves too much: whether fewer moves could have produced an equally balanced table.
//
// A table is a flow: each replica is a unit that goes from its partition to a zone of that partition, to a node, and to
// the node's share. By a theorem of Klein (1967), a flow is the cheapest among flows of the same size if and only if
// its residual network has no cycle of negative cost. The Bellman-Ford algorithm converges if and only if there is no
// such cycle. So the check needs no second planner.
func (o *oracle) isWasteful(from, to *ring.Table) bool {
	edges, vertices := o.residual(from, to)
	cost := make([]int, vertices)
	for range vertices {
		converged := true
		for _, e := range edges {
			if cost[e.from]+e.cost < cost[e.to] {
				cost[e.to] = cost[e.from] + e.cost
				converged = false
			}
		}
		if converged {
			return false
		}
	}
	return true
}

func (o *oracle) residual(from, to *ring.Table) (edges []edge, vertices int) {
	const pool = 0 // the vertex for the shares that are rounded up
	vertices = 1
	node := map[ring.NodeID]int{}
	all, _ := countReplicas(to)
	for n := range o.share {
		node[n] = vertices
		low, mayRoundUp := o.rounded(n)
		if mayRoundUp && all[n] == low {
			edges = append(edges, edge{vertices, pool, 0})
		}
		if all[n] > low {
			edges = append(edges, edge{pool, vertices, 0})
		}
		vertices++
	}
	for p, s := range to.Sets {
		heldBefore := map[ring.NodeID]bool{}
		for _, n := range destination(from.Sets[p]) {
			heldBefore[n] = true
		}
		partition := vertices
		vertices++
		for _, members := range o.zones {
			zone, count := vertices, 0
			vertices++
			for _, m := range members {
				cost := 1
				if heldBefore[m.ID] {
					cost = 0
				}
				if s.Holds(m.ID) {
					count++
					edges = append(edges, edge{node[m.ID], zone, -cost})
					continue
				}
				edges = append(edges, edge{zone, node[m.ID], cost})
			}
			if count < o.maxPerZone {
				edges = append(edges, edge{partition, zone, 0})
			}
			if count > 0 {
				edges = append(edges, edge{zone, partition, 0})
			}
		}
	}
	return edges, vertices
}

// This tests the oracle itself. A plan that ignores the current table is balanced, but moves too much.
func TestOracleDetectsWastefulPlan(t *testing.T) {
	members := parseMembers(t, "a@x b@x c@y d@y e@z f@z")
	current := mustPlan(t, emptyTable(t, 64), members, 3)
	members = append(members, parseMembers(t, "g@z")...)
	ideal := newOracle(members, 3, 64)
	if ideal.isWasteful(current, mustPlan(t, current, members, 3)) {
		t.Error("a minimal plan was reported as wasteful")
	}
	fresh := mustPlan(t, emptyTable(t, 64), members, 3)
	if countMoves(current, fresh) <= ideal.minMoves(current) || !ideal.isWasteful(current, fresh) {
		t.Errorf("a plan with %d moves, where %d would do, was not reported as wasteful", countMoves(current, fresh), ideal.minMoves(current))
	}
}
