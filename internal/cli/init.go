package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/node/daemon"
	"github.com/estorajed/estorajed/internal/node/daemon/setup"

	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/node/config"
	"github.com/estorajed/estorajed/internal/store/datadir"
)

// byInit stands in the first policy in place of a token's name. That policy has no tokens, so nobody but root gets in.
const byInit = "estorajed init"

// initCluster makes a new cluster of this machine, or starts the node that it has made before. The admin token comes
// last, so that a repeated command can show one.
func initCluster(ctx context.Context, in *invocation) error {
	if in.config.Secret != "" {
		return initFromSecret(ctx, in)
	}
	s, err := openSetup(in, !in.config.Add && daemon.Inspect(in.config).HasPolicy)
	if err != nil {
		return err
	}
	defer s.Close()
	if err := s.Locate(ctx, ""); err != nil {
		return err
	}
	var secrets *setup.Secrets
	if s.State != setup.OwnNode {
		secrets = &setup.Secrets{Policy: new(policy.Lost()).Next(new(policy.Policy).Text(), byInit, time.Now())}
		if secrets.CA, secrets.CAKey, err = security.NewClusterCA(); err != nil {
			return err
		}
	}
	if err := s.Commit(secrets); err != nil {
		return err
	}
	if record := datadir.Peek[policy.Record](s.Config.DataPath, datadir.PolicyFile); record != nil && record.By == byInit {
		return s.run(ctx, s.handOut)
	}
	return s.run(ctx, func(ctx context.Context) error {
		if _, _, err := s.await(ctx, func(apitypes.Status) string { return "" }); err != nil {
			return err
		}
		_, err := fmt.Fprintf(in.stdout, "%s was set up before, and goes on with its keys and tokens.\n'sudo estorajed invite' adds a machine, and 'sudo estorajed token NAME -admin' makes an admin token.\n", s.Config.Name)
		return err
	})
}

// initFromSecret stores the flags of a node with -secret, and starts it. It does not wait for the other nodes, which may
// be set up one after the other.
func initFromSecret(ctx context.Context, in *invocation) error {
	file, err := daemon.ReadSecret(in.config)
	if err != nil {
		return usageError{err}
	}
	directory := datadir.Dir{Path: in.config.DataPath, Identity: datadir.PeekIdentity(in.config.DataPath)}
	s, err := openSetup(in, hasCA(in.config, file.Pin) || directory.IsUnused()) // a service may be waiting with a wrong secret
	if err != nil {
		return err
	}
	defer s.Close()
	if err := s.UseSecret(file.Text()); err != nil {
		return err
	}
	if err := s.Commit(nil); err != nil {
		return err
	}
	return s.run(ctx, func(context.Context) error {
		_, err := fmt.Fprintln(in.stdout, "The node has started. It serves once it has found its cluster; 'estorajed health' says what it waits for.")
		return err
	})
}

// handOut prints the admin token, and invitations for two more machines.
func (s *machine) handOut(ctx context.Context) error {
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
		joins = append(joins, "  "+joinLine(s.Config, invitation)+"\n")
	}
	all := token.Prefixes{""}
	secret, err := addToPolicy(ctx, quiet, t, token.Token{Name: "admin", Read: all, Write: all, Admin: true})
	if secret == "" {
		return err
	}
	trial := ""
	if s.File != config.InstalledFile {
		trial = "; add a -dataPath and a -host of its own"
	}
	_, printErr := fmt.Fprintf(s.in.stdout, `%s serves on %s, with TLS and tokens.

For commands on any machine. The admin token is shown only this once:

  %s%s

One line for each further machine, within %s%s:

%s
'sudo estorajed invite' makes more such lines, and 'estorajed token' a token for each team.
`, status.Node, net.JoinHostPort(s.Config.Host, t.url.Port()), export, secret, rules.SpellTime(apitypes.InvitationLifetime), trial, strings.Join(joins, ""))
	return cmp.Or(err, printErr)
}
