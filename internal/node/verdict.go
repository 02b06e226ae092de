package node

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/model/apitypes"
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
		Self: n.identity.Node, Now: time.Now(), Table: view.Table, Replicas: view.Settings.Replicas, MaxVoters: view.Settings.MaxVoters, Name: view.NameOf,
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

// problem says in one line what is wrong with a serving node or its cluster. It returns "" if nothing is.
func (n *Node) problem() string {
	if !n.serving() {
		return n.memory.Trouble()
	}
	return health.Join(n.memory.Trouble(), n.restoreProblem(), n.verdict(n.view.Load()).Trouble(), n.longValuesProblem())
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
		return v.Unsteadiness()
	}
	why := "this node is cut off: " + v.Trouble()
	if len(lossy) > 0 {
		why += "; large messages between this node and " + health.And(v.Names(lossy)) + " are late or lost"
	}
	return why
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

// etcdPatience is how long etcd may be without a leader before that is a finding. An election takes less.
const etcdPatience = 5 * time.Second

// ownProblems returns what only this node can tell, as a list and as the line for apitypes.Etcd.Problem. reports has the
// members that are up.
func (n *Node) ownProblems(reports map[ring.NodeID]health.Report, keysServed bool) (problems []apitypes.Problem, line string) {
	add := func(code, text string, counts bool) {
		if line = health.Join(line, text); text != "" && counts {
			problems = append(problems, apitypes.Problem{Code: code, Text: text})
		}
	}
	etcd := n.cluster.Status()
	isCertain := etcd.Failed != nil || len(etcd.Alarms) > 0 || etcd.VotersDiffer // all else is inferred from timeouts
	isStarved := 2*len(reports) > etcd.Members && starvationExplains(n.faults(), n.identity.Name, etcd.Voters)
	text := etcd.Problem()
	if text != "" && keysServed {
		text += "; keys are served"
	}
	hasLasted := !etcd.Starting && time.Duration(n.faultState.etcdTrouble.Load()) >= etcdPatience
	add(apitypes.EtcdTrouble, text, (isCertain || hasLasted && !isStarved) && !n.faultState.noDescriptors.Load())
	add(apitypes.ClockWrong, n.clockProblem(), true)
	add(apitypes.CertificateExpired, n.certificateProblem(), true)
	if open, limit := n.connections(); open >= limit {
		add(apitypes.ConnectionsUsedUp, fmt.Sprintf("all %d connections are in use, so further ones are closed after one request, and may get 429", limit), true)
	}
	add(apitypes.GuardsDiffer, health.Join(slices.Clone(etcd.GuardGaps)...), true)
	add(apitypes.TokenFileIgnored, n.tokenProblem(), true)
	return problems, line
}

// starvationExplains reports whether starved nodes can be why etcd does not answer: this one, or half of the voters.
func starvationExplains(faults []health.Fault, self string, voters []cluster.Voter) bool {
	isStarved := func(name string) bool {
		return slices.ContainsFunc(faults, func(f health.Fault) bool { return f.Node == name && f.Cause.Starves() && !f.Past })
	}
	fed := slices.DeleteFunc(slices.Clone(voters), func(v cluster.Voter) bool { return isStarved(v.Name) })
	return isStarved(self) || len(fed) < len(voters) && 2*len(fed) <= len(voters)
}
