package overview

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/health"
)

// Lead returns the lines with which a status begins: the half-broken nodes, the verdict on the copies, and what lies ahead.
func (o *Cluster) Lead() []string {
	ready := len(o.members(func(m Member) bool { return m.Ready }))
	verdict := cmp.Or(o.Verdict, o.olderVerdict())
	if o.has(requestsFailing) && !o.isOutOfCopies() {
		verdict += ", but some requests fail"
	}
	lines := []string{o.sentences(cause) + fmt.Sprintf("%d of %d nodes serve. %s.", ready, len(o.Members), verdict)}
	if o.Verdict == "" || o.Waiting != "" {
		return lines
	}
	if margin := o.margin(); margin != "" {
		lines = append(lines, margin)
	}
	if o.Outlook != "" {
		lines = append(lines, o.Outlook+".")
	}
	return lines
}

func (o *Cluster) isOutOfCopies() bool { return o.Unavailable+o.ReadOnly+o.Damaged > 0 }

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
	case o.isOutOfCopies():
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
