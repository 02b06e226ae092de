package main

import (
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

// A drillKind is a type of drill, by the name that -kinds takes.
type drillKind string

const (
	crashDrill drillKind = "crash"
	cutDrill   drillKind = "cut"
	lossDrill  drillKind = "loss"
	cpuDrill   drillKind = "cpu"
	pauseDrill drillKind = "pause"
	diskDrill  drillKind = "disk"
	mtuDrill   drillKind = "mtu"

	restartDrill drillKind = "restart"
	importDrill  drillKind = "import"
	joinDrill    drillKind = "join"
)

func drillKinds() []drillKind {
	return []drillKind{crashDrill, cutDrill, lossDrill, cpuDrill, pauseDrill, diskDrill, mtuDrill, restartDrill, importDrill, joinDrill}
}

// The bounds of the period of a fault that comes and goes.
const minPeriod, maxPeriod = 4 * time.Second, 15 * time.Second

// A drill is one fault, or one harmless operation, on a fresh cluster.
type drill struct {
	kind       drillKind
	nodes      []int         // the node, or both ends of a single link
	fault      faultKind     // set if a fault of the campaign does the work
	strength   int           // in the unit that String shows
	period, on time.Duration // the fault is on at the start of each period; zero for a steady fault
}

// drawDrills returns an endless series of drills. Each round has every kind once. Drills of kinds that are not wanted
// are drawn too, so that the wanted ones do not depend on the selection.
func drawDrills(seed uint64, nodes int, wanted []drillKind) iter.Seq[drill] {
	return func(yield func(drill) bool) {
		rng, kinds := rand.New(rand.NewPCG(seed, 0)), drillKinds()
		for {
			for _, i := range rng.Perm(len(kinds)) {
				if d := drawDrill(rng, kinds[i], nodes); slices.Contains(wanted, d.kind) && !yield(d) {
					return
				}
			}
		}
	}
}

func drawDrill(rng *rand.Rand, kind drillKind, nodes int) drill {
	// The scale is logarithmic, because 2 % and 4 % differ as much as 15 % and 30 %.
	between := func(low, high float64) int { return int(math.Round(low * math.Pow(high/low, rng.Float64()))) }
	order := rng.Perm(nodes)
	d := drill{kind: kind, nodes: order[:1]}
	switch kind {
	case crashDrill:
		d.fault = killed
	case pauseDrill:
		d.fault = paused
	case mtuDrill:
		d.fault = largePacketsLost
	case cutDrill:
		d.fault = []faultKind{isolated, inboundCut, outboundCut, linkCut, oneWayCut}[rng.IntN(5)]
		if d.fault == linkCut || d.fault == oneWayCut {
			d.nodes = order[:2]
		}
	case lossDrill, cpuDrill:
		d.strength = between(2, 30)
	case diskDrill:
		d.strength = between(400, 2000)
	case importDrill:
		d.strength = between(2000, 5000)
	}
	if !d.isHarmless() && rng.IntN(2) == 0 {
		d.period = (minPeriod + harness.RandomDuration(rng, maxPeriod-minPeriod)).Round(time.Second)
		d.on = d.period * time.Duration(2+rng.IntN(6)) / 10
	}
	return d
}

func (d drill) isHarmless() bool {
	return d.kind == restartDrill || d.kind == importDrill || d.kind == joinDrill
}

// touches reports whether the drill acts on the named node.
func (d drill) touches(name string) bool {
	return slices.ContainsFunc(d.nodes, func(i int) bool { return harness.NodeName(i) == name })
}

func (d drill) String() string {
	name := d.kind
	if d.kind == cutDrill {
		name = drillKind(d.fault)
	}
	text := fault{kind: faultKind(name), nodes: d.nodes}.String()
	if d.strength > 0 {
		units := map[drillKind]string{lossDrill: "% of packets", cpuDrill: "% of a core", diskDrill: "ms a sync", importDrill: "keys"}
		text += fmt.Sprintf(", %d %s", d.strength, units[d.kind])
	}
	if d.period > 0 {
		text += fmt.Sprintf(", for %v in every %v", d.on, d.period)
	}
	return text
}
