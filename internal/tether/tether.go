// Package tether runs a command that must have ended by a deadline, together with all that it has started.
//
// A second process of this program, the guard, stands between the caller and the command. The caller keeps moving the
// deadline, and the guard enforces it. So the command also ends in time if the caller is frozen or killed. If the guard
// is killed, the caller ends the command.
//
// On a terminal, the command stays in the caller's process group. So the keyboard, pipelines and job control work as
// they would without the caller. Elsewhere it gets a group of its own, so that it gets each signal once.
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
	orderSignal   = "signal"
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
	// Interrupted is set by Wait if Ctrl-C has killed the command.
	Interrupted bool
}

// Start starts the command. From now on, the signals that this process gets are meant for the command.
func Start(config Config) (*Command, error) {
	// The guard inherits its end under the same number, so that the command gets all of the caller's descriptors.
	ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(ends[1])
	unix.CloseOnExec(ends[0])
	c := &Command{socket: os.NewFile(uintptr(ends[0]), "guard"), signals: catchSignals()}
	c.guard = &exec.Cmd{
		Path: config.Self, Args: append([]string{os.Args[0], GuardCommand, strconv.Itoa(ends[1]), config.Grace.String()}, config.Args...),
		Env: config.Env, Stdin: config.Stdin, Stdout: config.Stdout, Stderr: config.Stderr,
	}
	c.Extend(config.Deadline)
	adoptOrphans()
	if err := c.guard.Start(); err != nil {
		signal.Stop(c.signals)
		c.socket.Close()
		return nil, err
	}
	return c, nil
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
	answered := make(chan error)
	go func() {
		_, err := fmt.Fscanln(c.socket, &code)
		answered <- err
	}()
	for typed := false; ; {
		select {
		case s := <-c.signals:
			if (s == unix.SIGINT || s == unix.SIGQUIT) && inForeground() {
				typed = true // the command has it from the terminal; many programs take a second one as "skip the cleanup"
			} else {
				fmt.Fprintln(c.socket, orderSignal, int(s.(syscall.Signal)))
			}
		case err := <-answered:
			if err != nil {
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

// catchSignals catches the signals that are passed on. Those that are ignored, as under nohup, stay so for the command.
func catchSignals() chan os.Signal {
	list := []os.Signal{unix.SIGHUP, unix.SIGINT, unix.SIGQUIT, unix.SIGTERM, unix.SIGUSR1, unix.SIGUSR2}
	signals := make(chan os.Signal, len(list))
	for _, s := range list {
		if !signal.Ignored(s) {
			signal.Notify(signals, s)
		}
	}
	return signals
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
