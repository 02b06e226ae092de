package node

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/api/apitypes"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/rebalance"
	"github.com/estorajed/estorajed/internal/ring"
)

func describeMoves(s *apitypes.Status, status rebalance.Status, name func(ring.NodeID) string) {
	joinNames := func(nodes ...ring.NodeID) string {
		var names []string
		for _, n := range nodes {
			if n != 0 {
				names = append(names, name(n))
			}
		}
		return strings.Join(names, ", ")
	}
	s.Rebalance = &apitypes.Rebalance{
		Decider: joinNames(status.Decider), Left: status.Left, Done: status.Done,
		ExpectedSeconds: status.TimeLeft.Round(time.Second).Seconds(), WaitReason: status.WaitReason,
	}
	switch {
	case status.Paused:
		s.Rebalance.Hold = string(cluster.Paused)
	case status.Canceled:
		s.Rebalance.Hold = string(cluster.Canceled)
	}
	for _, m := range status.Moves {
		s.Moves = append(s.Moves, fmt.Sprintf("partition %d moves from %s to %s, because %s; for %v; %s",
			m.Partition, joinNames(m.Set.Current...), joinNames(m.Set.Next...), m.Reason, m.Age.Round(time.Second), m.WaitReason))
	}
	for _, t := range status.Transfers {
		s.Rebalance.Transfers = append(s.Rebalance.Transfers, apitypes.Transfer{
			From: joinNames(t.From), To: joinNames(t.To), Partitions: t.Partitions, Reason: t.Reason, WaitReason: t.WaitReason,
		})
		if t.InPlace {
			s.Moves = append(s.Moves, joinNonEmpty(fmt.Sprintf("%s is copying the missing keys of %d partitions", name(t.To), t.Partitions), t.WaitReason))
		}
	}
}

// outlook says when the missing copies will be back. It returns "" if none is missing.
func outlook(v verdict, status rebalance.Status) string {
	if v.Count[ring.Healthy] == len(v.view.Table.Sets) {
		return ""
	}
	var events []string
	for _, m := range v.view.Members {
		c, holds := v.conditions[m.Node], v.view.Table.HasNode(m.Node)
		replaceIn, replaced := status.ReplaceIn[m.Node]
		leaves := slices.ContainsFunc(status.Transfers, func(t rebalance.Transfer) bool { return t.From == m.Node })
		switch {
		case !holds || !c.Up && leaves && v.Served():
		case !c.Up && replaced && v.Served():
			events = append(events, fmt.Sprintf("%s is back (or else other nodes begin to take its place in %v)", m.Name, replaceIn.Round(time.Second)))
		case !c.Up:
			events = append(events, m.Name+" is back or replaced")
		case c.ReadOnly && !leaves:
			events = append(events, "the disk of "+m.Name+" takes writes again")
		case c.StuckAt != 0:
			events = append(events, m.Name+" can save the ring again")
		case c.Damaged != "":
			events = append(events, "the damaged keys of "+m.Name+" are repaired")
		}
	}
	if names := v.awaited(); len(names) > 0 {
		events = append(events, fmt.Sprintf("a node joins with -add (to go on with fewer copies instead: estorajed remove %s)", names[0]))
	}
	switch {
	case status.Misplaced > 0 && (status.Paused || status.Canceled):
		events = append(events, "moves go on after 'estorajed resume'")
	case len(events) > 0:
	case status.WaitReason != "" && len(status.Moves) == 0:
		events = append(events, "moves can go on")
	case status.TimeLeft > 0:
		return fmt.Sprintf("The copies will be back in about %v", status.TimeLeft.Round(time.Second))
	default:
		return "The copies are being made; a forecast follows once the first partition is done"
	}
	return "The copies will be back once " + strings.Join(events, ", and ")
}

// zoneRisk says which zones the keys cannot do without once all moves are done. plan is the table that the moves lead
// to, or nil. The result is "" if any one zone may fail, or if no zone is set.
func zoneRisk(plan *ring.Table, members []cluster.Member) string {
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
			others[m.Node] = ring.Condition{Up: m.Zone != zone}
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
