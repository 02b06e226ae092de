package overview

import (
	"cmp"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/estorajed/estorajed/internal/model/apitypes"
)

// The defaults of -etcd-peer-port and -admin-port.
const (
	defaultEtcdPort  = "2380"
	defaultAdminPort = 8999
)

// step makes an advice. No advice has a command that loses keys without asking again.
func step(command, format string, args ...any) apitypes.Advice {
	return apitypes.Advice{Text: fmt.Sprintf(format, args...), Command: command}
}

// changeStep has a command that goes to the admin port. On another machine, it would change that machine's cluster.
func (j *judge) changeStep(words []string, format string, args ...any) apitypes.Advice {
	if j.adminPort != 0 && j.adminPort != defaultAdminPort {
		words = append(words, "-admin-port", strconv.Itoa(j.adminPort))
	}
	return step(command(words...), "%s On the machine of %s:", fmt.Sprintf(format, args...), j.Node)
}

// joinStep advises to add nodes. which is "a" or "each".
func (j *judge) joinStep(reason, which string) apitypes.Advice {
	switch {
	case j.Secret != "":
		return step("", "%s Start %s new node with the -secret and the -initialCluster of the others. It joins by itself.", reason, which)
	case j.Invites():
		return step("sudo estorajed invite", "%s Run this on a node, and the line that it prints on %s new machine.", reason, which)
	}
	return step(j.joinCommand("NAME", "HOST"), "%s Start %s new node with its own NAME and HOST, and the settings of the others.", reason, which)
}

// joinCommand returns the command that starts a node with an empty directory. Its list needs a voter that runs.
func (j *judge) joinCommand(name, host string) string {
	i := slices.IndexFunc(j.Members, j.votes)
	if i < 0 || j.Members[i].EtcdURL == "" {
		return ""
	}
	voter := j.Members[i]
	scheme, _, _ := strings.Cut(voter.EtcdURL, "://")
	own := scheme + "://" + net.JoinHostPort(host, defaultEtcdPort)
	if i := slices.IndexFunc(j.Members, func(m Member) bool { return m.Name == name }); i >= 0 {
		own = cmp.Or(j.Members[i].EtcdURL, own)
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
