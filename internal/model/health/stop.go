package health

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// A NotYetError is a refusal that may pass by itself, so the caller may ask again.
type NotYetError string

func (e NotYetError) Error() string { return string(e) }

// Staying returns the cluster with only the nodes that a stop may rely on. catchingUp has the nodes that have just
// answered, and says whether each is still catching up.
func (c Cluster) Staying(catchingUp map[ring.NodeID]bool) Cluster {
	staying, behind := map[ring.NodeID]Report{}, slices.Collect(maps.Keys(c.Behind()))
	for id, r := range c.Reports {
		late, answered := catchingUp[id]
		if !answered || r.State == Draining || r.State == Stopping { // a node that stops still answers, but not for long
			continue
		}
		if r.Incomplete == "" && late {
			// The node runs an earlier release, or has only just fallen behind. Any of its copies may be incomplete.
			r.Incomplete = ring.AllPartitions(len(c.Table.Sets))
		}
		r.Behind = behind // also by the word of the nodes that do not stay
		staying[id] = r
	}
	c.Reports = staying
	return c
}

// A Voter is a node that runs a member of etcd.
type Voter struct {
	Name    string `json:"name"`
	Healthy bool   `json:"healthy"`
	Leader  bool   `json:"leader,omitempty"`
	Former  bool   `json:"former,omitempty"` // the node is gone for good; a successor may have its name
}

const minCopiesToSpareOne = 3 // a majority of one or two needs all

// PlanStop judges the cluster as it would be without a node. The answer is yes if each of the node's partitions keeps a
// quorum of complete copies on sound nodes, those reach each other, and etcd keeps its quorum. An error is a no.
func (c Cluster) PlanStop(node ring.NodeID, voters []Voter) (string, error) {
	c.Forgotten = nil // their copies are gone, whether or not the node stops
	name := c.Name(node)
	if slices.ContainsFunc(c.Faults, func(f Fault) bool { return f.Cause == Unsteady && f.id == node && len(f.Peers) == 0 }) {
		// Its stop may be the cure. Two unsteady nodes must not keep each other running.
		c.Faults = slices.DeleteFunc(slices.Clone(c.Faults), func(f Fault) bool { return f.Cause == Unsteady })
	}
	before, after := c.Verdict(Verdict{}), c.conditions()
	delete(after, node)
	countAtRisk := func() (n int) {
		for part, s := range c.Table.Sets {
			if s.Holds(node) && c.Table.Redundancy(part, after, before.wanted).Spare < 0 {
				n++
			}
		}
		return n
	}
	atRisk := countAtRisk()
	healthyVoters, steadyVoters, votes := 0, 0, false
	for _, v := range voters {
		if votes = votes || v.Name == name && !v.Former; v.Healthy && v.Name != name {
			healthyVoters++
		}
		if c.canRelyOn(v) && v.Name != name {
			steadyVoters++
		}
	}
	notYet := func(format string, args ...any) (string, error) {
		return "", NotYetError(name + " must not be stopped now: " + fmt.Sprintf(format, args...))
	}
	switch m, _ := c.member(node); {
	case atRisk > 0 && m.State == ring.Draining:
		return notYet("%d of %d partitions need it, and have not moved to other nodes yet", atRisk, len(c.Table.Sets))
	case atRisk > 0 && before.wanted < minCopiesToSpareOne:
		return "", fmt.Errorf("%s must not be stopped: each key has only %s, so keys cannot be served without it; waiting does not help", name, CountCopies(before.wanted))
	case atRisk > 0:
		return notYet("%d of %d partitions would be left with too few complete copies (%s)", atRisk, len(c.Table.Sets), Join(before.causes...))
	case votes && len(voters) < minCopiesToSpareOne && min(len(c.Members), c.MaxVoters) < minCopiesToSpareOne:
		return "", errors.New(name + " must not be stopped: etcd has too few voters to keep its quorum without it; keys would still be served; waiting does not help")
	case votes && healthyVoters <= len(voters)/2:
		return notYet("etcd would have no quorum, with %d of %d voters healthy", healthyVoters, len(voters))
	case len(voters) == 1 && c.isUp(node) && min(len(c.Reports), c.MaxVoters) >= minCopiesToSpareOne && c.Table.HasNode(node):
		return notYet("etcd is still adding its voters, and would have no quorum without its second")
	}
	for _, a := range slices.Sorted(maps.Keys(c.Reports)) {
		for _, b := range c.Reports[a].Unreachable {
			if c.isUp(b) && a != node && b != node {
				return notYet("%s cannot reach %s", c.Name(a), c.Name(b))
			}
		}
	}
	for _, f := range c.Faults {
		if f.impairsNode() {
			delete(after, f.id)
		}
		switch {
		case f.impairsNode() && countAtRisk() > 0,
			f.Cause == Unsteady && votes && steadyVoters <= len(voters)/2,
			f.isInLinks() && f.id != node && !slices.Equal(f.Peers, []string{name}) && c.isUp(f.id):
			return notYet("%s", f.Text)
		}
	}
	yes := name + " may be stopped now: each of its partitions keeps a majority of complete copies"
	if !c.Table.HasNode(node) {
		yes = name + " may be stopped now: it holds no partitions"
	}
	if votes {
		yes += fmt.Sprintf(", and etcd keeps %d of %d voters", healthyVoters, len(voters))
	}
	return yes, nil
}

// CountCopies returns "one copy", "2 copies", and so on.
func CountCopies(n int) string {
	if n == 1 {
		return "one copy"
	}
	return fmt.Sprintf("%d copies", n)
}
