package overview

import (
	"fmt"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
)

// This file follows packaging/docs/operate/lost-disks.md. It gives up only nodes that are down: one whose etcd has failed
// has its keys.

func (j *judge) downNodes() {
	down := j.members(func(m Member) bool {
		return m.IsDown() && (m.DownSeconds >= briefAbsence.Seconds() || !j.isUnsteady(m.Name))
	})
	if len(down) == 0 {
		return
	}
	text := j.areIn(namesOf(down), "down")
	if len(j.members(func(m Member) bool { return m.State != health.Down })) == 1 && len(down) == len(j.Members)-1 {
		text += ", or " + j.Node + " is cut off" // a node that hears nobody cannot tell
	}
	if unresolved := slices.DeleteFunc(slices.Clone(down), func(m Member) bool { return !m.LookupFails }); len(unresolved) > 0 {
		text += fmt.Sprintf(" (%s cannot look up %s)", j.Node, health.And(namesOf(unresolved)))
	}
	j.find(namesOf(down), text, j.waysOut(down)...)
}

func (j *judge) waysOut(down []Member) []apitypes.Advice {
	hasMajority := j.etcdHasMajority()
	// A removal needs the node only if others cannot replace it.
	down = slices.DeleteFunc(slices.Clone(down), func(m Member) bool { return m.Leaving && j.Unavailable == 0 && hasMajority })
	if len(down) == 0 {
		return []apitypes.Advice{step("", onlyWait)}
	}
	names := namesOf(down)
	steps := []apitypes.Advice{step("", "Start %s again, or repair the network. A node that returns catches up by itself.", strings.Join(names, ", "))}
	switch {
	case !hasMajority:
		return append(steps, step("sudo "+command(append([]string{"rescue"}, names...)...), "%s may be the one that is cut off, so ask the other nodes first. "+
			"Only if the disks of %s are lost for good: stop all nodes, and run this on %s. It only says what would be lost.", j.Node, strings.Join(names, ", "), j.rescuer()))
	case j.Unavailable > 0:
		return append(steps, j.changeStep(append([]string{"forget"}, names...), "If the disks are lost for good, the cluster can go on without them. This command only says what would be lost."))
	}
	staying := j.members(func(m Member) bool { return m.State != health.Down && !m.Drained })
	for _, m := range down {
		if j.Secret != "" {
			steps = append(steps, step(healthCommand(m), "If %s has lost its disk, start it with an empty data directory and -secret. It takes its old place, or this command says why not.", m.Name))
		} else if j.Invites() {
			steps = append(steps, step("sudo "+command("invite", m.Name), "If %s is lost for good, replace it: run this on a node, and the line that it prints on the new machine.", m.Name))
		}
		if len(staying) >= j.Replicas {
			steps = append(steps, j.changeStep([]string{"remove", m.Name}, "If %s is gone for good, remove it. The other nodes then make its copies.", m.Name))
		} else if !j.Invites() {
			steps = append(steps, step(j.joinCommand(m.Name, hostOf(m)), "If %s has lost its disk, start it with an empty data directory, its other settings, and -add.", m.Name))
		}
	}
	return steps
}

// failedEtcd finds the voters whose etcd stays down. If nodes are down too, downNodes has the rescue.
func (j *judge) failedEtcd() {
	failed := j.members(func(m Member) bool { return j.hasNoEtcd(m) && !j.hasFault(m.Name, health.NoDescriptors) })
	if len(failed) == 0 {
		return
	}
	text := "the etcd of " + health.And(namesOf(failed)) + " has failed"
	switch {
	case j.etcdHasMajority():
		for _, m := range failed {
			if j.etcdFailures[m.Name] == apitypes.EtcdBroken {
				j.find([]string{m.Name}, "the etcd of "+m.Name+" has failed", step("sudo "+command("rescue", "-rejoin", "-yes"),
					"Check the disk of %s, and restart the node. If its etcd fails again, stop the node, run this on %[1]s, and start it. No key is lost.", m.Name))
			}
		}
	case len(j.members(Member.IsDown)) > 0:
		j.find(namesOf(failed), text)
	default:
		j.find(namesOf(failed), text, step("sudo "+command("rescue"), "etcd has failed on too many nodes: check their disks, and restart them. "+
			"If it fails again, stop all nodes, and run this on %s. No key is lost.", j.rescuer()))
	}
}

// etcdHasMajority reports whether most voters run. A node that started without a majority may know no voters.
func (j *judge) etcdHasMajority() bool {
	running := 0
	for _, m := range j.Members {
		if j.votes(m) {
			running++
		}
	}
	return running > len(j.Etcd.Voters)/2 || len(j.Etcd.Voters) == 0 && j.Unavailable == 0
}

// votes reports whether m is a voter that runs.
func (j *judge) votes(m Member) bool {
	return (m.State != health.Down || m.runs) && !j.hasNoEtcd(m) && slices.ContainsFunc(j.Etcd.Voters, func(v health.Voter) bool { return v.Name == m.Name && !v.Former })
}

// hasNoEtcd reports whether m's etcd stays down. Missing files are no fault while etcd has a leader, which replaces them.
func (j *judge) hasNoEtcd(m Member) bool {
	return j.etcdFailures[m.Name] == apitypes.EtcdBroken || j.etcdFailures[m.Name] == apitypes.EtcdGone && !j.hasLeader
}

// rescuer returns the name of a node that runs, and has the newest ring.
func (j *judge) rescuer() string {
	best := Member{}
	for _, m := range j.Members {
		if m.State != health.Down && (best.Name == "" || m.Epoch > best.Epoch) {
			best = m
		}
	}
	return best.Name
}
