package cli

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/access/invite"
	"github.com/estorajed/estorajed/internal/api/apitypes"
	"github.com/estorajed/estorajed/internal/client"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/config"
	"github.com/estorajed/estorajed/internal/datadir"
	"github.com/estorajed/estorajed/internal/health"
	"github.com/estorajed/estorajed/internal/overview"
	"github.com/estorajed/estorajed/internal/rules"
	"github.com/estorajed/estorajed/internal/security"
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
	s, err := newSetup(in)
	if err != nil {
		return err
	}
	isOwn := func() bool {
		ca, _, _ := security.ReadCA(in.config.Certificates)
		list, _ := security.ParseCertificates(ca)
		return in.config.Add && slices.ContainsFunc(list, func(c *x509.Certificate) bool { return sha256.Sum256(c.Raw) == pin })
	}
	unreachable := func(err error) error {
		return fmt.Errorf("this machine cannot reach %s (%s): check that the node there runs, and open that port in the firewalls", address, cluster.ExplainUnreachable(err))
	}
	findHost := func() (string, error) { // the address that reaches the inviter
		conn, err := (&net.Dialer{Timeout: requestTimeout}).DialContext(ctx, "tcp", address)
		if err != nil {
			return "", unreachable(err)
		}
		defer conn.Close()
		return conn.LocalAddr().(*net.TCPAddr).IP.String(), nil
	}
	err = s.prepare(ctx, isOwn, findHost, func(d *datadir.Dir) (got secrets, err error) {
		if _, err := findHost(); err != nil {
			return got, err
		}
		fmt.Fprintf(in.stderr, "Asking %s to let %s join.\n", printable(address), s.config.Host)
		inviter := client.New(client.Config{URL: url.URL{Scheme: "https", Host: address}, TLS: pin.ClientConfig(host)})
		defer inviter.CloseIdleConnections()
		inviter.Timeout = changeTimeout
		answer, err := inviter.Join(ctx, apitypes.JoinRequest{
			Secret: invitation.Secret, Directory: d.Identity.Directory, Name: s.config.Name, NameGiven: in.args.Sets("name"), Host: s.config.Host, Ports: s.ports(), Time: time.Now(),
		})
		if err != nil {
			return got, err
		}
		if err := cluster.Probe(ctx, answer.Probe); err != nil {
			return got, fmt.Errorf("this machine cannot reach %w: open that in the firewalls, and repeat this command", err)
		}
		got.ca, got.caKey = []byte(answer.CA), []byte(answer.CAKey)
		return got, cmp.Or(json.Unmarshal(answer.Policy, &got.policy), s.enlist(answer.Name, s.config.Host, answer.Voters))
	})
	if err != nil {
		return err
	}
	if !s.restart {
		in.note("this machine has used an invitation of this cluster before, and goes on as " + s.config.Name + "; this line's invitation and flags are not used")
	}
	return s.run(ctx, s.awaitJoin)
}

// settleTime is how long a member may seem down only because the nodes have yet to hear of each other.
const settleTime = 5 * time.Second

// voterPatience is how long join waits for its share and for etcd's voters, once no partition moves.
const voterPatience = time.Minute

// awaitJoin waits until the cluster is as safe as its nodes allow, and then says how safe that is.
func (s *setup) awaitJoin(ctx context.Context) error {
	var copied time.Time
	_, status, err := s.await(ctx, func(status apitypes.Status) string {
		self := status.Members[slices.IndexFunc(status.Members, func(m apitypes.Member) bool { return m.Name == status.Node })]
		anyDown := slices.ContainsFunc(status.Members, func(m apitypes.Member) bool { return m.State == health.Down && m.DownSeconds > settleTime.Seconds() })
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
		case !anyDown && (status.Degraded > 0 || status.Replicas < min(status.WantedReplicas, len(status.Members))):
			return "copying keys"
		case !anyDown && status.Replicas >= 3 && status.Survives == 0:
			return "waiting for etcd to have three voters"
		}
		return ""
	})
	if err != nil {
		return err
	}
	lines := overview.Merge(status, make([]apitypes.Status, len(status.Members)), time.Now()).Summary()
	if len(status.Members) == 2 {
		lines = append(lines, "Two nodes need each other: add a third.")
	}
	fmt.Fprintf(s.in.stdout, "%s has joined.\n", status.Node)
	for _, line := range lines {
		fmt.Fprintln(s.in.stdout, printable(line))
	}
	return nil
}
