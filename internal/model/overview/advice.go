package overview

import (
	"cmp"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// certificateNotice is how long before a certificate's end the advice to renew it appears. The alert uses the same time.
const certificateNotice = 30 * 24 * time.Hour

// The defaults of -etcd-peer-port and -admin-port.
const (
	defaultEtcdPort  = "2380"
	defaultAdminPort = 8999
)

// An adviser collects advice, the most urgent first. It never proposes a command that loses keys without asking again.
type adviser struct {
	*Cluster
	sources Sources
	list    []apitypes.Advice
}

// advise returns what to do, and how urgent the cluster's state is.
func advise(o *Cluster, s Sources) (advice []apitypes.Advice, severity string) {
	a := &adviser{Cluster: o, sources: s, list: []apitypes.Advice{}}
	if o.Waiting != "" { // this node's view of the others is not reliable yet
		a.add("", "Wait for %s, or give it what it waits for. The web UI of a node that serves shows the cluster's state.", o.Node)
		return a.list, apitypes.SeverityOutage
	}
	a.onFaults()
	a.onLosses()
	a.onUnfitNodes()
	a.onLargestPrefix()
	a.onMissingCopies()
	a.onCertificates()
	a.onUpkeep()
	a.onSettings()
	switch {
	case o.Unavailable+o.ReadOnly+o.Damaged > 0 || o.Restoring:
		severity = apitypes.SeverityOutage
	case len(a.list)+len(o.Warnings) > 0 || o.Etcd.Problem != "" || slices.ContainsFunc(o.Members, func(m Member) bool { return !m.Ready }):
		severity = apitypes.SeverityWarning
	default:
		severity = apitypes.SeverityOK
	}
	// A small cluster may be intended, so this advice raises no warning.
	if more := o.WantedReplicas - len(o.Members); severity == apitypes.SeverityOK && more > 0 {
		a.addJoin(fmt.Sprintf("Each key gets %d copies once the cluster has %[1]d nodes.", o.WantedReplicas), "each")
	}
	return a.list, severity
}

func (a *adviser) add(command, format string, args ...any) {
	a.list = append(a.list, apitypes.Advice{Text: fmt.Sprintf(format, args...), Command: command})
}

// addChange adds a command that goes to the admin port. On another machine, it would change that machine's cluster.
func (a *adviser) addChange(words []string, format string, args ...any) {
	if port := a.sources.AdminPort; port != 0 && port != defaultAdminPort {
		words = append(words, "-admin-port", strconv.Itoa(port))
	}
	a.add(command(words...), "%s On the machine of %s:", fmt.Sprintf(format, args...), a.Node)
}

// NextSteps returns what to do about half-broken nodes, backups and balancers, as the page has it among its advice.
func (o *Cluster) NextSteps() []apitypes.Advice {
	a := &adviser{Cluster: o}
	a.onFaults()
	a.onUpkeep()
	return a.list
}

func (a *adviser) onFaults() {
	for _, f := range a.Faults {
		a.add("", "%s", f.Step)
	}
	for _, m := range a.Members {
		if m.FallsBehind && !a.isBlamed(m) {
			a.add("", "Give %s a faster link or disk, or write less. Until it has caught up, stop no other node.", m.Name)
		}
	}
}

func (a *adviser) onUnfitNodes() {
	for _, m := range a.Members {
		switch {
		case m.State == health.Down:
		case m.State == health.DiskHung:
			a.add("", "Check the disk of %s, which does not answer. The node goes on by itself once it does.", m.Name)
		case m.State == health.ClockAhead:
			a.add(healthCommand(m), "Correct the clock of %s. This command says what else the node needs.", m.Name)
		case m.GaveBack:
			a.add("", "Give %s a larger disk or a lower -weight, and restart it.", m.Name)
		case m.Full:
			a.add("", "Free disk space on %s: delete large values or other files, or grow the disk. Writes resume by themselves.", m.Name)
		case m.State == health.ReadOnly || m.State == health.Serving && !m.Ready:
			a.add(healthCommand(m), "Check the disk of %s. This command says what the node needs.", m.Name)
		}
	}
}

func (a *adviser) onMissingCopies() {
	if a.Damaged > 0 {
		a.add("", "The nodes' logs name the damaged files. A key is repaired once enough intact copies can be reached. If there are none, write or delete the key.")
	}
	if names := a.sources.Forgotten; len(names) > 0 {
		a.addJoin("Too few nodes are left for all copies.", "a")
		a.addChange([]string{"remove", names[0]}, "Or go on with fewer copies.")
	}
	if r := a.Rebalance; r != nil && r.Hold != "" {
		a.addChange([]string{"resume"}, "Moves are %s, so no partition gets a new owner. Let them go on.", r.Hold)
	}
	switch r := a.Rebalance; {
	case len(a.list) > 0 || a.Degraded == 0 || a.Unavailable+a.ReadOnly > 0: // a repair that stalls is a fault, and has its advice
	case r != nil && r.WaitReason != "" && len(a.Moves) == 0:
		a.add("", "The missing copies are not being made: %s.", r.WaitReason)
	default:
		a.add("", "There is nothing to do but wait: the nodes restore the missing copies by themselves.")
	}
}

func (a *adviser) onCertificates() {
	for _, m := range a.Members {
		if end := a.sources.Reports[ring.NodeID(m.ID)].CertificateExpires; !end.IsZero() && end.Sub(a.sources.Now) < certificateNotice {
			a.add(command("certs", m.Name+"="+hostOf(m)), "The certificate of %s, or its CA, is valid only until %s. "+
				"Renew it on the machine that has the CA's key, and copy the new files to the node.", m.Name, end.UTC().Format(time.DateOnly))
		}
	}
}

func (a *adviser) onSettings() {
	if a.ZoneRisk != "" {
		a.add("", "Spread the nodes over three zones or more, and keep three copies or more of each key.")
	}
	if len(a.nodesByTokenDigest) > 1 {
		a.add("", "Give all nodes the same -token-file.")
	}
	if len(a.otherRules) > 0 {
		a.add("", "Give all nodes the same rules for prefixes, and reload them.")
	}
	for _, p := range a.Prefixes {
		if isNearlyFull(p) {
			a.add(command("du", p.Prefix), "Delete keys with the prefix %q, or raise its -quota.", p.Prefix)
		}
	}
}

// addJoin advises to add nodes. which is "a" or "each".
func (a *adviser) addJoin(reason, which string) {
	if a.Secret != "" {
		a.add("", "%s Start %s new node with the -secret and the -initialCluster of the others. It joins by itself.", reason, which)
		return
	}
	if a.Invites() {
		a.add("sudo estorajed invite", "%s Run this on a node, and the line that it prints on %s new machine.", reason, which)
		return
	}
	a.add(a.joinCommand("NAME", "HOST"), "%s Start %s new node with its own NAME and HOST, and the settings of the others.", reason, which)
}

// joinCommand returns the command that starts a node with an empty directory. Its list needs a voter that runs.
func (a *adviser) joinCommand(name, host string) string {
	i := slices.IndexFunc(a.Members, a.votes)
	if i < 0 || a.Members[i].EtcdURL == "" {
		return ""
	}
	voter := a.Members[i]
	scheme, _, _ := strings.Cut(voter.EtcdURL, "://")
	own := scheme + "://" + net.JoinHostPort(host, defaultEtcdPort)
	if i := slices.IndexFunc(a.Members, func(m Member) bool { return m.Name == name }); i >= 0 {
		own = cmp.Or(a.Members[i].EtcdURL, own)
	}
	return command("-name", name, "-host", host, "-add", "-initialCluster", voter.Name+"="+voter.EtcdURL+","+name+"="+own)
}

func healthCommand(m Member) string {
	return command("health", "-url", cmp.Or(m.Scheme, "http")+"://"+m.Address)
}

func hostOf(m Member) string {
	host, _, _ := net.SplitHostPort(m.Address) // a node joins its address from host and port
	return host
}

var plainWord = regexp.MustCompile(`^[A-Za-z0-9_./:,-][A-Za-z0-9_./:,=-]*$`)

// command returns a command line of estorajed, quoted for a shell.
func command(args ...string) string {
	words := []string{"estorajed"}
	for _, arg := range args {
		if !plainWord.MatchString(arg) {
			arg = "'" + strings.ReplaceAll(arg, "'", `'\''`) + "'"
		}
		words = append(words, arg)
	}
	return strings.Join(words, " ")
}
