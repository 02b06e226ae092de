package node

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/cluster/peer"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// The gates type answers the questions on which scripts stop or replace a node.
type gates struct{ *Node }

const (
	planStopTimeout  = 2 * time.Second
	gatePollInterval = peer.HeartbeatInterval / 4
)

// facts returns the cluster once heartbeats have told where the writes from before this call are.
func (g gates) facts(ctx context.Context) (*cluster.View, health.Cluster) {
	ctx, cancel := context.WithTimeout(ctx, health.BriefLag)
	defer cancel()
	for asked := time.Now(); ; {
		view := g.view.Load()
		facts := g.clusterFacts(view)
		facts.Asked = asked
		if !facts.Undecided() || sleep.For(ctx, gatePollInterval) != nil {
			return view, facts
		}
	}
}

// PlanStop answers whether a node may be stopped now. An error is a no.
func (c commands) PlanStop(ctx context.Context, node string) (string, error) {
	if !c.serving() {
		return "", health.NotYetError(fmt.Sprintf("cannot tell whether %s may be stopped: %s", node, c.waitReason()))
	}
	// Heartbeats overtake requests, so they do not show that a node answers those.
	catchingUp := askAll(ctx, c.view.Load(), planStopTimeout, func(ctx context.Context, id ring.NodeID) (bool, error) {
		d, err := c.askMoves(ctx, id)
		return d.CatchingUpFor > 0, err
	})
	view, facts := gates(c).facts(ctx)
	_, m, err := nodeIntentFor(&cluster.Intent{}, view.Members, node)
	if err != nil {
		return "", err
	}
	staying := facts.Staying(catchingUp)
	return staying.PlanStop(m.Node, c.etcdStatus(view, staying.Reports).Voters)
}

// without implements api.Config.Without.
func (g gates) without(ctx context.Context, name string) string {
	if !g.serving() {
		return ""
	}
	view, facts := g.facts(ctx)
	others := map[ring.NodeID]bool{}
	for node := range facts.Reports {
		if view.NameOf(node) != name {
			others[node] = false // its report says whether it is catching up
		}
	}
	if v := facts.Staying(others).Verdict(health.Verdict{}); v.Spare < 0 {
		return v.String()
	}
	return apitypes.CompleteWithout
}

// settle keeps Node.unsettled up to date until the node has settled. Later faults do not undo that: an orchestrator
// would take all nodes out of service whenever they compare their copies.
func (g gates) settle(ctx context.Context) error {
	for range sleep.Every(ctx, peer.HeartbeatInterval) {
		reason := g.whyUnsettled(ctx)
		if g.unsettled.Store(&reason); reason == "" {
			break
		}
	}
	return nil
}

func (g gates) whyUnsettled(ctx context.Context) string {
	view, facts := g.facts(ctx)
	a := health.Arrival{Node: g.identity.Node, Vote: g.cluster.AwaitedVote(slices.Collect(maps.Keys(facts.Reports)))}
	for node, name := range view.Names {
		if name == g.identity.Name {
			a.Predecessors = append(a.Predecessors, node)
		}
	}
	moves := g.parts.Load().rebalancer.Status()
	if moves.Decider == 0 && g.cluster.Status().Connected {
		return justStarted // no plan is made yet
	}
	if a.Plan = moves.Plan; len(moves.Moves) == 0 {
		a.Stalled = moves.WaitReason
	}
	return facts.Unsettled(a)
}

const justStarted = "this node has only just started"
