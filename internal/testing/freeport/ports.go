// Package freeport finds ports for daemons that tests start, stop and start again.
//
// Packages are tested in parallel, each in its own process. Another process could therefore take a free port before the
// daemon starts, or while it restarts. To prevent that, a process claims each port, and holds the claim until it exits.
// The claim is a UDP socket with the same port number, which does not disturb TCP listeners. All ports lie below the
// ephemeral range, which the kernel uses for outgoing connections (32768 and up). Otherwise a client could get a
// daemon's port as its source port. The daemon could then not listen on that port, and a client that dials the port
// could connect to itself.
package freeport

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
)

const (
	minPort         = 12000
	maxPort         = 32000
	attemptsPerPort = 1000
)

// claims holds sockets that stay open until the process ends. Only then may another process take the ports.
var claims struct {
	sync.Mutex
	conns []net.PacketConn
}

// Free finds n ports that are free on all of the hosts. Calls to Free in other processes skip these ports until this
// process exits.
func Free(n int, hosts ...string) (ports []int, err error) {
	for range n * attemptsPerPort {
		if len(ports) == n {
			break
		}
		port := minPort + rand.IntN(maxPort-minPort)
		if tryClaim(port) && isFree(port, hosts) {
			ports = append(ports, port)
		}
	}
	if len(ports) < n {
		return nil, fmt.Errorf("found only %d of the %d requested free ports on %v", len(ports), n, hosts)
	}
	return ports, nil
}

// tryClaim tries to claim the port for this process, and reports whether that succeeded. The claim is kept even if the
// TCP port turns out to be in use, because ports are plentiful.
func tryClaim(port int) bool {
	claim, err := net.ListenPacket("udp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
	if err != nil {
		return false
	}
	claims.Lock()
	defer claims.Unlock()
	claims.conns = append(claims.conns, claim)
	return true
}

func isFree(port int, hosts []string) bool {
	for _, host := range hosts {
		l, err := net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(port)))
		if err != nil {
			return false
		}
		l.Close()
	}
	return true
}
