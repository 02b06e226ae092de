package overview

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
)

// Summary returns the half-broken nodes and the verdict, followed by all else that needs attention.
func (o *Cluster) Summary() []string {
	ready := 0
	for _, m := range o.Members {
		if m.Ready {
			ready++
		}
	}
	lines := []string{o.causes() + fmt.Sprintf("%d of %d nodes serve. %s.", ready, len(o.Members), cmp.Or(o.Verdict, o.olderVerdict()))}
	if o.Verdict != "" && o.Waiting == "" {
		if margin := o.margin(); margin != "" {
			lines = append(lines, margin)
		}
		if o.Outlook != "" {
			lines = append(lines, o.Outlook+".")
		}
		problem, label := o.Etcd.Problem, "Trouble: "
		if outage, ok := strings.CutPrefix(o.Verdict, health.NotAllServed); ok { // Etcd.Problem then begins with the same text
			problem, label = strings.TrimPrefix(strings.TrimPrefix(problem, outage), "; "), "Also: "
		}
		if problem != "" {
			lines = append(lines, label+problem+".")
		}
	}
	for _, warning := range o.Warnings {
		lines = append(lines, "Warning: "+warning)
	}
	lines = append(lines, o.fullDisks()...)
	for _, m := range o.Members {
		if m.GaveBack {
			lines = append(lines, fmt.Sprintf("%s gives its partitions back, because its disk is full: give it a larger disk or a lower -weight, and restart it.", m.Name))
		}
		if s := m.Storage; s != nil && s.Index != nil && !s.Index.Ready {
			lines = append(lines, fmt.Sprintf("%s takes no part in lists until its index of keys is built: %d %% done (%s).", m.Name, int(100*s.Index.Progress), s.Index.Reason))
		}
	}
	if o.ZoneRisk != "" {
		lines = append(lines, "Too few zones: "+o.ZoneRisk+".")
	}
	if withoutTokens := o.nodesByTokenDigest[""]; len(o.nodesByTokenDigest) > 1 && len(withoutTokens) > 0 {
		lines = append(lines, fmt.Sprintf("Clients can use %s without a token, but the other nodes require one.", strings.Join(withoutTokens, ", ")))
	} else if len(o.nodesByTokenDigest) > 1 {
		lines = append(lines, "The nodes have different token files: copy the latest file to all nodes.")
	}
	if len(o.exposed) > 0 {
		lines = append(lines, fmt.Sprintf("Warning: anyone who can reach %s may read, write and delete all keys without a token.", sortedNames(o.exposed)))
	}
	if len(o.unguarded) > 0 {
		lines = append(lines, fmt.Sprintf("With an empty data directory, %s would need no token: set -require-tokens there.", sortedNames(o.unguarded)))
	}
	if nodes := o.nodesBySecret[apitypes.SecretChanged]; nodes != nil {
		lines = append(lines, fmt.Sprintf("The file of -secret on %s has another CA than the cluster. That changes no token and no certificate, and an empty node cannot join with it: "+
			"'sudo estorajed secret NEW_FILE' on a node writes one that fits.", sortedNames(nodes)))
	}
	if nodes := o.nodesBySecret[apitypes.SecretUnreadable]; nodes != nil {
		lines = append(lines, fmt.Sprintf("The file of -secret on %s cannot be read. A node needs it after the loss of its disk.", sortedNames(nodes)))
	}
	if len(o.behind) > 0 {
		lines = append(lines, fmt.Sprintf("The latest change of tokens and rules has not reached all nodes: %s differs from %s.", o.Node, sortedNames(o.behind)))
	}
	if len(o.withOwn) > 0 {
		lines = append(lines, fmt.Sprintf("The cluster holds the tokens and rules, so those in the settings of %s are ignored: remove the rules, and write {} into the token file.", sortedNames(o.withOwn)))
	}
	return append(lines, o.ruleProblems()...)
}

// olderVerdict stands in for the verdict of an older release. Such a node does not count lost or incomplete copies, so
// its word is not enough to say that all is well.
func (o *Cluster) olderVerdict() string {
	switch {
	case o.Waiting != "":
		return o.Waiting
	case o.Etcd.Problem != "":
		return "Trouble: " + o.Etcd.Problem
	case o.Degraded > 0:
		return fmt.Sprintf("%d of %d partitions are missing a copy", o.Degraded, o.Partitions)
	}
	return o.Node + " reports no trouble, but its release does not count lost copies: ask a newer node"
}

// margin says how many more failures the cluster survives. It returns "" during an outage.
func (o *Cluster) margin() string {
	switch {
	case o.Unavailable+o.ReadOnly+o.Damaged > 0:
		return ""
	case slices.ContainsFunc(o.Members, func(m Member) bool { return m.FallsBehind }) && o.Survives < 2:
	case o.Survives == 1:
		return "The cluster survives the failure of 1 more node."
	case o.Survives > 1:
		return fmt.Sprintf("The cluster survives the failure of %d more nodes.", o.Survives)
	case o.Degraded == 0 && o.Replicas < 3:
		return "The cluster survives no failure of a node: that takes three copies of each key."
	case o.Degraded == 0 && len(o.Etcd.Voters) > 0 && len(o.Etcd.Voters) < 3 && len(o.Faults) == 0:
		return "The cluster survives no failure of a node yet: etcd is still adding its voters."
	}
	return "The cluster may not survive one more failure."
}

// StateText describes the node's state in a few words.
func (r *Member) StateText() string {
	switch {
	case r.State == health.Down:
		state := map[bool]string{false: "down", true: "unreachable"}[r.runs]
		return fmt.Sprintf("%s for %v", state, time.Duration(r.DownSeconds*float64(time.Second)).Round(time.Second)) + r.drainSuffix()
	case !r.Ready:
		return cmp.Or(string(r.State), "not ready") + ", not ready"
	case r.Full:
		return string(r.State) + ", disk full" + r.drainSuffix()
	case r.isFaulty:
		return string(r.State) + ", half broken" + r.drainSuffix()
	}
	return string(r.State) + r.drainSuffix()
}

// VersionText names the node's release and build, also if its version is only a commit.
func (r *Member) VersionText() string {
	if strings.HasPrefix(r.Version, r.Release) {
		return r.Version
	}
	return r.Release + "+" + r.Version
}

// drainSuffix returns a suffix for StateText if the node is draining, drained or being removed.
func (r *Member) drainSuffix() string {
	switch {
	case r.Leaving:
		return ", being removed"
	case r.Drained && r.Partitions == 0:
		return ", drained"
	case r.Drained:
		return ", draining"
	}
	return ""
}

// EtcdSummary describes etcd's voters.
func (o *Cluster) EtcdSummary() string {
	var healthy, unhealthy []string
	leader := "nobody"
	for _, v := range o.Etcd.Voters {
		switch {
		case v.Healthy:
			healthy = append(healthy, v.Name)
		case v.Former:
			unhealthy = append(unhealthy, "the former "+v.Name)
		default:
			unhealthy = append(unhealthy, v.Name)
		}
		if v.Leader {
			leader = v.Name
		}
	}
	if len(o.Etcd.Alarms) > 0 {
		return fmt.Sprintf("etcd: alarm %s. It has %d voters, %s leads.", strings.Join(o.Etcd.Alarms, ", "), len(o.Etcd.Voters), leader)
	}
	text := fmt.Sprintf("etcd: %d of %d voters are healthy", len(healthy), len(o.Etcd.Voters))
	if len(healthy) > 0 {
		text += " (" + strings.Join(healthy, ", ") + ")"
	}
	text += ", " + leader + " leads."
	if len(unhealthy) > 0 {
		text += " Not healthy: " + strings.Join(unhealthy, ", ") + "."
	}
	return text
}

// RingSummary describes the size of the ring.
func (o *Cluster) RingSummary() string {
	text := fmt.Sprintf("Ring: epoch %d, %d partitions, %s of each key", o.Epoch, o.Partitions, health.CountCopies(o.Replicas))
	if o.Replicas < o.WantedReplicas {
		text += fmt.Sprintf(" (-replicas is %d)", o.WantedReplicas)
	}
	return text + "."
}
