package node

import (
	"context"
	"errors"
	"fmt"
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
