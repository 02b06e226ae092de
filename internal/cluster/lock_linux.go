package cluster

import "golang.org/x/sys/unix"

// tryLockWAL takes the kind of lock that etcd holds on its WAL files. The tag 'portable' does not change etcd, so it
// does not apply here.
func tryLockWAL(fd uintptr) error {
	return unix.FcntlFlock(fd, unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK})
}
