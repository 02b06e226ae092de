package harness

import "syscall"

// endWithParent returns the attributes of a child process that gets the signal when its parent dies.
func endWithParent(s syscall.Signal) *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: s} }
