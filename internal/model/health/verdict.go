package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// NotAllServed begins the verdict during an outage.
const NotAllServed = "Trouble: "

// A Verdict says what requests at one node get. Every status, probe and gauge reports this one verdict.
type Verdict struct {
	Cluster
	ring.Assessment
	conditions map[ring.NodeID]ring.Condition // of the members that are up
	wanted     int                            // copies that each partition should have
	causes     []string                       // the nodes whose copies do not count, by reason

	refusal   string                    // why this node refuses writes that others would take; "" if it does not
	elsewhere [ring.Unavailable + 1]int // if refusal is set: Count, as it is for requests at other nodes
}

// Verdict judges the cluster. A large ring takes milliseconds, too long for each probe or scrape. So the work of last
// is reused if the reports mean the same. last is zero, or an earlier result for the same table and members.
func (c Cluster) Verdict(last Verdict) Verdict {
	v := Verdict{Cluster: c, conditions: c.conditions(), wanted: min(c.Replicas, ring.CountHolders(c.Members)+len(c.Forgotten))}
	v.Assessment, v.causes = last.Assessment, last.causes
	sameState := func(a, b Report) bool { return a.State == b.State }
	if last.Table == nil || last.wanted != v.wanted || !maps.Equal(last.conditions, v.conditions) || !maps.EqualFunc(last.Reports, c.Reports, sameState) ||
		!slices.EqualFunc(last.Faults, c.Faults, Fault.Matches) {
		v.Assessment, v.causes = c.Table.Assess(v.conditions, v.wanted), v.findCauses()
	}
	return v
}

// WithoutWrites returns the verdict at a node that refuses all writes. reason is its Fitness.NoWrites, and may be "".
func (v Verdict) WithoutWrites(reason string) Verdict {
	if partitions := len(v.Table.Sets); reason != "" && v.Count[ring.ReadOnly]+v.Count[ring.Unavailable] < partitions {
		v.refusal, v.elsewhere = reason, v.Count
		v.Count = [...]int{ring.ReadOnly: partitions - v.Count[ring.Unavailable], ring.Unavailable: v.Count[ring.Unavailable]}
	}
	return v
}

// Isolated reports whether a balancer should prefer other nodes to self, whose verdict this is. That is so if self
// cannot serve half of the keys, or cannot serve some while a peer reaches more members. An outage that all nodes share
// alike is no reason.
func (v Verdict) Isolated(self ring.NodeID) bool {
	if v.Count[ring.Unavailable]+v.Count[ring.ReadOnly] == 0 {
		return false
	}
	for node, r := range v.Reports {
		if node != self && r.Ready && len(r.Unreachable)+len(r.Lossy) < len(v.Members)-len(v.Reports) {
			return true
		}
	}
	return 2*v.Count[ring.Unavailable] >= len(v.Table.Sets)
}

// Partition returns the verdict on one partition, and the holders whose copies of it do not count.
func (v Verdict) Partition(part int) (h ring.Health, missing []ring.NodeID) {
	if h = v.Table.Redundancy(part, v.conditions, v.wanted).Health; v.refusal != "" {
		h = max(h, ring.ReadOnly)
	}
	for _, node := range v.Table.Sets[part].Current {
		if !v.Table.IsComplete(part, node, v.conditions[node]) {
			missing = append(missing, node)
		}
	}
	return h, missing
}

// String returns the verdict as one sentence, without a full stop.
func (v Verdict) String() string {
	if !v.Served() {
		return NotAllServed + v.Trouble()
	}
	if v.Count[ring.Degraded] > 0 {
		return "All keys can be served; " + v.Trouble()
	}
	return "All keys can be served"
}

// Trouble says what is wrong with the copies, and why. It returns "" if nothing is.
func (v Verdict) Trouble() string {
	if v.refusal != "" {
		others := v
		others.refusal, others.Count = "", v.elsewhere
		return Join("this node takes no writes, because "+v.refusal+": send them to other nodes", others.Trouble())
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
			effects = append(effects, fmt.Sprintf(e.format, count, len(v.Table.Sets)))
		}
	}
	if len(effects) == 0 {
		return ""
	}
	text := strings.Join(effects, "; ") + " (" + strings.Join(v.causes, "; ") + ")"
	if v.Count[ring.Unavailable] > 0 && slices.ContainsFunc(v.Members, func(m ring.Member) bool { return v.Reports[m.ID].State.UnfitCause() != "" }) {
		text += ": the /_ready of each node says what it needs"
	} else if v.Count[ring.Unavailable] > 0 {
		text += ": start them, or repair the network; if their disks are lost, 'estorajed status' has the command"
	}
	return text
}

func (v Verdict) findCauses() (causes []string) {
	nodesByCause := map[string][]ring.NodeID{}
	for part, s := range v.Table.Sets {
		health := v.Table.Redundancy(part, v.conditions, v.wanted).Health
		for node := range s.Members() {
			if cause := v.cause(node, part, health); cause != "" && !slices.Contains(nodesByCause[cause], node) {
				nodesByCause[cause] = append(nodesByCause[cause], node)
			}
		}
	}
	for _, cause := range slices.Sorted(maps.Keys(nodesByCause)) {
		causes = append(causes, cause+": "+v.list(nodesByCause[cause]))
	}
	if names := v.Awaited(); len(names) > 0 {
		causes = append(causes, "forgotten: "+strings.Join(names, ", "))
	}
	if len(causes) == 0 {
		return []string{"further copies are still to be made"}
	}
	return causes
}

// Awaited returns the forgotten nodes, if the members are too few to hold their copies.
func (v Verdict) Awaited() []string {
	if len(v.Members) < v.wanted {
		return v.Forgotten
	}
	return nil
}

func (v Verdict) cause(node ring.NodeID, part int, health ring.Health) string {
	_, isMember := v.member(node)
	switch c := v.conditions[node]; {
	case !isMember:
		return "lost"
	case v.Reports[node].State.UnfitCause() != "":
		return v.Reports[node].State.UnfitCause()
	case !c.Up:
		return "unreachable"
	case v.Reports[node].State == ReadOnly:
		return "disk has failed"
	case c.ReadOnly:
		return "disk is full"
	case c.StuckAt != 0:
		return "cannot save the ring"
	case c.Damaged.Has(part):
		return "damaged copies"
	case !c.Incomplete.Has(part) && !c.Behind || health == ring.Unavailable: // a node that is cut off doubts all its copies
		return ""
	case slices.ContainsFunc(v.Faults, func(f Fault) bool { return f.Cuts(v.Name(node)) }):
		return "broken links"
	}
	return "still copying"
}
