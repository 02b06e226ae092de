package ring_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strconv"
	"testing"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// A randomCluster holds randomly generated members and their current table.
type randomCluster struct {
	rng       *rand.Rand
	members   []ring.Member
	replicas  int // requested copies per partition; may exceed the number of members
	table     *ring.Table
	nextID    ring.NodeID
	zones     int // number of zones to choose from; 0 if zones are not used
	maxWeight uint32
}

// Each seed generates a random cluster that goes through several changes. To run a single seed: go test -run
// TestPlanInvariants/seed=17. To run any other seed, set SEED=4711 in the environment.
func TestPlanInvariants(t *testing.T) {
	seeds := []uint64{}
	for seed := range uint64(50) {
		seeds = append(seeds, seed)
	}
	if text, ok := os.LookupEnv("SEED"); ok {
		seed, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		seeds = []uint64{seed}
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			c := newRandomCluster(t, rand.New(rand.NewPCG(seed, 0)))
			for step := range 4 {
				desc := c.change(step)
				next, err := ring.Plan(c.table, c.members, c.replicas)
				if err != nil {
					t.Fatal(err)
				}
				if err := c.check(next); err != nil {
					t.Fatalf("step %d, %s: %d members, %d partitions, %d replicas: %v", step, desc, len(c.members), len(next.Sets), c.replicas, err)
				}
				c.table = c.partlyMoved(next)
			}
		})
	}
}

func newRandomCluster(t *testing.T, rng *rand.Rand) *randomCluster {
	c := &randomCluster{
		rng:       rng,
		replicas:  pick(rng, 1, 2, 3, 3, 3, 3, 5, 7),
		table:     emptyTable(t, pick(rng, 1, 16, 256, 1024, 1024)),
		zones:     pick(rng, 0, 0, 2, 3, 4, 10),
		maxWeight: pick[uint32](rng, 1, 3, 10, 1000, ring.WeightMax),
	}
	for range 1 + rng.IntN(pick(rng, 3, 10, 40, 200)) {
		c.join()
	}
	return c
}

func pick[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

func (c *randomCluster) join() {
	c.nextID += ring.NodeID(1 + c.rng.IntN(3))
	c.members = append(c.members, ring.Member{ID: c.nextID, Weight: 1 + c.rng.Uint32N(c.maxWeight), Zone: c.zone()})
}

// zone picks a zone, or sometimes none. Some zones get far fewer nodes than others.
func (c *randomCluster) zone() string {
	if c.zones == 0 || c.rng.IntN(10) == 0 {
		return ""
	}
	return fmt.Sprint("z", c.rng.IntN(1+c.rng.IntN(c.zones)))
}

// change makes a random change that an operator could make.
func (c *randomCluster) change(step int) string {
	m := &c.members[c.rng.IntN(len(c.members))]
	switch {
	case step == 0:
		return "first table"
	case c.rng.IntN(3) == 0:
		c.join()
		return "join"
	case c.rng.IntN(3) == 0:
		m.State = pick(c.rng, ring.Draining, ring.Removed)
		c.join()
		return fmt.Sprintf("%v leaves and another node joins", m.ID)
	case c.rng.IntN(3) == 0:
		m.Weight = 1 + c.rng.Uint32N(c.maxWeight)
		return fmt.Sprintf("%v gets a new weight", m.ID)
	case c.rng.IntN(3) == 0:
		c.replicas = pick(c.rng, 1, 2, 3, 4, 5)
		return "another number of replicas"
	}
	for i := range c.members {
		if c.rng.IntN(4) == 0 {
			c.members[i].Weight = 1 + c.rng.Uint32N(c.maxWeight)
			c.members[i].Zone = c.zone()
		}
	}
	return "new weights and zones"
}

// partlyMoved returns a table on the way to target: some partitions have moved, some are moving, and the others still
// have to move.
func (c *randomCluster) partlyMoved(target *ring.Table) *ring.Table {
	table := &ring.Table{Epoch: target.Epoch + 1, Sets: slices.Clone(target.Sets)}
	for p, old := range c.table.Sets {
		if len(old.Current) == 0 {
			continue
		}
		switch c.rng.IntN(4) {
		case 0:
			table.Sets[p] = old
		case 1:
			table.Sets[p] = ring.Set{Epoch: table.Epoch, Current: old.Current, Next: target.Sets[p].Current}
		}
	}
	return table
}

func (c *randomCluster) check(next *ring.Table) error {
	ideal := newOracle(c.members, c.replicas, len(next.Sets))
	for _, check := range []func(*ring.Table, *oracle) error{c.checkExpectedShares, c.checkZones, c.checkBalance, c.checkOrder, c.checkMinimalMoves, c.checkDeterministic} {
		if err := check(next, ideal); err != nil {
			return err
		}
	}
	return nil
}

// checkExpectedShares checks that ExpectedShares returns the shares that the plan must follow.
func (c *randomCluster) checkExpectedShares(next *ring.Table, ideal *oracle) error {
	expected := ring.ExpectedShares(c.members, c.replicas, len(next.Sets))
	if len(expected) != len(ideal.share) {
		return fmt.Errorf("ExpectedShares returned shares for %d nodes, want %d", len(expected), len(ideal.share))
	}
	for n, share := range ideal.share {
		if math.Abs(expected[n]-share) > 1e-5 {
			return fmt.Errorf("%v is expected to hold %v, want %v", n, expected[n], share)
		}
	}
	return nil
}

// checkZones checks rule 1 of Plan: a partition's replicas are on different active nodes, in as many zones as possible.
func (c *randomCluster) checkZones(next *ring.Table, ideal *oracle) error {
	for p, s := range next.Sets {
		zones, seen := map[string]int{}, map[ring.NodeID]bool{}
		for _, n := range s.Current {
			zone, active := ideal.zone[n]
			zones[zone]++
			if !active || seen[n] || zones[zone] > ideal.maxPerZone {
				return fmt.Errorf("partition %d: %v has %v, which is inactive, listed twice, or over the limit of %d per zone", p, s.Current, n, ideal.maxPerZone)
			}
			seen[n] = true
		}
		if len(s.Current) != ideal.replicas || len(s.Next) != 0 {
			return fmt.Errorf("partition %d: %v | %v, want %d holders", p, s.Current, s.Next, ideal.replicas)
		}
		if len(ideal.zones) >= ideal.replicas && len(zones) != ideal.replicas {
			return fmt.Errorf("partition %d: %v is in %d zones of %d; want a separate zone for each replica", p, s.Current, len(zones), len(ideal.zones))
		}
	}
	return nil
}

// checkBalance checks rule 2 of Plan: each node's number of replicas is its ideal share, rounded down or up.
func (c *randomCluster) checkBalance(next *ring.Table, ideal *oracle) error {
	all, _ := countReplicas(next)
	for n, share := range ideal.share {
		if low, mayRoundUp := ideal.rounded(n); all[n] != low && (all[n] != low+1 || !mayRoundUp) {
			return fmt.Errorf("%v holds %d replicas, want %.3f", n, all[n], share)
		}
	}
	return nil
}

// checkOrder checks rule 4 of Plan: each node is the first replica in the same fraction of the partitions that it
// holds.
func (c *randomCluster) checkOrder(next *ring.Table, ideal *oracle) error {
	all, first := countReplicas(next)
	for n := range all {
		if low := all[n] / ideal.replicas; first[n] != low && (first[n] != low+1 || all[n]%ideal.replicas == 0) {
			return fmt.Errorf("%v comes first in %d partitions of %d, with %d replicas", n, first[n], all[n], ideal.replicas)
		}
	}
	return nil
}

// checkMinimalMoves checks that the plan moves as few replicas as possible.
func (c *randomCluster) checkMinimalMoves(next *ring.Table, ideal *oracle) error {
	if got, bound := countMoves(c.table, next), ideal.minMoves(c.table); got < bound {
		return fmt.Errorf("%d replicas are moved, fewer than the lower bound of %d, so the bound is wrong", got, bound)
	}
	if ideal.isWasteful(c.table, next) {
		return fmt.Errorf("%d replicas are moved, but fewer moves would be enough", countMoves(c.table, next))
	}
	return nil
}

// checkDeterministic checks three things. The order of members does not matter. A second plan changes nothing. The
// table can be encoded.
func (c *randomCluster) checkDeterministic(next *ring.Table, _ *oracle) error {
	members := slices.Clone(c.members)
	c.rng.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
	if shuffled, err := ring.Plan(c.table, members, c.replicas); err != nil || !reflect.DeepEqual(shuffled, next) {
		return fmt.Errorf("shuffling the members changed the table (error: %v)", err)
	}
	if again, err := ring.Plan(next, members, c.replicas); err != nil || again != next {
		return fmt.Errorf("a second plan moved %d replicas (error: %v); want no change", countMoves(next, again), err)
	}
	b, err := next.Encode()
	if err != nil {
		return err
	}
	if decoded, err := ring.Decode(b); err != nil || !reflect.DeepEqual(decoded, next) {
		return fmt.Errorf("encoding and decoding changed the table (error: %v)", err)
	}
	return nil
}
