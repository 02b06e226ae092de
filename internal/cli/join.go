package cli

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/node/daemon/setup"

	"github.com/estorajed/estorajed/internal/access/invite"
	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/overview"
	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/node/config"
)

// printInvitation prints the line with which one machine joins.
func printInvitation(ctx context.Context, in *invocation) error {
	name := strings.Join(in.words, "")
	if _, err := config.ParseNodeName(name); len(in.words) > 0 && err != nil {
		return usagef("%s: %w", config.Quote(name), err)
	}
	t, err := findTarget(in)
	if err != nil {
		return err
	}
	invitation, err := t.node.Invite(ctx, name)
	if client.StatusOf(err) == http.StatusUnauthorized {
		return errors.New("only root on a node may invite: run 'sudo estorajed invite' there, without a token")
	} else if err != nil {
		return explainOldNode(err)
	}
	where := "the new machine"
	if invitation.Replaces {
		where = "the machine that replaces " + name + ", with an empty data directory"
	}
	fmt.Fprintf(in.stderr, "Run this on %s, within %s. It works for one machine, and gives it full access.\n", where, rules.SpellTime(apitypes.InvitationLifetime))
	_, err = fmt.Fprintln(in.stdout, joinLine(t.config, invitation))
	return err
}

// joinLine returns the command that uses an invitation.
func joinLine(inviter config.Config, i apitypes.Invitation) string {
	line := "estorajed join " + rules.Quote(i.Address) + " " + rules.Quote(invite.Text(i))
	if inviter.File == config.InstalledFile {
		return "sudo " + line
	}
	return line
}

// join makes this machine a node of the cluster that has invited it.
func join(ctx context.Context, in *invocation) error {
	address := strings.TrimPrefix(in.words[0], "https://")
	host, _, err := net.SplitHostPort(address)
	invitation, isWhole := invite.Parse(config.TrimValue(in.words[1]))
	if err != nil || !isWhole {
		return usagef("the line is incomplete or changed: copy all that 'estorajed init' or 'sudo estorajed invite' has printed; nothing was sent")
	}
	pin, _ := security.ParsePin(invitation.CA) // invite.Parse has checked it
	s, err := openSetup(in, in.config.Add && hasCA(in.config, pin))
	if err != nil {
		return err
	}
	defer s.Close()
	if err := s.Locate(ctx, address); err != nil {
		return err
	}
	var secrets *setup.Secrets
	if s.State == setup.OwnNode {
		in.note("this machine has used an invitation of this cluster before, and goes on as " + s.Config.Name + "; this line's invitation is not used")
	} else if secrets, err = s.redeem(ctx, address, pin.ClientConfig(host), invitation.Secret); err != nil {
		return err
	}
	if err := s.Commit(secrets); err != nil {
		return err
	}
	return s.run(ctx, s.awaitJoin)
}

// redeem uses an invitation at the node that has made it.
func (s *machine) redeem(ctx context.Context, address string, trust *tls.Config, invitation string) (*setup.Secrets, error) {
	if err := cluster.Probe(ctx, []string{address}); err != nil {
		return nil, fmt.Errorf("this machine cannot reach %w: check that the node there runs, and open that port in the firewalls", err)
	}
	fmt.Fprintf(s.in.stderr, "Asking %s to let %s join.\n", printable(address), s.Config.Host)
	inviter := client.New(client.Config{URL: url.URL{Scheme: "https", Host: address}, TLS: trust})
	defer inviter.CloseIdleConnections()
	inviter.Timeout = changeTimeout
	answer, err := inviter.Join(ctx, apitypes.JoinRequest{
		Secret: invitation, Directory: s.Directory(), Name: s.Config.Name, NameGiven: s.in.args.Sets("name"), Host: s.Config.Host, Ports: s.Ports(), Time: time.Now(),
	})
	if err != nil {
		return nil, err
	}
	if err := cluster.Probe(ctx, answer.Probe); err != nil {
		return nil, fmt.Errorf("this machine cannot reach %w: open that in the firewalls, and repeat this command", err)
	}
	s.Join(answer.Name, answer.Voters)
	secrets := &setup.Secrets{CA: []byte(answer.CA), CAKey: []byte(answer.CAKey)}
	return secrets, json.Unmarshal(answer.Policy, &secrets.Policy)
}

// settleTime is how long a member may seem down only because the nodes have yet to hear of each other.
const settleTime = 5 * time.Second

// voterPatience is how long join waits for its share and for etcd's voters, once no partition moves.
const voterPatience = time.Minute

// awaitJoin waits until the cluster is as safe as its nodes allow, and then says how safe that is.
func (s *machine) awaitJoin(ctx context.Context) error {
	var copied time.Time
	_, status, err := s.await(ctx, func(status apitypes.Status) string {
		self := status.Members[slices.IndexFunc(status.Members, func(m apitypes.Member) bool { return m.Name == status.Node })]
		anyDown := slices.ContainsFunc(status.Members, func(m apitypes.Member) bool { return m.State == health.Down && m.DownSeconds > settleTime.Seconds() })
		// After a rescue, the copies of the lost nodes count as missing until there are enough nodes again.
		isFilling := status.Degraded > 0 && (len(status.Members) >= status.WantedReplicas || slices.ContainsFunc(status.Members, func(m apitypes.Member) bool { return m.Incomplete > 0 }))
		switch r := status.Rebalance; {
		case r != nil && (r.Hold != "" || r.Left > 0 && anyDown && r.WaitReason != ""):
			return ""
		case r != nil && r.Left > 0:
			copied = time.Time{}
			return fmt.Sprintf("copying keys; %d partitions are left", r.Left)
		case copied.IsZero():
			copied = time.Now()
		}
		switch {
		case time.Since(copied) > voterPatience:
		case self.Partitions == 0 || !anyDown && len(status.Moves) > 0:
			return "waiting for this node's share of the keys"
		case !anyDown && (isFilling || status.Replicas < min(status.WantedReplicas, len(status.Members))):
			return "copying keys"
		case !anyDown && status.Replicas >= 3 && status.Survives == 0 && len(status.Faults) == 0:
			return "waiting for etcd to have three voters"
		}
		return ""
	})
	if err != nil {
		return err
	}
	lines := overview.Merge(status, make([]apitypes.Status, len(status.Members)), time.Now(), 0).Summary()
	if len(status.Members) == 2 {
		lines = append(lines, "Two nodes need each other: add a third.")
	}
	fmt.Fprintf(s.in.stdout, "%s has joined.\n", status.Node)
	for _, line := range lines {
		fmt.Fprintln(s.in.stdout, printable(line))
	}
	fmt.Fprintf(s.in.stdout, "\nSo that commands go on when a node is down, keep this with the line from init:\n\n  export %s=%s\n", config.URLVariable, rules.Quote(rosterOf(status).urls()))
	return nil
}
