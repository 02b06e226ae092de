//go:build !linux

package harness

import "syscall"

// endWithParent returns the default attributes of a child process. This system sends no signal when a parent dies, so
// the parent must stop its children itself.
func endWithParent(syscall.Signal) *syscall.SysProcAttr { return &syscall.SysProcAttr{} }
