package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// Moves holds the facts of rebalancing.
type Moves struct {
	ReplaceIn map[ring.NodeID]time.Duration // for nodes that are down: the time until others take over their copies
	Sources   []ring.NodeID                 // the nodes that have partitions to hand over
	Held      bool                          // partitions should move, but the operator has paused or canceled that
	Blocked   bool                          // no move runs, and none can begin
	TimeLeft  time.Duration                 // until all copies are made; 0 if unknown
}

// Outlook says when the missing copies will be back. It returns "" if none is missing.
func (v Verdict) Outlook(moves Moves) string {
	if v.Count[ring.Healthy] == len(v.Table.Sets) {
		return ""
	}
	var events []string
	for _, m := range v.Members {
		name, c, holds := v.Name(m.ID), v.conditions[m.ID], v.Table.HasNode(m.ID)
		replaceIn, replaced := moves.ReplaceIn[m.ID]
		leaves := slices.Contains(moves.Sources, m.ID)
		switch {
		case !holds || !c.Up && leaves && v.Served():
		case !c.Up && slices.ContainsFunc(v.Faults, func(f Fault) bool { return f.Cuts(name) }),
			(c.Incomplete != "" || c.Behind) && v.isBlamed(m.ID, Fault.isInLinks):
			if event := "the links work again"; !slices.Contains(events, event) {
				events = append(events, event)
			}
		case !c.Up && replaced && v.Served():
			events = append(events, fmt.Sprintf("%s is back (or else other nodes begin to take its place in %v)", name, replaceIn.Round(time.Second)))
		case !c.Up:
			events = append(events, name+" is back or replaced")
		case c.ReadOnly && !leaves:
			events = append(events, "the disk of "+name+" takes writes again")
		case c.StuckAt != 0:
			events = append(events, name+" can save the ring again")
		case v.isBlamed(m.ID, func(f Fault) bool { return f.Cause == RepairStalled }):
			events = append(events, "the repair of "+name+" goes on")
		case c.Damaged != "":
			events = append(events, "the damaged keys of "+name+" are repaired")
		}
	}
	if names := v.Awaited(); len(names) > 0 {
		events = append(events, fmt.Sprintf("another node joins (to go on with fewer copies instead: estorajed remove %s)", names[0]))
	}
	switch {
	case moves.Held:
		events = append(events, "moves go on after 'estorajed resume'")
	case len(events) > 0:
	case moves.Blocked:
		events = append(events, "moves can go on")
	case moves.TimeLeft > 0:
		return fmt.Sprintf("The copies will be back in about %v", moves.TimeLeft.Round(time.Second))
	default:
		return "The copies are being made; a forecast follows once the first partition is done"
	}
	return "The copies will be back once " + strings.Join(events, ", and ")
}

// ZoneRisk says which zones the keys cannot do without once all moves are done. plan is the table that the moves lead
// to, or nil. The result is "" if any one zone may fail, or if no zone is set.
func ZoneRisk(plan *ring.Table, members []ring.Member) string {
	if plan == nil {
		return ""
	}
	var zones, vital []string
	for _, m := range members {
		if m.Zone != "" && !slices.Contains(zones, m.Zone) {
			zones = append(zones, m.Zone)
		}
	}
	slices.Sort(zones)
	for _, zone := range zones {
		others := map[ring.NodeID]ring.Condition{}
		for _, m := range members {
			others[m.ID] = ring.Condition{Up: m.Zone != zone}
		}
		if !plan.Assess(others, 0).Served() {
			vital = append(vital, zone)
		}
	}
	if len(vital) == 0 {
		return ""
	}
	return fmt.Sprintf("keys cannot be served if zone %s fails, as too many of their copies are there; to survive the loss of a zone, keys need three copies or more, in three zones or more", strings.Join(vital, " or "))
}
