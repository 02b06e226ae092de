package daemon

import (
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/estorajed/estorajed/internal/base/socket"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/node/config"
	"github.com/estorajed/estorajed/internal/store/datadir"
)

// settleHost gives a node without -host an address in place of its name, if the cluster does not know that name. A member
// keeps its address while the machine has it.
func settleHost(ctx context.Context, c config.Config, isNameLocal bool) (_ config.Config, err error) {
	if !c.GuessesHost() {
		return c, nil
	}
	registered, bind := net.ParseIP(registeredHost(c)), net.ParseIP(c.Bind)
	switch {
	case registered == nil && !isNameLocal:
		return c, nil
	case bind != nil && !bind.IsUnspecified():
		return c.WithHost(c.Bind), nil
	case registered != nil && HasAddress(registered):
		return c.WithHost(registered.String()), nil
	}
	for _, m := range c.InitialCluster {
		if m.Name == c.Name {
			continue
		}
		var host string
		if host, err = SourceAddress(ctx, net.JoinHostPort(m.Host, strconv.Itoa(m.Port))); err == nil {
			return c.WithHost(host), nil
		}
	}
	return c, fmt.Errorf("this node has no -host, and cannot find its address: %w", err)
}

// registeredHost returns the host by which the cluster knows this node, or "" if the node is no member.
func registeredHost(c config.Config) string {
	if view := datadir.Peek[cluster.View](c.DataPath, datadir.ViewFile); view != nil {
		for _, m := range view.Members {
			if m.Name == c.Name {
				return m.Host
			}
		}
	}
	return ""
}

// SourceAddress returns a lasting address from which this machine reaches the address towards.
func SourceAddress(ctx context.Context, towards string) (string, error) {
	host, _, _ := net.SplitHostPort(towards)
	socket.AwaitName(ctx, host)
	conn, err := new(net.Dialer).DialContext(ctx, "udp", towards) // sends nothing
	if err != nil {
		return "", fmt.Errorf("this machine cannot reach %s (%s)", towards, cluster.ExplainUnreachable(err))
	}
	defer conn.Close()
	source := conn.LocalAddr().(*net.UDPAddr).IP
	if source.To4() != nil || source.IsLoopback() {
		return source.String(), nil
	}
	temporary, noTable := TemporaryAddresses()
	candidates := []string{source.String()}
	if slices.Contains(temporary, source.String()) {
		candidates = slices.DeleteFunc(ownAddresses(source, 64), func(a string) bool { return slices.Contains(temporary, a) })
	}
	if len(candidates) != 1 || noTable != nil || source.IsLinkLocalUnicast() {
		return "", Usagef("add -host with an address that this machine keeps: it reaches the cluster from %s, which may be a temporary one", source)
	}
	return candidates[0], nil
}

// HasAddress reports whether ip is an address of this machine.
func HasAddress(ip net.IP) bool { return ip.IsLoopback() || len(ownAddresses(ip, 128)) > 0 }

// ownAddresses returns this machine's addresses that share so many of 128 bits with ip.
func ownAddresses(ip net.IP, bits int) (list []string) {
	mask := net.CIDRMask(bits, 128)
	addresses, _ := net.InterfaceAddrs() // without them, the user is asked
	for _, a := range addresses {
		if n, ok := a.(*net.IPNet); ok && n.IP.To16().Mask(mask).Equal(ip.To16().Mask(mask)) {
			list = append(list, n.IP.String())
		}
	}
	return list
}

// TemporaryAddresses returns the addresses that this machine gives up within days.
func TemporaryAddresses() ([]string, error) {
	table, err := os.ReadFile("/proc/net/if_inet6")
	return temporaryAddresses(string(table)), err
}

// temporaryAddresses returns the privacy addresses (RFC 8981) in Linux's table of IPv6 addresses.
func temporaryAddresses(table string) (list []string) {
	const flagTemporary = 0x01
	for line := range strings.Lines(table) {
		var address []byte
		var index, length, scope, flags int
		if _, err := fmt.Sscanf(line, "%x %x %x %x %x", &address, &index, &length, &scope, &flags); err == nil && flags&flagTemporary != 0 {
			list = append(list, net.IP(address).String())
		}
	}
	return list
}
