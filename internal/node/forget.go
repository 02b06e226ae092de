package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// Forget ends the membership of nodes whose disks are lost. If confirmed is false, it only reports what would be lost.
func (c commands) Forget(ctx context.Context, names []string, confirmed bool) (string, error) {
	if c.parts.Load() == nil {
		return "", errors.New("the node does not know its cluster yet; nothing was changed")
	}
	view := c.view.Load()
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	for _, name := range names {
		_, m, err := nodeIntentFor(&cluster.Intent{}, view.Members, name)
		if err != nil {
			return "", err
		}
		if !c.isLost(m.Node) {
			return "", fmt.Errorf("%s was reachable in the last %v: 'estorajed forget' is only for a node whose data directory is gone for good; nothing was changed", name, lostAfter)
		}
	}
	loss, err := c.cluster.Forget(ctx, names, confirmed)
	if err != nil {
		return "", err
	}
	list := strings.Join(names, ", ")
	down, lossWithThem := c.othersDown(view, names)
	if !confirmed {
		others := ""
		if len(down) > 0 {
			others = fmt.Sprintf("; and if the disk of %s is gone, too: %s", strings.Join(down, ", "), lossWithThem)
		}
		return "", fmt.Errorf("nothing was changed yet; without %s: %s%s; to accept this outcome and abandon the data directory of %[1]s, run: estorajed forget %[4]s -yes", list, loss, others, strings.Join(names, " "))
	}
	c.logger.Warn("a node was removed from the cluster by 'estorajed forget'", "node", list, "lost", loss.String())
	msg := fmt.Sprintf("%s is no longer a member; %s", list, loss)
	if len(names) > 1 {
		msg = fmt.Sprintf("%s are no longer members; %s", list, loss)
	}
	if len(down) > 0 {
		msg += fmt.Sprintf("; still down: %s; keys that depend on a node that is down stay unavailable: start it, or if its disk is lost, too, run: estorajed forget %s", strings.Join(down, ", "), strings.Join(down, " "))
	}
	return msg + c.progressHint() + c.diskWarning(list), nil
}

// othersDown returns the members that are down besides the named ones, and what is lost if the disks of all are gone.
func (c commands) othersDown(view *cluster.View, names []string) (down []string, loss ring.Loss) {
	reports := c.reports(view)
	var nodes []ring.NodeID
	for _, m := range view.Members {
		_, up := reports[m.Node]
		named := slices.Contains(names, m.Name)
		if named || !up {
			nodes = append(nodes, m.Node)
		}
		if !named && !up {
			down = append(down, m.Name)
		}
	}
	slices.Sort(down)
	return down, view.Loss(nodes...)
}
