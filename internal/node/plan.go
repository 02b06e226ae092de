package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/rebalance"
	"github.com/estorajed/estorajed/internal/replication/repair"
)

// Plan is a dry run: it describes the data that a change would move.
func (c commands) Plan(_ context.Context, change, node string, weight float64) (string, error) {
	view := c.view.Load()
	if view == nil || c.parts.Load() == nil {
		return "", errors.New("the node does not know its cluster yet")
	}
	intent, replicas := c.cluster.Intent().Clone(), view.Settings.Replicas
	var err error
	switch change {
	case "drain":
		err = requestDrain(&intent, view.Members, node, 0, replicas)
	case "undrain":
		err = requestUndrain(&intent, view.Members, node)
	case "remove":
		_, err = requestRemoval(&intent, view.Members, node, replicas, func(m cluster.Member) bool { return c.isLost(m.Node) })
	case "weight":
		_, err = requestWeight(&intent, view.Members, node, weight)
	default:
		err = fmt.Errorf("%.64q cannot be planned: use stop, drain, undrain, remove or weight", change)
	}
	if err != nil {
		return "", err
	}
	members := intent.RingMembers(view.Members)
	for i, m := range members {
		if c.parts.Load().rebalancer.Missing(m.ID) {
			members[i].State = ring.Draining
		}
	}
	target, err := ring.Plan(view.Table, members, replicas)
	if err != nil {
		return "", err
	}
	held := map[int]health.Size{}
	for part, s := range view.Table.Sets {
		if s.Holds(c.identity.Node) {
			t := c.parts.Load().store.Tally(part)
			held[part] = health.Size{Keys: t.Keys, Bytes: t.Bytes}
		}
	}
	forecast := c.clusterFacts(view).Forecast(target, held, func(in health.Size, moves int) (time.Duration, time.Duration) {
		idle, busy := repair.EstimateCopyTime(in.Keys, in.Bytes, c.repairRate.Load()) // as if all nodes had this limit
		least := rebalance.MinDuration(moves, len(target.Sets))
		return max(idle, least), max(busy, least)
	})
	warning := ""
	if change == "remove" {
		warning = c.backupWarning(node)
	}
	return health.Join(fmt.Sprintf("%s %s would %s", change, node, forecast), health.ZoneRisk(target, members), warning, "nothing was changed"), nil
}

// PlanStop answers whether a node may be stopped now. An error is a no.
func (c commands) PlanStop(ctx context.Context, node string) (string, error) {
	if !c.serving() {
		return "", health.NotYetError(fmt.Sprintf("cannot tell whether %s may be stopped: %s", node, c.waitReason()))
	}
	// Heartbeats would take a moment to miss a node that has only just gone.
	catchingUp := askAll(ctx, c.view.Load(), planStopTimeout, func(ctx context.Context, id ring.NodeID) (bool, error) {
		d, err := c.askMoves(ctx, id)
		return d.CatchingUpFor > 0, err
	})
	view := c.view.Load()
	_, m, err := nodeIntentFor(&cluster.Intent{}, view.Members, node)
	if err != nil {
		return "", err
	}
	staying := c.clusterFacts(view).Staying(catchingUp)
	return staying.PlanStop(m.Node, c.etcdStatus(view, staying.Reports).Voters)
}

const planStopTimeout = 2 * time.Second

// askAll asks all members at once, and returns the answers that come in time.
func askAll[T any](ctx context.Context, view *cluster.View, timeout time.Duration, ask func(context.Context, ring.NodeID) (T, error)) map[ring.NodeID]T {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var wg sync.WaitGroup
	var mu sync.Mutex // guards answers
	answers := map[ring.NodeID]T{}
	for _, m := range view.Members {
		wg.Go(func() {
			if answer, err := ask(ctx, m.Node); err == nil {
				mu.Lock()
				defer mu.Unlock()
				answers[m.Node] = answer
			}
		})
	}
	wg.Wait()
	return answers
}
