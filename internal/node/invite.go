package node

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/api/apitypes"
	"github.com/estorajed/estorajed/internal/api/errcode"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/security"
)

// An inviter implements api.Inviter. Invitations live only in this node's memory. A join hands over the CA and the
// policy, and changes no membership: the machine then starts its node with -add. So there is nothing to undo.
type inviter struct {
	node *Node

	mu          sync.Mutex    // guards the invitations and their fields
	invitations []*invitation // oldest first
}

type invitation struct {
	secret [sha256.Size]byte // its hash
	name   string            // "" lets the machine choose a name that is free
	made   time.Time
	usedBy apitypes.JoinRequest // zero until the first join
}

const (
	invitationsMax = 1000
	clockSkewMax   = 5 * time.Minute
)

func (v *inviter) Invite(name string) (apitypes.Invitation, error) {
	n := v.node
	if n.caPin() == "" || !n.policy.Held() {
		return apitypes.Invitation{}, errcode.Errorf(errcode.CommandFailed,
			"this cluster was not made by 'estorajed init', or no longer holds its CA's key and its tokens: start further nodes with -add; nothing was done")
	}
	secret := strings.ToLower(rand.Text())
	v.mu.Lock()
	defer v.mu.Unlock()
	v.invitations = append(v.invitations[max(0, len(v.invitations)+1-invitationsMax):], &invitation{secret: sha256.Sum256([]byte(secret)), name: name, made: time.Now()})
	n.logger.Info("made an invitation", "name", name)
	replaces := slices.ContainsFunc(n.view.Load().Members, func(m cluster.Member) bool { return m.Name == name })
	return apitypes.Invitation{Address: n.Address(), CA: n.caPin(), Secret: secret, Replaces: replaces}, nil
}

// caPin returns apitypes.Status.CA.
func (n *Node) caPin() string {
	if n.config.CAFolder == "" {
		return ""
	}
	return n.config.Certificates.Pin()
}

func (v *inviter) Join(ctx context.Context, r apitypes.JoinRequest) (a apitypes.JoinAnswer, err error) {
	n := v.node
	if r.Directory == "" || len(r.Ports) == 0 || len(r.Ports) > 4 {
		return a, errcode.Errorf(errcode.BadRequest, "the body is no request of 'estorajed join'; nothing was done")
	}
	// The second call uses the invitation up. Only who has one can make this node connect to an address.
	if _, err = v.admit(r, false); err == nil {
		err = probePorts(ctx, n.identity.Name, r)
	}
	if err == nil {
		a.Name, err = v.admit(r, true)
	}
	var ca, key []byte
	if err == nil {
		ca, key, err = security.ReadCA(n.config.CAFolder)
	}
	if err != nil {
		return apitypes.JoinAnswer{}, errcode.Errorf(errcode.CommandFailed, "%v", err)
	}
	a.CA, a.CAKey, a.Policy = string(ca), string(key), n.policy.After(0)
	view := n.view.Load()
	up, voters := n.reports(view), n.cluster.Status().Voters
	for _, m := range view.Members {
		if _, isUp := up[m.Node]; !isUp || m.Name == a.Name {
			continue
		}
		at := func(port int) string { return net.JoinHostPort(m.Host, strconv.Itoa(port)) }
		a.Probe = append(a.Probe, at(m.PeerPort))
		if slices.ContainsFunc(voters, func(v cluster.Voter) bool { return v.Name == m.Name && v.Healthy }) {
			a.Voters, a.Probe = append(a.Voters, m.Name+"=https://"+at(m.EtcdPeerPort)), append(a.Probe, at(m.EtcdClientPort), at(m.EtcdPeerPort))
		}
	}
	if a.Voters == nil {
		return apitypes.JoinAnswer{}, errcode.Errorf(errcode.Unavailable, "the cluster's etcd does not answer: see 'estorajed status' on a node, and repeat this command")
	}
	n.logger.Info("a machine has used an invitation, and has the CA's key", "name", a.Name, "host", r.Host)
	return a, nil
}

// admit returns the name with which a machine may join. With use, no other machine may use its invitation afterwards.
func (v *inviter) admit(r apitypes.JoinRequest, use bool) (name string, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	n, secret := v.node, sha256.Sum256([]byte(r.Secret))
	const another = "make another with 'sudo estorajed invite' on a node"
	i := slices.IndexFunc(v.invitations, func(i *invitation) bool { return i.secret == secret })
	if i < 0 {
		return "", fmt.Errorf("%s does not know this invitation, so it is mistyped, or older than that node's last start: %s", n.identity.Name, another)
	}
	invited, skew := v.invitations[i], r.Time.Sub(n.now()).Round(time.Second)
	switch {
	case invited.usedBy.Directory != "" && invited.usedBy.Directory != r.Directory:
		return "", fmt.Errorf("%s has used this invitation, and each is for one machine: %s", invited.usedBy.Name, another)
	case time.Since(invited.made) > apitypes.InvitationLifetime:
		return "", errors.New("this invitation has expired: " + another)
	case skew.Abs() > clockSkewMax:
		return "", fmt.Errorf("this machine's clock differs from the cluster's by %v: correct it, as with 'timedatectl set-ntp true', and repeat this command", skew.Abs())
	case invited.name != "" && r.NameGiven && r.Name != invited.name:
		return "", fmt.Errorf("this invitation is for %s: leave out -name, or %s", invited.name, another)
	case invited.name != "":
		r.Name = invited.name
	}
	if err := v.checkFree(r, invited); err != nil {
		return "", err
	}
	if use {
		invited.usedBy = r
	}
	return r.Name, nil
}

// checkFree returns an error if another machine has the name or the address. Only a named invitation replaces one.
func (v *inviter) checkFree(r apitypes.JoinRequest, invited *invitation) error {
	view := v.node.view.Load()
	others, up := slices.Clone(view.Members), v.node.reports(view)
	for _, i := range v.invitations { // those that are about to be members
		if used := i.usedBy; used.Directory != "" && time.Since(i.made) < apitypes.InvitationLifetime && !slices.Contains(view.Former, used.Name) {
			others = append(others, cluster.Member{Name: used.Name, Directory: used.Directory, Host: used.Host, Port: used.Ports[0]})
		}
	}
	for _, m := range others {
		_, isUp := up[m.Node]
		switch {
		case m.Directory == r.Directory:
		case m.Name == r.Name && invited.name == "":
			return fmt.Errorf("the name %s is taken: add -name with another; or, to replace that node, run 'sudo estorajed invite %[1]s' on a node", m.Name)
		case m.Name == r.Name && isUp:
			return fmt.Errorf("%s is running, so it cannot be replaced: stop it for good, and repeat this command", m.Name)
		case m.Name != r.Name && m.Host == r.Host && m.Port == r.Ports[0]:
			return fmt.Errorf("%s has the address %s: add -host with another; or, to replace that node, run 'sudo estorajed invite %[1]s' on a node", m.Name, m.Host)
		}
	}
	return nil
}

// probePorts returns an error unless this node reaches the joining machine.
func probePorts(ctx context.Context, self string, r apitypes.JoinRequest) error {
	var addresses []string
	for _, port := range r.Ports {
		addresses = append(addresses, net.JoinHostPort(r.Host, strconv.Itoa(port)))
	}
	if err := cluster.Probe(ctx, addresses); err != nil {
		return fmt.Errorf("%s cannot reach this machine at %w: open that in the firewalls, or correct -host, and repeat this command", self, err)
	}
	return nil
}
