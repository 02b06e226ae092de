package overview

import (
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
)

// WaysOut returns the commands for lost disks and for an etcd that cannot run, as the page has them among its advice.
// adminPort is that of the node that was asked.
func (o *Cluster) WaysOut(adminPort int) []apitypes.Advice {
	a := &adviser{Cluster: o, sources: Sources{AdminPort: adminPort}}
	if o.Waiting == "" { // otherwise its reason has the command
		a.onLosses()
	}
	return slices.DeleteFunc(a.list, func(advice apitypes.Advice) bool { return advice.Command == "" })
}

// onLosses follows packaging/docs/operate/lost-disks.md. It gives up only nodes that are down: one whose etcd has failed has its
// keys.
func (a *adviser) onLosses() {
	hasMajority := a.etcdHasMajority()
	var down []Member
	var names []string
	staying := 0
	for _, m := range a.Members {
		switch {
		case m.State != health.Down && !m.Drained:
			staying++
		case m.State != health.Down || m.runs:
		case !m.Leaving || a.Unavailable > 0 || !hasMajority: // a removal needs the node only if others cannot replace it
			down, names = append(down, m), append(names, m.Name)
		}
	}
	if len(down) > 0 {
		a.add("", "Start %s again, or repair the network. A node that returns catches up by itself.", strings.Join(names, ", "))
	}
	for _, m := range a.Members {
		if hasMajority && a.etcdFailures[m.Name] == apitypes.EtcdBroken {
			a.add("sudo "+command("rescue", "-rejoin", "-yes"), "The etcd of %s has failed: check that disk, and restart the node. "+
				"If it fails again, stop the node, run this on %[1]s, and start it. No key is lost.", m.Name)
		}
	}
	switch {
	case !hasMajority && len(down) > 0:
		a.add("sudo "+command(append([]string{"rescue"}, names...)...), "%s may be the one that is cut off, so ask the other nodes first. "+
			"Only if the disks of %s are lost for good: stop all nodes, and run this on %s. It only says what would be lost.", a.Node, strings.Join(names, ", "), a.rescuer())
	case !hasMajority && slices.ContainsFunc(a.Members, a.hasNoEtcd):
		a.add("sudo "+command("rescue"), "etcd has failed on too many nodes: check their disks, and restart them. "+
			"If it fails again, stop all nodes, and run this on %s. No key is lost.", a.rescuer())
	case len(down) == 0:
	case a.Unavailable > 0:
		a.addChange(append([]string{"forget"}, names...), "If the disks are lost for good, the cluster can go on without them. This command only says what would be lost.")
	default:
		for _, m := range down {
			if a.Secret != "" {
				a.add(healthCommand(m), "If %s has lost its disk, start it with an empty data directory and -secret. It takes its old place, or this command says why not.", m.Name)
			} else if a.Invites() {
				a.add("sudo "+command("invite", m.Name), "If %s is lost for good, replace it: run this on a node, and the line that it prints on the new machine.", m.Name)
			}
			if staying >= a.Replicas {
				a.addChange([]string{"remove", m.Name}, "If %s is gone for good, remove it. The other nodes then make its copies.", m.Name)
			} else if !a.Invites() {
				a.add(a.joinCommand(m.Name, hostOf(m)), "If %s has lost its disk, start it with an empty data directory, its other settings, and -add.", m.Name)
			}
		}
	}
}

// etcdHasMajority reports whether most voters run. A node that started without a majority may know no voters.
func (a *adviser) etcdHasMajority() bool {
	running := 0
	for _, m := range a.Members {
		if a.votes(m) {
			running++
		}
	}
	return running > len(a.Etcd.Voters)/2 || len(a.Etcd.Voters) == 0 && a.Unavailable == 0
}

// votes reports whether m is a voter that runs.
func (a *adviser) votes(m Member) bool {
	return (m.State != health.Down || m.runs) && !a.hasNoEtcd(m) && slices.ContainsFunc(a.Etcd.Voters, func(v health.Voter) bool { return v.Name == m.Name && !v.Former })
}

// hasNoEtcd reports whether m's etcd stays down. Missing files are no fault while etcd has a leader, which replaces them.
func (a *adviser) hasNoEtcd(m Member) bool {
	return a.etcdFailures[m.Name] == apitypes.EtcdBroken || a.etcdFailures[m.Name] == apitypes.EtcdGone && !a.hasLeader
}

// rescuer returns the name of a node that runs, and has the newest ring.
func (a *adviser) rescuer() string {
	best := Member{}
	for _, m := range a.Members {
		if m.State != health.Down && (best.Name == "" || m.Epoch > best.Epoch) {
			best = m
		}
	}
	return best.Name
}
