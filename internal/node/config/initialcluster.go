package config

import (
	"errors"
	"fmt"
	"net"
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// A Member is one node of -initialCluster.
type Member struct {
	Name string
	Host string
	Port int // etcd's peer port on that node
	TLS  bool
}

// parseMembers parses a list in etcd's format: name=http://host:port,... The scheme https:// selects TLS between nodes.
// Names and addresses must be unique. Spaces, line breaks and superfluous commas are ignored.
func parseMembers(text string) ([]Member, error) {
	var list []Member
	text = regexp.MustCompile(`\s*=\s*`).ReplaceAllString(text, "=")
	for _, part := range strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ';' || unicode.IsSpace(r) }) {
		m, err := parseMember(part)
		if err != nil {
			return nil, err
		}
		for _, other := range list {
			if other.Name == m.Name {
				return nil, fmt.Errorf("node %q is listed twice", m.Name)
			}
			if other.TLS != m.TLS {
				return nil, fmt.Errorf("nodes %q and %q mix http:// and https://: give all nodes the same scheme", other.Name, m.Name)
			}
			if other.Host == m.Host && other.Port == m.Port {
				return nil, fmt.Errorf("nodes %q and %q have the same address, %s: give each its own", other.Name, m.Name, net.JoinHostPort(m.Host, strconv.Itoa(m.Port)))
			}
		}
		list = append(list, m)
	}
	if len(list) > ring.NodesMax {
		return nil, fmt.Errorf("%d nodes; at most %d are allowed", len(list), ring.NodesMax)
	}
	return list, nil
}

// defaultEtcdPeerPort is the port that error messages suggest when an entry of -initialCluster has none.
const defaultEtcdPeerPort = "2380"

func parseMember(part string) (Member, error) {
	name, url, found := strings.Cut(part, "=")
	if !found {
		return Member{}, fmt.Errorf("%s: write name=http://host:2380, with commas between nodes", Quote(part))
	}
	if _, err := ParseNodeName(name); err != nil {
		return Member{}, fmt.Errorf("%s: %w", Quote(part), err)
	}
	scheme, rest, found := strings.Cut(url, "://")
	if !found {
		scheme, rest = "", url
	}
	rest = strings.TrimSuffix(rest, "/")
	h, p, err := parseHostPort(rest)
	if _, hostErr := ParseHost(strings.Trim(rest, "[]")); err != nil && hostErr == nil && !strings.HasSuffix(rest, ":") {
		rest = net.JoinHostPort(strings.Trim(rest, "[]"), defaultEtcdPeerPort) // only the port is missing
		err = fmt.Errorf("write %s=%s://%s", name, scheme, rest)
	}
	useTLS := strings.EqualFold(scheme, "https")
	switch {
	case !useTLS && !strings.EqualFold(scheme, "http"):
		return Member{}, fmt.Errorf("%s: the address must begin with http://: write %s=http://%s", Quote(part), name, rest)
	case err != nil:
		return Member{}, fmt.Errorf("%s: %w", Quote(part), err)
	}
	return Member{Name: name, Host: h, Port: p, TLS: useTLS}, nil
}

// applyInitialCluster takes etcd's peer port from this node's entry in -initialCluster. If -host is not set, the host
// also comes from that entry.
func (c *Config) applyInitialCluster() error {
	if len(c.InitialCluster) == 0 {
		return nil
	}
	if c.Secret != "" && c.Self().Name == "" {
		if err := c.addSelf(); err != nil {
			return err
		}
	}
	self := c.Self()
	if self.Name == "" {
		return c.Setting("initialCluster").WrapError(fmt.Errorf("does not name this node, %q: add it to the list, or set -name to this node's name in the list", c.Name))
	}
	if host := c.Setting("host"); host.rank == rankDefault {
		c.Host, host.Text, host.From = self.Host, self.Host, "-initialCluster"
		c.derive()
	}
	switch etcd := c.Setting("etcd-peer-port"); {
	case etcd.rank == rankDefault:
		c.EtcdPeerPort, etcd.Text, etcd.From = self.Port, strconv.Itoa(self.Port), "-initialCluster"
	case c.EtcdPeerPort != self.Port:
		return etcd.WrapError(fmt.Errorf("-initialCluster sets this node's etcd peer port to %d: use the same port in both flags", self.Port))
	}
	return c.checkPorts()
}

// Self returns this node's entry in -initialCluster, or the zero Member if there is none.
func (c Config) Self() (self Member) {
	for _, m := range c.InitialCluster {
		if m.Name == c.Name {
			self = m
		}
	}
	return self
}

// UsesPeerTLS reports whether nodes speak TLS with each other.
func (c Config) UsesPeerTLS() bool {
	return c.Secret != "" || len(c.InitialCluster) > 0 && c.InitialCluster[0].TLS
}

// checkAdd refuses -add unless -initialCluster names another node.
func (c Config) checkAdd() error {
	if !c.Add || len(c.InitialCluster) > 1 {
		return nil
	}
	return c.Setting("add").WrapError(errors.New("-initialCluster must list this node and at least one node of the cluster to join"))
}

// ClusterSetting returns the value to use for a cluster-wide flag, such as -replicas. If the node may join a cluster and
// the flag is not set, the result is 0, which means "adopt the cluster's value".
func (c Config) ClusterSetting(name string, value int) int {
	if (c.Add || c.Secret != "") && c.Setting(name).rank == rankDefault {
		return 0
	}
	return value
}
