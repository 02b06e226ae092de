package node

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/estorajed/estorajed/internal/api/apitypes"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/observe"
	"github.com/estorajed/estorajed/internal/peer"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/ring"
)

// A verdict says what requests at this node get. Every status, probe and gauge reports this one verdict.
type verdict struct {
	ring.Assessment
	view       *cluster.View
	conditions map[ring.NodeID]ring.Condition // of the members that are up
	unfit      map[ring.NodeID]string         // the members that are up, but answer for no copy; see unfitCause
	wanted     int                            // copies that each partition should have
	causes     []string                       // the nodes whose copies do not count, by reason

	refusal   string                    // why this node refuses writes that others would take; "" if it does not
	elsewhere [ring.Unavailable + 1]int // if refusal is set: Count, as it is for requests at other nodes
}

// A verdictCache holds the latest verdict. Judging a large ring takes milliseconds, too long for each probe or scrape.
type verdictCache struct {
	mu     sync.Mutex // guards latest
	latest verdict
}

// verdict judges the cluster. The node must know its cluster.
func (n *Node) verdict() verdict {
	view := n.view.Load()
	holders := countHolders(n.cluster.Intent().RingMembers(view.Members))
	v := newVerdict(view, min(view.Settings.Replicas, holders+len(view.Unreplaced())), n.reports(view))
	refusal := n.writesRefused()
	c := &n.verdictCache
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.latest.view != v.view || c.latest.wanted != v.wanted || !maps.Equal(c.latest.conditions, v.conditions) || !maps.Equal(c.latest.unfit, v.unfit) {
		c.latest = v.judged()
	}
	return c.latest.withoutWrites(refusal)
}

// withoutWrites returns the verdict of a node that refuses all writes for the given reason, which may be "".
func (v verdict) withoutWrites(reason string) verdict {
	if partitions := len(v.view.Table.Sets); reason != "" && v.Count[ring.ReadOnly]+v.Count[ring.Unavailable] < partitions {
		v.refusal, v.elsewhere = reason, v.Count
		v.Count = [...]int{ring.ReadOnly: partitions - v.Count[ring.Unavailable], ring.Unavailable: v.Count[ring.Unavailable]}
	}
	return v
}

// newVerdict returns the inputs of a verdict. verdict.judged does the work.
func newVerdict(view *cluster.View, wanted int, reports map[ring.NodeID]peer.State) verdict {
	v := verdict{view: view, wanted: wanted, conditions: map[ring.NodeID]ring.Condition{}, unfit: map[ring.NodeID]string{}}
	for id, report := range reports {
		v.conditions[id] = conditionOf(report)
		if cause := unfitCause(report.Name); cause != "" {
			v.unfit[id] = cause
		}
	}
	return v
}

func (v verdict) judged() verdict {
	v.Assessment, v.causes = v.view.Table.Assess(v.conditions, v.wanted), v.findCauses()
	return v
}

// reports returns what each member that is up says of itself, this node included.
func (n *Node) reports(view *cluster.View) map[ring.NodeID]peer.State {
	reports := map[ring.NodeID]peer.State{n.identity.Node: n.report()}
	clockLimit := reports[n.identity.Node].Clock.Add(register.MaxAhead)
	for _, p := range n.parts.Load().peers.Status() {
		if p.Report.Clock > clockLimit { // an earlier release does not say so itself
			p.Report.Name = observe.States.Values[observe.StateClockAhead]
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

// serving reports whether the node has passed its startup. Until then, it serves no key.
func (n *Node) serving() bool {
	select {
	case <-n.peersReady:
		return true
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
		return n.verdict().Assessment, true
	}
	return ring.Assessment{}, false
}

// String returns the verdict as one sentence, without a full stop.
func (v verdict) String() string {
	if !v.Served() {
		return apitypes.NotAllServed + v.trouble()
	}
	if v.Count[ring.Degraded] > 0 {
		return "All keys can be served; " + v.trouble()
	}
	return "All keys can be served"
}

// trouble says what is wrong with the copies, and why. It returns "" if nothing is.
func (v verdict) trouble() string {
	if v.refusal != "" {
		others := v
		others.refusal, others.Count = "", v.elsewhere
		return joinNonEmpty("this node takes no writes, because "+v.refusal+": send them to other nodes", others.trouble())
	}
	var effects []string
	for _, e := range []struct {
		health ring.Health
		format string
	}{
		{ring.Unavailable, "the keys of %d of %d partitions cannot be served (except for eventual reads), because too few of their copies can be reached"},
		{ring.ReadOnly, "the keys of %d of %d partitions cannot be written, because too few of their copies take writes"},
		{ring.Damaged, "damaged keys in %d of %d partitions cannot be read, because too few intact copies can be reached"},
		{ring.Degraded, "%d of %d partitions are missing a copy"},
	} {
		if count := v.Count[e.health]; count > 0 {
			effects = append(effects, fmt.Sprintf(e.format, count, len(v.view.Table.Sets)))
		}
	}
	if len(effects) == 0 {
		return ""
	}
	text := strings.Join(effects, "; ") + " (" + strings.Join(v.causes, "; ") + ")"
	if v.Count[ring.Unavailable] > 0 && len(v.unfit) > 0 {
		text += ": the /_ready of each node says what it needs"
	} else if v.Count[ring.Unavailable] > 0 {
		text += ": start them, or repair the network; if their disks are lost, see 'estorajed forget'"
	}
	return text
}

func (v verdict) findCauses() (causes []string) {
	nodesByCause := map[string][]ring.NodeID{}
	for part, s := range v.view.Table.Sets {
		health := v.view.Table.Redundancy(part, v.conditions, v.wanted).Health
		for node := range s.Members() {
			if cause := v.cause(node, part, health); cause != "" && !slices.Contains(nodesByCause[cause], node) {
				nodesByCause[cause] = append(nodesByCause[cause], node)
			}
		}
	}
	for _, cause := range slices.Sorted(maps.Keys(nodesByCause)) {
		var names []string
		for _, node := range nodesByCause[cause] {
			names = append(names, v.view.NameOf(node))
		}
		slices.Sort(names)
		causes = append(causes, cause+": "+strings.Join(names, ", "))
	}
	if names := v.awaited(); len(names) > 0 {
		causes = append(causes, "forgotten: "+strings.Join(names, ", "))
	}
	if len(causes) == 0 {
		return []string{"further copies are still to be made"}
	}
	return causes
}

// awaited returns the forgotten nodes, if the members are too few to hold their copies.
func (v verdict) awaited() []string {
	if len(v.view.Members) < v.wanted {
		return v.view.Unreplaced()
	}
	return nil
}

func (v verdict) cause(node ring.NodeID, part int, health ring.Health) string {
	switch c := v.conditions[node]; {
	case !isMember(v.view, node):
		return "lost"
	case v.unfit[node] != "":
		return v.unfit[node]
	case !c.Up:
		return "unreachable"
	case c.ReadOnly:
		return "disk is full or has failed"
	case c.StuckAt != 0:
		return "cannot save the ring"
	case c.Damaged.Has(part):
		return "damaged copies"
	case c.Incomplete.Has(part) && health != ring.Unavailable: // a node that is cut off doubts all its copies
		return "still copying"
	}
	return ""
}

// problem says in one line what is wrong with a serving node or its cluster, and how to fix it. It returns "" if
// nothing is wrong.
func (n *Node) problem() string {
	if !n.serving() {
		return n.nodeProblem(true)
	}
	v := n.verdict()
	return joinNonEmpty(v.trouble(), n.longValuesProblem(), n.nodeProblem(v.Served()))
}

// nodeProblem is the part of Node.problem that does not concern the copies.
func (n *Node) nodeProblem(keysServed bool) string {
	status := n.cluster.Status()
	msg := status.Problem()
	if msg != "" && keysServed {
		msg += "; keys are served"
	}
	msg = joinNonEmpty(msg, n.clockProblem(), n.certificateProblem())
	if open, limit := n.connections(); open >= limit {
		msg = joinNonEmpty(msg, fmt.Sprintf("all %d connections are in use, so further ones are closed after one request, and may get 429", limit))
	}
	msg = joinNonEmpty(append([]string{msg}, status.GuardGaps...)...)
	if n.config.Tokens.Refused() {
		msg = joinNonEmpty(msg, "the token file has changed but cannot be loaded, so the previous tokens stay in use; the node cannot restart with this file: see the log")
	}
	return msg
}

func joinNonEmpty(texts ...string) string {
	return strings.Join(slices.DeleteFunc(texts, func(text string) bool { return text == "" }), "; ")
}
