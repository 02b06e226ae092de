// Package invite lets machines join a cluster that holds its CA's key and its policy.
//
// Invitations live only in the inviting node's memory. A join hands over the CA and the policy, and changes no
// membership: the machine then starts its node with -add. So there is nothing to undo.
package invite

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/errcode"
)

// Config configures an Inviter. All fields are required.
type Config struct {
	Name    string // of this node
	Address string // of its API
	// Members returns the cluster's members, and the names of the nodes that were removed.
	Members func() (members []Member, former []string)
	Policy  Policy
	Pin     func() string // the CA's hash, or "" if this node lacks the CA's key
	ReadCA  func() (certificate, key []byte, err error)
	Probe   func(ctx context.Context, addresses []string) error // fails unless all accept connections
	Now     func() time.Time                                    // by the median of the nodes' clocks
	OnMade  func(name string)
	OnUsed  func(name, host string)
}

// A Member is a node of the cluster.
type Member struct {
	Name, Directory, Host                        string
	Port, PeerPort, EtcdClientPort, EtcdPeerPort int
	Up                                           bool
	Votes                                        bool // it is a healthy voter
}

// A Policy is the node's copy of the cluster's tokens and rules; see access.Holder.
type Policy interface {
	Held() bool
	After(serial uint64) []byte
}

// An Inviter implements api.Inviter.
type Inviter struct {
	config Config

	mu          sync.Mutex    // guards the invitations and their fields
	invitations []*invitation // oldest first
}

// New returns an Inviter without invitations.
func New(c Config) *Inviter { return &Inviter{config: c} }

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

// Invite makes an invitation. If name is not empty, the machine gets that name, and replaces a member that has it.
func (v *Inviter) Invite(name string) (apitypes.Invitation, error) {
	if v.config.Pin() == "" || !v.config.Policy.Held() {
		return apitypes.Invitation{}, errcode.Errorf(errcode.CommandFailed,
			"this cluster was not made by 'estorajed init', or no longer holds its CA's key and its tokens: start further nodes with -add; nothing was done")
	}
	secret := strings.ToLower(rand.Text())
	v.mu.Lock()
	defer v.mu.Unlock()
	v.invitations = append(v.invitations[max(0, len(v.invitations)+1-invitationsMax):], &invitation{secret: sha256.Sum256([]byte(secret)), name: name, made: time.Now()})
	v.config.OnMade(name)
	members, _ := v.config.Members()
	replaces := slices.ContainsFunc(members, func(m Member) bool { return m.Name == name })
	return apitypes.Invitation{Address: v.config.Address, CA: v.config.Pin(), Secret: secret, Replaces: replaces}, nil
}

// Join checks an invitation, and returns what the machine needs to start its node.
func (v *Inviter) Join(ctx context.Context, r apitypes.JoinRequest) (a apitypes.JoinAnswer, err error) {
	if r.Directory == "" || len(r.Ports) == 0 || len(r.Ports) > 4 {
		return a, errcode.Errorf(errcode.BadRequest, "the body is no request of 'estorajed join'; nothing was done")
	}
	// The second call uses the invitation up. Only who has one can make this node connect to an address.
	if _, err = v.admit(r, false); err == nil {
		err = v.probePorts(ctx, r)
	}
	if err == nil {
		a.Name, err = v.admit(r, true)
	}
	var ca, key []byte
	if err == nil {
		ca, key, err = v.config.ReadCA()
	}
	if err != nil {
		return apitypes.JoinAnswer{}, errcode.Errorf(errcode.CommandFailed, "%v", err)
	}
	a.CA, a.CAKey, a.Policy = string(ca), string(key), v.config.Policy.After(0)
	members, _ := v.config.Members()
	for _, m := range members {
		if !m.Up || m.Name == a.Name {
			continue
		}
		at := func(port int) string { return net.JoinHostPort(m.Host, strconv.Itoa(port)) }
		a.Probe = append(a.Probe, at(m.PeerPort))
		if m.Votes {
			a.Voters, a.Probe = append(a.Voters, m.Name+"=https://"+at(m.EtcdPeerPort)), append(a.Probe, at(m.EtcdClientPort), at(m.EtcdPeerPort))
		}
	}
	if a.Voters == nil {
		return apitypes.JoinAnswer{}, errcode.Errorf(errcode.Unavailable, "the cluster's etcd does not answer: see 'estorajed status' on a node, and repeat this command")
	}
	v.config.OnUsed(a.Name, r.Host)
	return a, nil
}

// admit returns the name with which a machine may join. With use, no other machine may use its invitation afterwards.
func (v *Inviter) admit(r apitypes.JoinRequest, use bool) (name string, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	secret := sha256.Sum256([]byte(r.Secret))
	const another = "make another with 'sudo estorajed invite' on a node"
	i := slices.IndexFunc(v.invitations, func(i *invitation) bool { return i.secret == secret })
	if i < 0 {
		return "", fmt.Errorf("%s does not know this invitation, so it is mistyped, or older than that node's last start: %s", v.config.Name, another)
	}
	invited, skew := v.invitations[i], r.Time.Sub(v.config.Now()).Round(time.Second)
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
func (v *Inviter) checkFree(r apitypes.JoinRequest, invited *invitation) error {
	others, former := v.config.Members()
	for _, i := range v.invitations { // those that are about to be members
		if used := i.usedBy; used.Directory != "" && time.Since(i.made) < apitypes.InvitationLifetime && !slices.Contains(former, used.Name) {
			others = append(others, Member{Name: used.Name, Directory: used.Directory, Host: used.Host, Port: used.Ports[0]})
		}
	}
	for _, m := range others {
		switch {
		case m.Directory == r.Directory:
		case m.Name == r.Name && invited.name == "":
			return fmt.Errorf("the name %s is taken: add -name with another; or, to replace that node, run 'sudo estorajed invite %[1]s' on a node", m.Name)
		case m.Name == r.Name && m.Up:
			return fmt.Errorf("%s is running, so it cannot be replaced: stop it for good, and repeat this command", m.Name)
		case m.Name != r.Name && m.Host == r.Host && m.Port == r.Ports[0]:
			return fmt.Errorf("%s has the address %s: add -host with another; or, to replace that node, run 'sudo estorajed invite %[1]s' on a node", m.Name, m.Host)
		}
	}
	return nil
}

// probePorts returns an error unless this node reaches the joining machine.
func (v *Inviter) probePorts(ctx context.Context, r apitypes.JoinRequest) error {
	var addresses []string
	for _, port := range r.Ports {
		addresses = append(addresses, net.JoinHostPort(r.Host, strconv.Itoa(port)))
	}
	if err := v.config.Probe(ctx, addresses); err != nil {
		return fmt.Errorf("%s cannot reach this machine at %w: open that in the firewalls, or correct -host, and repeat this command", v.config.Name, err)
	}
	return nil
}

// Text returns an invitation as one word: the CA's hash, and then the secret.
func Text(i apitypes.Invitation) string { return strings.TrimPrefix(i.CA, "sha256:") + i.Secret }

var textForm = regexp.MustCompile(`^([0-9a-f]{64})([a-z2-7]{26})$`)

// Parse is the inverse of Text.
func Parse(text string) (i apitypes.Invitation, ok bool) {
	parts := textForm.FindStringSubmatch(strings.ToLower(text))
	if parts == nil {
		return i, false
	}
	return apitypes.Invitation{CA: "sha256:" + parts[1], Secret: parts[2]}, true
}
