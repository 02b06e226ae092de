package node

import (
	"fmt"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/rebalance"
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
			From: joinNames(t.From), To: joinNames(t.To), Partitions: t.Partitions, Reason: t.Reason, WaitReason: t.WaitReason, InPlace: t.InPlace,
		})
		if t.InPlace {
			s.Moves = append(s.Moves, health.Join(fmt.Sprintf("%s is copying the missing keys of %d partitions", name(t.To), t.Partitions), t.WaitReason))
		}
	}
}

// movesOf returns what the outlook needs to know of the moves.
func movesOf(s rebalance.Status) health.Moves {
	m := health.Moves{
		ReplaceIn: s.ReplaceIn, TimeLeft: s.TimeLeft,
		Held: s.Misplaced > 0 && (s.Paused || s.Canceled), Blocked: s.WaitReason != "" && len(s.Moves) == 0,
	}
	for _, t := range s.Transfers {
		m.Sources = append(m.Sources, t.From)
	}
	return m
}
