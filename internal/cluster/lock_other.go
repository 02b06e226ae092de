//go:build !linux

package cluster

// tryLockWAL takes the kind of lock that etcd holds on its WAL files.
func tryLockWAL(fd uintptr) error { return tryFlock(fd) }
