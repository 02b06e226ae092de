package tether

import (
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// A process is a row of the system's table of processes.
type process struct{ pid, parent, group int }

// A family is the descendants of this process. Where orphans cannot be adopted, it finds them by their process group,
// or remembers them from the last look.
type family struct {
	group int // the command's own process group, or 0
	known map[int]bool
}

// signal sends s to all members, parents first, and returns how many there are. Signal 0 only counts them.
func (f *family) signal(s syscall.Signal) int {
	children := map[int][]int{}
	var queue []int
	for _, p := range processes() {
		children[p.parent] = append(children[p.parent], p.pid)
		if !adoptsOrphans && (f.known[p.pid] || f.group != 0 && p.group == f.group) {
			queue = append(queue, p.pid)
		}
	}
	f.known = map[int]bool{}
	for queue = append(children[os.Getpid()], queue...); len(queue) > 0; queue = queue[1:] {
		if pid := queue[0]; !f.known[pid] {
			f.known[pid] = true
			_ = unix.Kill(pid, s) // it may have ended, or belong to another user
			queue = append(queue, children[pid]...)
		}
	}
	return len(f.known)
}

// reap collects the children that have ended, and reports whether none is left.
func reap(ended func(pid int, status unix.WaitStatus)) (childless bool) {
	for {
		var status unix.WaitStatus
		pid, err := unix.Wait4(-1, &status, unix.WNOHANG, nil)
		if pid <= 0 {
			return err == unix.ECHILD
		}
		ended(pid, status)
	}
}

// killFamily kills all descendants of this process, and returns when they are gone.
func killFamily() {
	var f family
	for f.signal(unix.SIGKILL) > 0 || !reap(func(int, unix.WaitStatus) {}) {
		time.Sleep(tick)
		reap(func(int, unix.WaitStatus) {})
	}
}
