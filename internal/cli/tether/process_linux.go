package tether

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	sharedClock   = unix.CLOCK_BOOTTIME
	adoptsOrphans = true
)

// adoptOrphans makes this process the parent of each descendant whose parent ends. So not even a daemon gets away.
func adoptOrphans() { _ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) } // Linux has it since 3.4

func endWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: unix.SIGKILL} }

func processes() (list []process) {
	entries, _ := os.ReadDir("/proc") // the guard was started from there
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		stat, _ := os.ReadFile("/proc/" + e.Name() + "/stat") // empty if the process has just ended
		p, state := process{pid: pid}, ""
		afterName := stat[bytes.LastIndexByte(stat, ')')+1:] // the name may hold any byte
		if _, err := fmt.Sscan(string(afterName), &state, &p.parent, &p.group); err == nil {
			list = append(list, p)
		}
	}
	return list
}
