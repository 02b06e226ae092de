// Package exclusive acquires resources that only one process can hold: ports and file locks. If another process holds
// the resource, the error names that process.
package exclusive

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// Port listens on a TCP port that was configured by the given command-line flag. An empty bind address means all
// interfaces, as in package net. Errors are one-line messages that tell the user which flag to change.
func Port(ctx context.Context, flag, bind string, port int) (net.Listener, error) {
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", net.JoinHostPort(bind, strconv.Itoa(port)))
	displayAddr := bind
	if bind == "" {
		displayAddr = "all interfaces"
	}
	var dnsErr *net.DNSError
	switch {
	case err == nil:
		return l, nil
	case errors.Is(err, syscall.EADDRINUSE):
		if holder := PortHolder(bind, port); holder != "" {
			return nil, fmt.Errorf("-%s %d is in use on %s by %s: stop that process, or give another -%s", flag, port, displayAddr, holder, flag)
		}
		return nil, fmt.Errorf("-%s %d is in use on %s: stop the process that listens on that port (run '%s' as root to find it), or give another -%s", flag, port, displayAddr, listenersCommand, flag)
	case errors.Is(err, syscall.EACCES):
		return nil, fmt.Errorf("-%s %d needs privileges that this process lacks: give a -%s above 1023", flag, port, flag)
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return nil, fmt.Errorf("-bind %s is not an address of this machine: correct -bind or -host (-bind defaults to -host); if that address is forwarded to this machine (for example by NAT), add -bind '*'", bind)
	case errors.As(err, &dnsErr):
		return nil, fmt.Errorf("-bind %s cannot be resolved: give an address of this machine, or * for all interfaces", bind)
	}
	return nil, fmt.Errorf("-bind %s, -%s %d: %w: give an address of this machine", displayAddr, flag, port, err)
}

// A HeldError says which process has locked a file.
type HeldError struct {
	Holder string // for example "nginx (process 12)"; empty if unknown
}

func (e *HeldError) Error() string {
	if e.Holder == "" {
		return "held by another process"
	}
	return "held by " + e.Holder
}

// Lock takes an exclusive lock on f, which lasts until f is closed. It does not wait for other processes. It returns a
// *HeldError if the file is already locked, and any other error unchanged.
func Lock(f *os.File) error {
	err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return &HeldError{lockHolder(f)}
	}
	return err
}
