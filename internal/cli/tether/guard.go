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
	g := guard{grace: grace, deadline: time.Duration((<-orders).number), code: codeCutShort, callerGroup: syscall.Getpgrp()}
	if now() < g.deadline-grace {
		if err := g.start(args[2:], environ); err == nil {
			g.watch(orders)
			if g.leftovers > 0 {
				fmt.Fprintf(stderr, "estorajed: warning: ended the processes that the command had left running (%d); they must not outlast the lock\n", g.leftovers)
			}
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
	ending          bool           // the deadline can no longer be extended
	terminated      bool           // SIGTERM was sent
	leftovers       int            // processes that outlived the command, and had to be ended
	own             chan os.Signal // the signals that the guard itself gets
	callerGroup     int
	signals         sieve
}

func (g *guard) start(args, environ []string) error {
	g.own = catchSignals()
	// Go hides an inherited "ignore" of SIGQUIT. A shell ignores both for a background job.
	if interruptIgnored {
		signal.Ignore(unix.SIGINT, unix.SIGQUIT)
	}
	// This program ignores SIGPIPE, and the command would inherit that. A handler is not inherited.
	signal.Notify(make(chan os.Signal, 1), unix.SIGPIPE)
	adoptOrphans()
	runtime.LockOSThread() // the command dies with the thread that started it
	_, noTerminal := foregroundGroup()
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env, cmd.Stdin, cmd.Stdout, cmd.Stderr = environ, os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = endWithParent()
	if noTerminal != nil { // leave at once, so that a signal to the caller's group or session reaches neither process
		_, _ = unix.Setsid()
		cmd.SysProcAttr.Setpgid = true
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	signal.Notify(g.own, unix.SIGINT, unix.SIGQUIT) // again, if they were ignored for the command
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
			g.terminate(unix.SIGKILL)
		case left <= g.grace && !g.terminated:
			g.terminate(unix.SIGTERM)
			g.signal(unix.SIGCONT) // a stopped process cannot clean up
		}
		for _, d := range g.signals.sift(g.peers(), now()) {
			if g.pid != 0 {
				g.forward(d)
			}
		}
		select {
		case <-ticks:
		case <-children:
		case s := <-g.own:
			g.signals.add(s.(syscall.Signal), atGuard, now())
		case o, open := <-orders:
			switch {
			case !open:
				orders = nil
				g.endAfter(0)
			case o.word == orderDeadline && !g.ending:
				g.deadline = time.Duration(o.number)
			case o.word == orderSignal:
				g.signals.add(syscall.Signal(o.number), atCaller, now())
			case o.word == orderSeen:
				g.signals.add(syscall.Signal(o.number), atWitness, now())
			}
		}
	}
}

func (g *guard) terminate(s syscall.Signal) {
	if n := g.signal(s); !g.terminated && g.pid == 0 {
		g.leftovers = n
	}
	g.ending, g.terminated = true, true
}

// peers returns the processes that get a signal if the command does. Outside the caller's group, only a signal to all
// processes reaches the command. The guard alone does not show that, since killall finds it too.
func (g *guard) peers() receiver {
	if group, _ := unix.Getpgid(g.pid); group == g.callerGroup {
		return atWitness
	}
	return atWitness | atGuard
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

// forward passes a signal on as it was sent: to the command alone, or to its group. A script may pass its signals on to
// its children, which must not get them twice.
func (g *guard) forward(d *delivery) {
	if g.group == 0 || d.receivers&atWitness == 0 || unix.Kill(-g.group, d.signal) != nil {
		_ = unix.Kill(g.pid, d.signal) // it may have just ended
	}
}
