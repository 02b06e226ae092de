package health

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// A Size is an amount of data.
type Size struct{ Keys, Bytes int64 }

// A Pace estimates how long one node takes to receive data, while it takes part in a number of moves.
type Pace func(incoming Size, moves int) (idle, busy time.Duration)

// Forecast describes the cost and the risk of moving to the target table. held has the sizes of the partitions that the
// asked node holds. The other partitions are taken to have their average.
func (c Cluster) Forecast(target *ring.Table, held map[int]Size, pace Pace) string {
	var average Size
	for _, size := range held {
		average = Size{average.Keys + size.Keys, average.Bytes + size.Bytes}
	}
	if n := int64(len(held)); n > 0 {
		average = Size{average.Keys / n, average.Bytes / n}
	}
	incoming, moves, conditions := map[ring.NodeID]Size{}, map[ring.NodeID]int{}, c.conditions()
	copies, bytes, minCopies := 0, int64(0), ring.ReplicasMax
	for part, s := range c.Table.Sets {
		next := target.Sets[part].Current
		minCopies = min(minCopies, c.Table.Redundancy(part, conditions, 0).Complete, len(next))
		if ring.SameNodes(next, s.Current) {
			continue
		}
		size, known := held[part]
		if !known {
			size = average
		}
		joiners := ring.Without(next, s.Current)
		for _, node := range joiners {
			incoming[node] = Size{incoming[node].Keys + size.Keys, incoming[node].Bytes + size.Bytes}
			copies, bytes = copies+1, bytes+size.Bytes
		}
		for _, node := range slices.Concat(s.Current, joiners) {
			moves[node]++
		}
	}
	if copies == 0 {
		return fmt.Sprintf("make no copies, and each key keeps %d or more reachable copies", minCopies)
	}
	var idle, busy time.Duration
	for node, count := range moves {
		quick, slow := pace(incoming[node], count)
		idle, busy = max(idle, quick), max(busy, slow)
	}
	size := fmt.Sprintf("about %d MB", (bytes+999_999)/1_000_000)
	if len(held) == 0 {
		size = "of unknown size"
	}
	return fmt.Sprintf("copy %d partitions, %s, to %s, in about %v when idle and up to %v under load; each key keeps %d or more reachable copies",
		copies, size, c.list(slices.Collect(maps.Keys(incoming))), idle.Round(time.Second), busy.Round(time.Second), minCopies)
}
