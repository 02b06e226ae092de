package main

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

// The addresses of the nodes are fixed when the cluster is created. The first node's address is therefore saved in the
// data folder, so that later runs use the same addresses.
const (
	addressFile        = "first-address"
	legacyFirstAddress = "127.0.0.1" // the first node's address if a cluster has data but no addressFile
	sharedAddress      = "shared"    // in place of an address: all nodes listen on harness.Host
)

// nodeAddresses returns the addresses of the nodes whose data is in dataDir. A new cluster gets consecutive addresses,
// starting at firstAddr. If this machine lacks those loopback addresses, as a Mac does, all nodes share harness.Host.
func nodeAddresses(dataDir, firstAddr string, isLocal func(host string) bool) ([]string, error) {
	file := filepath.Join(dataDir, addressFile)
	b, err := os.ReadFile(file)
	isNew := false
	switch {
	case err == nil:
		firstAddr = strings.TrimSpace(string(b))
	case !errors.Is(err, fs.ErrNotExist):
		return nil, err
	default:
		existing, _ := filepath.Glob(filepath.Join(dataDir, "node_*", "identity"))
		if isNew = len(existing) == 0; !isNew {
			firstAddr = legacyFirstAddress
		}
	}
	list := slices.Repeat([]string{harness.Host}, nodes)
	if firstAddr != sharedAddress {
		address, err := netip.ParseAddr(firstAddr)
		if err != nil {
			return nil, fmt.Errorf("the first node's address %q is not an IP address: pass a valid one with -first, or correct the file %s", firstAddr, file)
		}
		own := consecutive(address)
		if isNew && address.IsLoopback() && slices.ContainsFunc(own, func(host string) bool { return !isLocal(host) }) {
			firstAddr = sharedAddress
		} else {
			list = own
		}
	}
	if len(b) == 0 {
		return list, os.WriteFile(file, []byte(firstAddr+"\n"), 0o600)
	}
	return list, nil
}

func consecutive(address netip.Addr) (list []string) {
	for range nodes {
		list = append(list, address.String())
		address = address.Next()
	}
	return list
}

// isLocalAddress reports whether this machine has the address.
func isLocalAddress(host string) bool {
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err == nil {
		l.Close()
	}
	return !errors.Is(err, syscall.EADDRNOTAVAIL)
}

const (
	portStep  = 10   // distance between the ports of nodes that share an address
	adminPort = 8999 // the daemon's default
)

// newCluster configures a node on each of the hosts. If the nodes share an address, the n-th node adds n*portStep to
// each port. The default ports then stay free for `make run`.
func newCluster(hosts []string, ports harness.Ports, daemon, dataDir string) *harness.Cluster {
	c := harness.NewClusterAt(hosts, ports, daemon, dataDir)
	if hosts[0] != hosts[1] {
		return c
	}
	var members []string
	for i, d := range c.Nodes {
		shift := (i + 1) * portStep
		d.Ports = harness.Ports{API: ports.API + shift, Peer: ports.Peer + shift, EtcdClient: ports.EtcdClient + shift, EtcdPeer: ports.EtcdPeer + shift}
		d.Flags = []string{"-name=" + harness.NodeName(i), "-admin-port=" + strconv.Itoa(adminPort+shift)}
		members = append(members, fmt.Sprintf("%s=http://%s:%d", harness.NodeName(i), d.Host, d.Ports.EtcdPeer))
	}
	for _, d := range c.Nodes {
		d.Flags = append(d.Flags, "-initialCluster="+strings.Join(members, ","))
	}
	return c
}
