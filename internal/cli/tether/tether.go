// Package tether runs a command that must have ended by a deadline, together with all that it has started.
//
// A second process of this program, the guard, stands between the caller and the command. The caller keeps moving the
// deadline, and the guard enforces it. So the command also ends in time if the caller is frozen or killed. If the guard
// is killed, the caller ends the command.
//
// On a terminal, the command stays in the caller's process group. So the keyboard, pipelines and job control work as
// they would without the caller. Elsewhere it gets a group of its own.
//
// The command must get each signal once: many programs take a second one as "skip the cleanup". But a signal does not
// tell who else got it. So a third process, the witness, stays in the caller's group and reports its signals. What it
// gets went to the whole group. What the guard gets as well went to every process, as when systemd stops a unit. The
// guard passes on only what has missed the command.
package tether

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// GuardCommand is the first argument of the guard process. The program must pass the others to Guard.
const GuardCommand = "guard-command"

// The caller sends the guard lines of a word and a number. The guard answers once, with the command's exit code.
const (
	orderDeadline = "deadline" // nanoseconds on the clock of now
	orderSignal   = "signal"   // the caller got this signal
	orderSeen     = "seen"     // the witness got this signal
	orderEnd      = "end"
	codeCutShort  = -1
)

// ErrCutShort means that the guard has ended the command, because of its deadline or of End.
var ErrCutShort = errors.New("the command was ended")

// A Config says what to run.
type Config struct {
	Self           string   // this program's executable
	Args, Env      []string // of the command
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	Deadline       time.Time     // of SIGKILL
	Grace          time.Duration // how much earlier SIGTERM is sent
}

// A Command is a running command. Wait must be called once; the other methods may run beside it.
type Command struct {
	guard   *exec.Cmd
	socket  *os.File
	signals chan os.Signal
	witness <-chan int // nil if there is none
	dismiss func()     // ends the witness
	// Interrupted is set by Wait if Ctrl-C has killed the command.
	Interrupted bool
}

// Start starts the command. From now on, the signals that this process gets are meant for the command.
func Start(config Config) (*Command, error) {
	c := &Command{signals: catchSignals()}
	c.witness, c.dismiss = startWitness("/bin/sh", config.Args, config.Env) // first, so that it does not inherit the guard's socket
	if interruptIgnored {                                                   // the guard and the command inherit that, but the command may set a handler
		signal.Ignore(unix.SIGINT)
		defer signal.Notify(c.signals, unix.SIGINT)
	}
	if err := c.startGuard(config); err != nil {
		signal.Stop(c.signals)
		c.dismiss()
		return nil, err
	}
	return c, nil
}

func (c *Command) startGuard(config Config) error {
	// The guard inherits its end under the same number, so that the command gets all of the caller's descriptors.
	ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err != nil {
		return err
	}
	defer unix.Close(ends[1])
	unix.CloseOnExec(ends[0])
	c.socket = os.NewFile(uintptr(ends[0]), "guard")
	c.guard = &exec.Cmd{
		Path: config.Self, Args: append([]string{os.Args[0], GuardCommand, strconv.Itoa(ends[1]), config.Grace.String()}, config.Args...),
		Env: config.Env, Stdin: config.Stdin, Stdout: config.Stdout, Stderr: config.Stderr,
	}
	c.Extend(config.Deadline)
	adoptOrphans()
	if err = c.guard.Start(); err != nil {
		c.socket.Close()
	}
	return err
}

// Extend moves the deadline. It has no effect once the command is being ended.
func (c *Command) Extend(deadline time.Time) {
	// The clock is read first, so a pause in between makes the deadline earlier, not later.
	fmt.Fprintln(c.socket, orderDeadline, int64(now()+time.Until(deadline)))
}

// End sends SIGTERM now, and SIGKILL after the grace.
func (c *Command) End() { fmt.Fprintln(c.socket, orderEnd, 0) }

// Wait passes signals on until the command and all its descendants have ended. It returns the command's exit code, or
// 128 plus the number of the signal that killed it.
func (c *Command) Wait() (code int, err error) {
	defer c.socket.Close()
	defer signal.Stop(c.signals)
	defer c.dismiss()
	answered := make(chan error)
	go func() {
		_, err := fmt.Fscanln(c.socket, &code)
		answered <- err
	}()
	for typed := false; ; {
		select {
		case s := <-c.signals:
			mayBeTyped := (s == unix.SIGINT || s == unix.SIGQUIT) && inForeground()
			if typed = typed || mayBeTyped; c.witness != nil || !mayBeTyped {
				fmt.Fprintln(c.socket, orderSignal, int(s.(syscall.Signal)))
			}
		case s, open := <-c.witness:
			if !open {
				c.witness = nil
			} else if s != 0 {
				fmt.Fprintln(c.socket, orderSeen, s)
			}
		case err := <-answered:
			if err != nil {
				c.dismiss() // or each killed witness would be replaced
				killFamily()
				return 0, errors.New("the process that guarded the command has died, so the command was killed")
			}
			_ = c.guard.Wait() // its answer says all
			if code == codeCutShort {
				return 0, ErrCutShort
			}
			c.Interrupted = (typed || len(c.signals) > 0) && code == 128+int(unix.SIGINT) && inForeground()
			return code, nil
		}
	}
}

// foregroundGroup returns the process group that has this process's terminal. It fails if there is no terminal.
func foregroundGroup() (int, error) {
	tty, err := unix.Open("/dev/tty", unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	defer unix.Close(tty)
	return unix.IoctlGetInt(tty, unix.TIOCGPGRP)
}

func inForeground() bool {
	group, err := foregroundGroup()
	return err == nil && group == syscall.Getpgrp()
}

// now reads a clock that all processes share, and that goes on while the machine sleeps.
func now() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(sharedClock, &t) // it fails only for an unknown clock
	return time.Duration(t.Nano())
}
