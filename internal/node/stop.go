package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/admin"
	"github.com/estorajed/estorajed/internal/api/apitypes"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/inventory"
	"github.com/estorajed/estorajed/internal/observe"
	"github.com/estorajed/estorajed/internal/peer"
	"github.com/estorajed/estorajed/internal/ring"
)

// PlanStop answers whether a node may be stopped now. An error is a no.
func (c commands) PlanStop(ctx context.Context, node string) (string, error) {
	if !c.serving() {
		return "", admin.NotYetError(fmt.Sprintf("cannot tell whether %s may be stopped: %s", node, c.waitReason()))
	}
	answers := c.askAll(ctx)
	v := c.verdict()
	_, m, err := nodeIntentFor(&cluster.Intent{}, v.view.Members, node)
	if err != nil {
		return "", err
	}
	reports := c.reports(v.view)
	behind := map[ring.NodeID]bool{}
	for _, r := range reports {
		for _, id := range r.Behind {
			behind[id] = true
		}
	}
	for id, r := range reports {
		switch answer, answered := answers[id]; {
		case !answered, r.Name == observe.States.Values[observe.StateDraining], r.Name == observe.States.Values[observe.StateStopping]:
			delete(reports, id) // a node that is shutting down still answers, but not for long
		case r.Incomplete == "" && (answer.CatchingUpFor > 0 || behind[id]):
			// The node runs an earlier release, or has only just fallen behind. Any of its copies may be incomplete.
			r.Incomplete = ring.AllPartitions(len(v.view.Table.Sets))
			reports[id] = r
		}
	}
	return planStop(v.view, c.cluster.Intent(), reports, c.etcdStatus(v.view, reports).Voters, m)
}

const askAllTimeout = 2 * time.Second

// askAll asks each member how far it has caught up, and returns the answers. Heartbeats would take a moment to miss a
// node that has only just gone.
func (n *Node) askAll(ctx context.Context) map[ring.NodeID]inventory.Digests {
	ctx, cancel := context.WithTimeout(ctx, askAllTimeout)
	defer cancel()
	var wg sync.WaitGroup
	var mu sync.Mutex // guards answers
	answers := map[ring.NodeID]inventory.Digests{}
	for _, m := range n.view.Load().Members {
		wg.Go(func() {
			if d, err := n.askMoves(ctx, m.Node); err == nil {
				mu.Lock()
				defer mu.Unlock()
				answers[m.Node] = d
			}
		})
	}
	wg.Wait()
	return answers
}

// planStop judges the cluster as it would be without m. reports has the nodes that are up. The answer is yes if each of
// m's partitions keeps a quorum of complete copies, and etcd keeps its quorum.
func planStop(view *cluster.View, intent cluster.Intent, reports map[ring.NodeID]peer.State, voters []apitypes.Voter, m cluster.Member) (string, error) {
	wanted := min(view.Settings.Replicas, countHolders(intent.RingMembers(view.Members)))
	before := newVerdict(view, wanted, reports)
	after := maps.Clone(before.conditions)
	delete(after, m.Node)
	atRisk := 0
	for part, s := range view.Table.Sets {
		if s.Holds(m.Node) && view.Table.Redundancy(part, after, wanted).Spare < 0 {
			atRisk++
		}
	}
	healthyVoters, votes := 0, false
	for _, v := range voters {
		if votes = votes || v.Name == m.Name && !v.Former; v.Healthy && v.Name != m.Name {
			healthyVoters++
		}
	}
	no := m.Name + " must not be stopped"
	switch {
	case atRisk > 0 && intent.IsDraining(m):
		return "", admin.NotYetError(fmt.Sprintf("%s now: %d of %d partitions need it, and have not moved to other nodes yet", no, atRisk, len(view.Table.Sets)))
	case atRisk > 0 && wanted < minCopiesToSpareOne:
		return "", fmt.Errorf("%s: each key has only %s, so keys cannot be served without it; waiting does not help", no, countCopies(wanted))
	case atRisk > 0:
		return "", admin.NotYetError(fmt.Sprintf("%s now: %d of %d partitions would be left with too few complete copies (%s)", no, atRisk, len(view.Table.Sets), strings.Join(before.findCauses(), "; ")))
	case votes && len(voters) < minCopiesToSpareOne && min(len(view.Members), view.Settings.MaxVoters) < minCopiesToSpareOne:
		return "", errors.New(no + ": etcd has too few voters to keep its quorum without it; keys would still be served; waiting does not help")
	case votes && healthyVoters <= len(voters)/2:
		return "", admin.NotYetError(fmt.Sprintf("%s now: etcd would have no quorum, with %d of %d voters healthy", no, healthyVoters, len(voters)))
	}
	if a, b, cut := cutLink(reports, m.Node); cut {
		return "", admin.NotYetError(fmt.Sprintf("%s now: %s cannot reach %s", no, view.NameOf(a), view.NameOf(b)))
	}
	yes := m.Name + " may be stopped now: each of its partitions keeps a majority of complete copies"
	if !view.Table.HasNode(m.Node) {
		yes = m.Name + " may be stopped now: it holds no partitions"
	}
	if votes {
		yes += fmt.Sprintf(", and etcd keeps %d of %d voters", healthyVoters, len(voters))
	}
	return yes, nil
}

const minCopiesToSpareOne = 3 // a majority of one or two needs all

// cutLink finds two nodes, other than except, that are up although the first cannot reach the second.
func cutLink(reports map[ring.NodeID]peer.State, except ring.NodeID) (a, b ring.NodeID, found bool) {
	for _, a := range slices.Sorted(maps.Keys(reports)) {
		for _, b := range reports[a].Unreachable {
			if _, up := reports[b]; up && a != except && b != except {
				return a, b, true
			}
		}
	}
	return 0, 0, false
}

func countCopies(n int) string {
	if n == 1 {
		return "one copy"
	}
	return fmt.Sprintf("%d copies", n)
}
