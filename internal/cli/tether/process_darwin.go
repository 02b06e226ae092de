package tether

import (
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	sharedClock   = unix.CLOCK_MONOTONIC
	adoptsOrphans = false
)

func adoptOrphans() {}

func endWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{} }

func processes() (list []process) {
	table, _ := unix.SysctlKinfoProcSlice("kern.proc.all") // after a failure, the next look tries again
	for _, p := range table {
		list = append(list, process{int(p.Proc.P_pid), int(p.Eproc.Ppid), int(p.Eproc.Pgid)})
	}
	return list
}
