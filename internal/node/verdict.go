package node

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// A verdictCache holds the latest verdict.
type verdictCache struct {
	mu     sync.Mutex // guards the fields below
	view   *cluster.View
	latest health.Verdict
}

// verdict judges the cluster, as it is in the given view.
func (n *Node) verdict(view *cluster.View) health.Verdict {
	facts, noWrites := n.clusterFacts(view), n.fitness().NoWrites
	c := &n.verdictCache
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.view != view {
		c.view, c.latest = view, health.Verdict{}
	}
	c.latest = facts.Verdict(c.latest)
	return c.latest.WithoutWrites(noWrites)
}

func (n *Node) clusterFacts(view *cluster.View) health.Cluster {
	return health.Cluster{
		Table: view.Table, Replicas: view.Settings.Replicas, MaxVoters: view.Settings.MaxVoters, Name: view.NameOf,
		Members: n.cluster.Intent().RingMembers(view.Members), Forgotten: view.Unreplaced(), Reports: n.reports(view), Faults: n.faults(),
	}
}

// reports returns what each member that is up says of itself, this node included.
func (n *Node) reports(view *cluster.View) map[ring.NodeID]health.Report {
	reports := map[ring.NodeID]health.Report{n.identity.Node: n.report()}
	clockLimit := reports[n.identity.Node].Clock.Add(register.MaxAhead)
	for _, p := range n.parts.Load().peers.Status() {
		if p.Report.Clock > clockLimit { // an earlier release does not say so itself
			p.Report.State = health.ClockAhead
		}
		if p.Up && isMember(view, p.Node) {
			reports[p.Node] = p.Report
		}
	}
	return reports
}

func isMember(view *cluster.View, node ring.NodeID) bool {
	return slices.ContainsFunc(view.Members, func(m cluster.Member) bool { return m.Node == node })
}

// serving reports whether the node has passed its startup, and has had no reason since to refuse all keys.
func (n *Node) serving() bool {
	select {
	case <-n.peersReady:
		return n.refusal.Load() == nil
	default:
		return false
	}
}

// assessment returns the verdict for the gauges. known is false while the node is forming its cluster, and in the
// moment after a start during which requests wait.
func (n *Node) assessment() (a ring.Assessment, known bool) {
	switch {
	case n.parts.Load() != nil && n.refusal.Load() != nil:
		return n.table().Assess(nil, 0), true
	case n.serving():
		return n.verdict(n.view.Load()).Assessment, true
	}
	return ring.Assessment{}, false
}

// problem says in one line what is wrong with a serving node or its cluster, and how to fix it. It returns "" if
// nothing is wrong.
func (n *Node) problem() string {
	if !n.serving() {
		return n.nodeProblem(true)
	}
	v := n.verdict(n.view.Load())
	var problems []string
	for _, f := range v.Faults {
		problems = append(problems, f.Text)
	}
	return health.Join(append(problems, n.restoreProblem(), v.Trouble(), n.longValuesProblem(), n.nodeProblem(v.Served()))...)
}

// cutOff implements api.Config.CutOff.
func (n *Node) cutOff() string {
	switch view := n.view.Load(); {
	case !n.serving():
	case len(n.reports(view)) <= len(view.Members)/2:
		return "most nodes"
	case !n.cluster.Status().HasLeader:
		return "etcd"
	}
	return ""
}

// isolation implements api.Config.Isolated.
func (n *Node) isolation() string {
	if !n.serving() {
		return ""
	}
	view, lossy := n.view.Load(), n.lossyPeers()
	v := n.verdict(view)
	if len(lossy) > 0 {
		facts := v.Cluster
		facts.Reports = maps.Clone(facts.Reports)
		maps.DeleteFunc(facts.Reports, func(node ring.NodeID, _ health.Report) bool { return slices.Contains(lossy, node) })
		v = facts.Verdict(v)
	}
	if !v.Isolated(n.identity.Node) {
		return ""
	}
	return health.Join(v.Trouble(), n.linkProblem())
}

// lossyPeers returns the peers to or from which large packets are lost.
func (n *Node) lossyPeers() (nodes []ring.NodeID) {
	if p := n.parts.Load(); p != nil {
		for _, s := range p.peers.Status() {
			if s.Lossy {
				nodes = append(nodes, s.Node)
			}
		}
	}
	return nodes
}

func (n *Node) linkProblem() string {
	lossy := n.lossyPeers()
	if len(lossy) == 0 {
		return ""
	}
	names := health.Cluster{Name: n.nameOf}.Names(lossy)
	return "large packets between this node and " + strings.Join(names, ", ") + " are lost: check the MTU of the path"
}

// nodeProblem is the part of Node.problem that does not concern the copies.
func (n *Node) nodeProblem(keysServed bool) string {
	status := n.cluster.Status()
	msg := status.Problem()
	if msg != "" && keysServed {
		msg += "; keys are served"
	}
	msg = health.Join(msg, n.clockProblem(), n.certificateProblem())
	if open, limit := n.connections(); open >= limit {
		msg = health.Join(msg, fmt.Sprintf("all %d connections are in use, so further ones are closed after one request, and may get 429", limit))
	}
	return health.Join(slices.Concat([]string{msg}, status.GuardGaps, []string{n.tokenProblem()})...)
}
