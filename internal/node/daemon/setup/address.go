package setup

import (
	"cmp"
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/base/exclusive"
	"github.com/estorajed/estorajed/internal/base/socket"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/node/config"
	"github.com/estorajed/estorajed/internal/node/daemon"
	"github.com/estorajed/estorajed/internal/store/datadir"
)

const dialTimeout = 5 * time.Second

// Locate settles the node's name and host. Without -host, that is the address from which this machine reaches the
// address towards, or else its only private one. Until Commit, the ports of a new node accept connections.
func (s *Setup) Locate(ctx context.Context, towards string) error {
	c := s.Config
	if s.State == OwnNode && c.Setting("host").IsDefault() { // its list has the address
		return nil
	}
	host, err := chooseHost(ctx, c, towards)
	if err != nil {
		return err
	}
	if s.State == OwnNode {
		return s.move(ctx, host)
	}
	name, err := chooseName(c, host)
	if err != nil {
		return err
	}
	if s.list(name, host, nil); c.Add {
		s.set("add", "false")
	}
	if err := s.parse(); err != nil {
		return err
	}
	for i, name := range []string{"port", "peer-port", "etcd-client-port", "etcd-peer-port"} {
		l, err := exclusive.Port(ctx, name, s.Config.Bind, s.Ports()[i])
		if err != nil {
			return daemon.Usagef("%w", err)
		}
		s.listeners = append(s.listeners, l)
	}
	if err := checkHost(ctx, host, s.listeners[1]); err != nil {
		return err
	}
	if err := s.directory.RecordStart(datadir.Settings{Name: name}); err != nil {
		return daemon.Usagef("%w", err)
	}
	return nil
}

// move gives a node that has run another entry in its list, if its host or its port has changed.
func (s *Setup) move(ctx context.Context, host string) error {
	self := s.Config.Self()
	if self.Name == "" || self.Host == host && (self.Port == s.Config.EtcdPeerPort || !isGiven(s.Config.Setting("etcd-peer-port"))) {
		return nil
	}
	var others []string
	for _, m := range s.Config.InitialCluster {
		if m != self {
			others = append(others, entry(m.Name, m.Host, m.Port))
		}
	}
	s.list(self.Name, host, others)
	if err := s.parse(); err != nil {
		return err
	}
	l, err := exclusive.Port(ctx, "peer-port", s.Config.Bind, 0) // the service may still have its ports
	if err != nil {
		return daemon.Usagef("%w", err)
	}
	defer l.Close()
	return checkHost(ctx, host, l)
}

// Ports returns the ports that other nodes must reach, that of the API first.
func (s *Setup) Ports() []int {
	return []int{s.Config.Port, s.Config.PeerPort, s.Config.EtcdClientPort, s.Config.EtcdPeerPort}
}

func chooseName(c config.Config, host string) (string, error) {
	if c.Name != "" {
		return c.Name, nil
	}
	if net.ParseIP(host).IsLoopback() && c.Setting("dataPath").OnCommandLine() { // a trial's nodes share one machine
		if folder, err := config.ParseNodeName(filepath.Base(c.DataPath)); err == nil && folder != "data" {
			return folder, nil
		}
	}
	hostname, _ := os.Hostname()
	if _, err := config.ParseNodeName(hostname); err != nil {
		return "", daemon.Usagef("the host name %s is not a valid node name (%w): choose a name with -name", config.Quote(hostname), err)
	}
	return hostname, nil
}

// chooseHost keeps a stored address only while this machine has it. A container may get another at each start.
func chooseHost(ctx context.Context, c config.Config, towards string) (string, error) {
	temporary, _ := daemon.TemporaryAddresses() // without the table, none is known
	setting, ip := c.Setting("host"), net.ParseIP(c.Host)
	switch isTemporary := slices.Contains(temporary, ip.String()); {
	case isGiven(setting) && isTemporary:
		return "", daemon.Usagef("%w", setting.WrapError(errors.New("this is a temporary address, which the machine gives up within days: give one that 'ip address' does not call temporary")))
	case isGiven(setting), setting.InFile() && !isTemporary && (ip == nil || daemon.HasAddress(ip) || isForwarded(c)):
		return c.Host, nil
	case towards == "":
		return privateAddress(temporary)
	}
	return daemon.SourceAddress(ctx, towards)
}

// isForwarded reports whether -host may be another machine's address, which forwards the ports to this one.
func isForwarded(c config.Config) bool {
	return c.Setting("bind").InFile() || c.Setting("bind").OnCommandLine()
}

// checkHost returns an error unless a connection to host arrives at l. The node reaches its own etcd that way.
func checkHost(ctx context.Context, host string, l net.Listener) error {
	socket.AwaitName(ctx, host)
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { l.Close() })()
	_, port, _ := net.SplitHostPort(l.Addr().String())
	conn, err := socket.Dial(ctx, net.JoinHostPort(host, port))
	if err != nil {
		return daemon.Usagef("-host %s does not lead to this machine (%s); nothing was changed", config.Quote(host), cluster.ExplainUnreachable(err))
	}
	defer conn.Close()
	accepted, err := l.Accept()
	if err != nil {
		return daemon.Usagef("-host %s leads to another machine; nothing was changed", config.Quote(host))
	}
	return accepted.Close()
}

// virtualInterface matches the interfaces that containers and virtual machines add to their host.
var virtualInterface = regexp.MustCompile(`^(docker|br-|veth|virbr|cni|podman|lxcbr|lxdbr|flannel)`)

// privateAddress returns this machine's only private address. IPv6 counts only if there is none of IPv4.
func privateAddress(temporary []string) (string, error) {
	var v4, v6 []string
	interfaces, _ := net.Interfaces() // without them, the user is asked
	for _, i := range interfaces {
		addresses, _ := i.Addrs()
		for _, a := range addresses {
			switch n, ok := a.(*net.IPNet); {
			case !ok || !n.IP.IsPrivate() || i.Flags&net.FlagUp == 0 || virtualInterface.MatchString(i.Name) || slices.Contains(temporary, n.IP.String()):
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
		return "", daemon.Usagef("add -host with the address by which the other nodes reach this machine; its private addresses are: %s", cmp.Or(strings.Join(v4, ", "), "none"))
	}
	return v4[0], nil
}
