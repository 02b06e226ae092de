package cluster

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"slices"
	"syscall"
)

// A RefusalError says why this node cannot take part in the cluster with its current flags and data directory, and what
// to do. Trying again does not help.
type RefusalError struct {
	Reason  string
	Removed bool // the node is no longer a member
	Spent   bool // etcd confirms that other nodes hold all its copies, so its data directory is of no use
}

func (e *RefusalError) Error() string { return e.Reason }

func refuse(format string, args ...any) error {
	return &RefusalError{Reason: fmt.Sprintf(format, args...)}
}

// ExplainUnreachable explains to the operator why a node did not answer.
func ExplainUnreachable(err error) string {
	var dnsErr *net.DNSError
	var netErr net.Error
	switch {
	case errors.As(err, &dnsErr) && dnsErr.IsNotFound:
		return "the name " + dnsErr.Name + " cannot be resolved here: correct it, or make it known to DNS or /etc/hosts"
	case errors.As(err, &dnsErr):
		return "the DNS server does not answer for " + dnsErr.Name
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return "certificate signed by unknown authority: the two nodes have different CAs, from -secret or -certs"
	case errors.Is(err, syscall.ECONNREFUSED):
		return "connection refused: nothing listens there yet"
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH):
		return "no route to the host: check the address and the network"
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded), errors.As(err, &netErr) && netErr.Timeout():
		return "no answer in time: the machine is down, a firewall blocks the connection, or the node is busy"
	}
	for next := errors.Unwrap(err); next != nil; next = errors.Unwrap(err) {
		err = next
	}
	return err.Error()
}

// retryable reports whether the node should try to restart etcd after this error. A restart requires that the cause can
// go away, and that etcd's files are intact. The answer depends on the operation that failed (see [failedOp]):
//
//   - An operation that cannot damage files, such as a read, is retryable after any temporary error.
//   - A write is retryable only if the disk was full. A full disk rejects the new data but damages no earlier writes.
//     The supervisor syncs etcd's files before the restart, which makes the earlier writes durable.
//   - A sync is never retryable, because the kernel may have dropped the data that it could not write.
//   - An unknown operation is never retryable, because it may have been a sync of etcd's write-ahead log.
func retryable(err error) bool {
	var errno syscall.Errno
	if !errors.As(err, &errno) {
		return false
	}
	full := errno == syscall.ENOSPC || errno == syscall.EDQUOT
	switch failedOp(err) {
	case "listen", "open", "read", "readdirent", "stat", "lstat", "mkdir":
		return full || slices.Contains(temporaryErrors(), errno)
	case "write":
		return full
	}
	return false
}

// failedOp returns the operation that failed, or "" if the error does not name it.
func failedOp(err error) string {
	var pathErr *fs.PathError
	var opErr *net.OpError
	switch {
	case errors.As(err, &pathErr):
		return pathErr.Op
	case errors.As(err, &opErr):
		return opErr.Op
	}
	return ""
}

// temporaryErrors lists the errors, besides a full disk, whose cause can be fixed from outside this process.
func temporaryErrors() []syscall.Errno {
	return []syscall.Errno{
		syscall.EIO, syscall.EROFS, syscall.EACCES, syscall.EPERM, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM,
		syscall.EADDRINUSE, syscall.EADDRNOTAVAIL,
	}
}
