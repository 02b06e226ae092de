package tether

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	tick   = 50 * time.Millisecond // between looks at the clock; a timer would not count the machine's sleep
	linger = time.Second           // for what the command leaves behind, such as a tee, to end by itself

	// The exit codes of a shell.
	codeCannotRun = 126
	codeNotFound  = 127
)

type order struct {
	word   string
	number int64
}

// Guard is the main function of the guard process. args are the caller's socket, the grace, and the command.
func Guard(args, environ []string, stderr io.Writer) error {
	if len(args) < 3 {
		return errors.New("too few arguments")
	}
	fd, fdErr := strconv.Atoi(args[0])
	grace, graceErr := time.ParseDuration(args[1])
	if err := errors.Join(fdErr, graceErr); err != nil {
		return err
	}
	unix.CloseOnExec(fd)
	socket := os.NewFile(uintptr(fd), "caller")
	orders := make(chan order)
	go func() {
		defer close(orders)
		for {
			var o order
			if _, err := fmt.Fscanln(socket, &o.word, &o.number); err != nil || o.word == orderEnd {
				return
			}
			orders <- o
		}
	}()
	g := guard{grace: grace, deadline: time.Duration((<-orders).number), code: codeCutShort}
	if now() < g.deadline-grace {
		if err := g.start(args[2:], environ); err == nil {
			g.watch(orders)
		} else {
			fmt.Fprintln(stderr, "estorajed:", err)
			if g.code = codeCannotRun; errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
				g.code = codeNotFound
			}
		}
	}
	fmt.Fprintln(socket, g.code) // the caller may be dead
	return nil
}

type guard struct {
	family
	pid             int // of the command; 0 once it has ended
	code            int
	deadline, grace time.Duration
	ending          bool // the deadline can no longer be extended
	terminated      bool // SIGTERM was sent
}

func (g *guard) start(args, environ []string) error {
	catchSignals() // only those that the caller passes on count
	// This program ignores SIGPIPE, and the command would inherit that. A handler is not inherited.
	signal.Notify(make(chan os.Signal, 1), unix.SIGPIPE)
	adoptOrphans()
	runtime.LockOSThread() // the command dies with the thread that started it
	_, noTerminal := foregroundGroup()
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env, cmd.Stdin, cmd.Stdout, cmd.Stderr = environ, os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = endWithParent()
	cmd.SysProcAttr.Setpgid = noTerminal != nil
	if err := cmd.Start(); err != nil {
		return err
	}
	if g.pid = cmd.Process.Pid; cmd.SysProcAttr.Setpgid {
		g.group = g.pid
	}
	// What stops or kills the caller's whole job must spare the guard. Only a group's leader can fail here.
	_, _ = unix.Setsid()
	return nil
}

// watch returns when the command and all its descendants have ended.
func (g *guard) watch(orders <-chan order) {
	children := make(chan os.Signal, 1)
	signal.Notify(children, unix.SIGCHLD)
	for ticks := time.Tick(tick); ; {
		if childless := reap(g.ended); childless && g.signal(0) == 0 {
			return
		}
		switch left := g.deadline - now(); {
		case left <= 0:
			g.ending, g.terminated = true, true
			g.signal(unix.SIGKILL)
		case left <= g.grace && !g.terminated:
			g.ending, g.terminated = true, true
			g.signal(unix.SIGTERM)
			g.signal(unix.SIGCONT) // a stopped process cannot clean up
		}
		select {
		case <-ticks:
		case <-children:
		case o, open := <-orders:
			switch {
			case !open:
				orders = nil
				g.endAfter(0)
			case o.word == orderDeadline && !g.ending:
				g.deadline = time.Duration(o.number)
			case o.word == orderSignal && g.pid != 0:
				g.forward(syscall.Signal(o.number))
			}
		}
	}
}

// ended notes the end of a child.
func (g *guard) ended(pid int, status unix.WaitStatus) {
	if pid != g.pid {
		return
	}
	switch g.pid = 0; {
	case g.terminated: // even if it exits with 0, its work is not done
	case status.Signaled():
		g.code = 128 + int(status.Signal())
	default:
		g.code = status.ExitStatus()
	}
	g.endAfter(linger)
}

// endAfter makes sure that SIGTERM is sent after d at the latest.
func (g *guard) endAfter(d time.Duration) {
	g.ending, g.deadline = true, min(g.deadline, now()+d+g.grace)
}

// forward passes a signal on. A request to end goes to the command's own group, if it has one: a shell would not act on
// it before its child has ended.
func (g *guard) forward(s syscall.Signal) {
	if g.group != 0 && (s == unix.SIGINT || s == unix.SIGQUIT || s == unix.SIGTERM) && unix.Kill(-g.group, s) == nil {
		return
	}
	_ = unix.Kill(g.pid, s) // it may have just ended
}
