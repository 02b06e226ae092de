package node

import (
	"context"
	"fmt"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/cluster/peer"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/replica"
)

// watchClocks compares this node's clock with those of its peers until ctx ends; see replica.Replica.CompareClocks.
func (n *Node) watchClocks(ctx context.Context) error {
	r := n.parts.Load().replica
	wasAhead, wasIgnoring := false, false
	for range sleep.Every(ctx, peer.HeartbeatInterval) {
		n.compareClocks(ctx)
		s := r.Status()
		if s.Lead > 0 && !wasAhead {
			n.logger.Error("this node's clock is too far ahead of the others, so it has left the rotation", "ahead", s.Lead.Round(time.Second).String(), "hint", health.ClockAdvice)
		}
		if s.IgnoredStep > 0 && !wasIgnoring {
			n.logger.Warn("the system clock has jumped ahead, and this node does not follow it", "step", s.IgnoredStep.Round(time.Second).String(), "hint", stepAdvice)
		}
		wasAhead, wasIgnoring = s.Lead > 0, s.IgnoredStep > 0
	}
	return nil
}

const stepAdvice = "correct the clock; if the new time is right, restart the node"

func (n *Node) compareClocks(ctx context.Context) {
	p, view := n.parts.Load(), n.view.Load()
	clocks := replica.PeerClocks{Reports: map[ring.NodeID]replica.ClockReport{}, Members: len(view.Members)}
	for _, s := range p.peers.Status() {
		if s.Up && s.Report.Clock != 0 && isMember(view, s.Node) {
			clocks.Reports[s.Node] = replica.ClockReport{Now: s.Report.Clock, Stored: s.Report.Stored, Bound: s.Report.Bound}
		}
	}
	moved, err := p.replica.CompareClocks(ctx, clocks)
	switch {
	case moved > 0:
		n.logger.Warn("a majority of nodes, or their stored writes, are far ahead of this node's clock, so its logical clock follows them", "by", moved.Round(time.Second).String())
	case moved < 0:
		n.logger.Warn("this node's logical clock was far ahead, and was set back", "by", (-moved).Round(time.Second).String())
	}
	if err != nil && ctx.Err() == nil {
		n.logger.Warn("the logical clock is not fully corrected yet", "error", err)
	}
}

// clockProblem describes a system clock that is far from the time by which this node works. It returns "" if there is
// no such problem.
func (n *Node) clockProblem() string {
	p := n.parts.Load()
	if p == nil {
		return ""
	}
	switch s := p.replica.Status(); {
	case s.IgnoredStep > 0:
		return fmt.Sprintf("the system clock has jumped %v ahead, and this node does not follow it: %s", s.IgnoredStep.Round(time.Minute), stepAdvice)
	case s.Ahead > register.MaxAhead && s.Lead == 0:
		return fmt.Sprintf("the system clock is %v behind the time that writes get: it is wrong, or the clocks were once ahead", s.Ahead.Round(time.Hour))
	}
	return ""
}
