// Package freeport finds ports for daemons that tests start, stop and start again.
//
// A port that was free a moment ago may be taken when the daemon starts, and even more so when it comes back after a
// kill: packages are tested in parallel, each by its own process. So this process claims a port until the process ends.
// The claim is a UDP socket with the same port number, which does not disturb TCP listeners. No port is from the range
// that the kernel gives to outgoing connections (32768 and up). So no client's own socket can occupy such a port, and
// no client can connect to itself there.
package freeport

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
)

const (
	low   = 12000
	high  = 32000
	tries = 1000 // for each port
)

// claims holds sockets that stay open until the process ends. Only then may another process take the ports.
var claims struct {
	sync.Mutex
	held []net.PacketConn
}

// Free finds n ports that are free on all of the hosts. No other process is given them while this process lives.
func Free(n int, hosts ...string) (found []int, err error) {
	for range n * tries {
		if len(found) == n {
			break
		}
		port := low + rand.IntN(high-low)
		if claimed(port) && free(port, hosts) {
			found = append(found, port)
		}
	}
	if len(found) < n {
		return nil, fmt.Errorf("%d of %d free ports found on %v", len(found), n, hosts)
	}
	return found, nil
}

// claimed tries to claim the port for this process, and tells whether that succeeded. A port that turns out not to be
// free stays claimed: there are enough ports.
func claimed(port int) bool {
	claim, err := net.ListenPacket("udp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
	if err != nil {
		return false
	}
	claims.Lock()
	defer claims.Unlock()
	claims.held = append(claims.held, claim)
	return true
}

func free(port int, hosts []string) bool {
	for _, host := range hosts {
		l, err := net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(port)))
		if err != nil {
			return false
		}
		l.Close()
	}
	return true
}
