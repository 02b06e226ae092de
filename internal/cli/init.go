package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"regexp"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/api/apitypes"
	"github.com/estorajed/estorajed/internal/config"
	"github.com/estorajed/estorajed/internal/datadir"
	"github.com/estorajed/estorajed/internal/rules"
	"github.com/estorajed/estorajed/internal/security"
)

// byInit stands in the first policy in place of a token's name. That policy has no tokens, so nobody but root gets in.
const byInit = "estorajed init"

// initCluster makes a new cluster of this machine. The admin token comes last, so that a repeated command can show one.
func initCluster(ctx context.Context, in *invocation) error {
	s, err := newSetup(in)
	if err != nil {
		return err
	}
	isUnfinished := func() bool {
		record := datadir.Peek[policy.Record](s.config.DataPath, datadir.PolicyFile)
		return record != nil && record.By == byInit && !in.config.Add
	}
	err = s.prepare(ctx, isUnfinished, privateAddress, func(*datadir.Dir) (got secrets, err error) {
		got.policy = new(policy.Lost()).Next(new(policy.Policy).Text(), byInit, time.Now())
		got.ca, got.caKey, err = security.NewClusterCA()
		return got, err
	})
	if err != nil {
		return err
	}
	return s.run(ctx, s.handOut)
}

// handOut prints the admin token, and invitations for two more machines.
func (s *setup) handOut(ctx context.Context) error {
	t, status, err := s.await(ctx, func(status apitypes.Status) string {
		if !status.Etcd.Connected {
			return "etcd is starting"
		}
		return ""
	})
	if err != nil {
		return err
	}
	quiet := s.local()
	quiet.stderr = io.Discard
	export, err := exportLine(ctx, quiet, t)
	if err != nil {
		return err
	}
	var joins []string
	for range 2 {
		invitation, err := t.node.Invite(ctx, "")
		if err != nil {
			return err
		}
		joins = append(joins, "  "+joinLine(s.config, invitation)+"\n")
	}
	all := token.Prefixes{""}
	secret, err := addToPolicy(ctx, quiet, t, token.Token{Name: "admin", Read: all, Write: all, Admin: true})
	if secret == "" {
		return err
	}
	trial := ""
	if s.file != config.InstalledFile {
		trial = "; add a -dataPath and a -host of its own"
	}
	_, printErr := fmt.Fprintf(s.in.stdout, `%s serves on %s, with TLS and tokens.

For commands on any machine. The admin token is shown only this once:

  %s%s

One line for each further machine, within %s%s:

%s
'sudo estorajed invite' makes more such lines, and 'estorajed token' a token for each team.
`, status.Node, t.url.Host, export, secret, rules.SpellTime(apitypes.InvitationLifetime), trial, strings.Join(joins, ""))
	return cmp.Or(err, printErr)
}

// virtualInterface matches the interfaces that containers and virtual machines add to their host.
var virtualInterface = regexp.MustCompile(`^(docker|br-|veth|virbr|cni|podman|lxcbr|lxdbr|flannel)`)

// privateAddress returns this machine's only private address. IPv6 counts only if there is none of IPv4.
func privateAddress() (string, error) {
	var v4, v6 []string
	interfaces, _ := net.Interfaces() // without them, the user is asked
	for _, i := range interfaces {
		addresses, _ := i.Addrs()
		for _, a := range addresses {
			switch n, ok := a.(*net.IPNet); {
			case !ok || !n.IP.IsPrivate() || i.Flags&net.FlagUp == 0 || virtualInterface.MatchString(i.Name):
			case n.IP.To4() != nil:
				v4 = append(v4, n.IP.String())
			default:
				v6 = append(v6, n.IP.String())
			}
		}
	}
	if v4 == nil {
		v4 = v6
	}
	if len(v4) != 1 {
		return "", usagef("add -host with the address by which the other nodes reach this machine; its private addresses are: %s", cmp.Or(strings.Join(v4, ", "), "none"))
	}
	return v4[0], nil
}
