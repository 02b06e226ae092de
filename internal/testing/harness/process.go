package harness

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// A Process is a program under test. It can be restarted, and all its runs share one log. Its methods are not safe for
// concurrent use, except Log and Ended.
type Process struct {
	LogPath string   // standard output and error of all runs
	Env     []string // in addition to the environment of the test

	process *os.Process
	ended   chan struct{} // closed when the process has ended and was waited for
	State   *os.ProcessState
}

// launch starts the program.
func (p *Process) launch(args []string) error {
	log, err := os.OpenFile(p.LogPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close() // the child has its own file descriptor
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Env = append(os.Environ(), p.Env...)
	cmd.SysProcAttr = endWithParent(syscall.SIGKILL) // the child must not outlive a test that panics
	cmd.SysProcAttr.Setpgid = true                   // Ctrl-C reaches only the parent, which then stops the child
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("launch: %w", err)
	}
	ended := make(chan struct{})
	p.process, p.ended = cmd.Process, ended
	go func() {
		defer close(ended)
		_ = cmd.Wait() // ProcessState is more informative than the error
		p.State = cmd.ProcessState
	}()
	return nil
}

// cancelOnExit returns a context that also ends when the launched process does.
func (p *Process) cancelOnExit(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	ended := p.ended
	go func() {
		select {
		case <-ended:
			cancel(errors.New("the process ended"))
		case <-ctx.Done():
		}
	}()
	return ctx, func() { cancel(nil) }
}

// Ended returns a channel that is closed when the most recently launched process has ended.
func (p *Process) Ended() <-chan struct{} { return p.ended }

// Kill ends the process with SIGKILL, if it runs, and returns when it is gone.
func (p *Process) Kill() {
	if p.process == nil {
		return
	}
	_ = p.process.Signal(syscall.SIGKILL) // it may have ended by itself
	<-p.ended
	p.process = nil
}

// Signal sends a signal to the running process.
func (p *Process) Signal(s syscall.Signal) error { return p.process.Signal(s) }

// Stop sends SIGTERM to the process and returns when it has ended. It returns an error unless the exit code is 0.
func (p *Process) Stop(ctx context.Context) error {
	if err := p.process.Signal(syscall.SIGTERM); err != nil {
		return fmt.Errorf("stop %s: %w\n%s", p.name(), err, p.LogTail())
	}
	code, err := p.Wait(ctx)
	if err != nil {
		return fmt.Errorf("%s did not stop: %w", p.name(), err)
	}
	if code != 0 {
		return fmt.Errorf("%s stopped with exit code %d\n%s", p.name(), code, p.LogTail())
	}
	return nil
}

// name names the process in error messages.
func (p *Process) name() string { return "the process that logs to " + p.LogPath }

// Wait waits until the process has ended by itself and returns its exit code, or -1 if a signal ended it.
func (p *Process) Wait(ctx context.Context) (int, error) {
	select {
	case <-p.ended:
		p.process = nil
		return p.State.ExitCode(), nil
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// PID is the process ID, while the process runs.
func (p *Process) PID() int { return p.process.Pid }

// Running reports whether the process was launched and has not ended.
func (p *Process) Running() bool {
	if p.process == nil {
		return false
	}
	select {
	case <-p.ended:
		return false
	default:
		return true
	}
}

// Freeze suspends all threads, so that the process sends nothing more. It waits until each thread is suspended or is
// blocked in a disk sync. A blocked thread is harmless: when the sync finishes, the kernel suspends the thread before
// it can run any more of the program's code.
func (p *Process) Freeze(ctx context.Context) error {
	if err := p.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	return poll.Await(ctx, func() error {
		threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", p.PID()))
		if err != nil {
			return err
		}
		for _, thread := range threads {
			stat, err := os.ReadFile(thread)
			if err != nil {
				return err
			}
			_, state, _ := strings.Cut(string(stat), ") ")
			if state == "" || !strings.Contains("TD", state[:1]) {
				return fmt.Errorf("%s: %s", thread, stat)
			}
		}
		return nil
	})
}

// Memory returns the current and the peak resident set size of the running process, in bytes.
func (p *Process) Memory() (current, peak int64, err error) { return MemoryOf(p.PID()) }

// MemoryOf is like [Process.Memory], but takes a process ID.
func MemoryOf(pid int) (current, peak int64, err error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, 0, err
	}
	for line := range strings.Lines(string(status)) {
		name, rest, _ := strings.Cut(line, ":")
		kib, _ := strconv.ParseInt(strings.TrimSuffix(strings.TrimSpace(rest), " kB"), 10, 64)
		switch name {
		case "VmRSS":
			current = kib << 10
		case "VmHWM":
			peak = kib << 10
		}
	}
	return current, peak, nil
}

// Log is what the program has printed in all its runs.
func (p *Process) Log() string {
	b, err := os.ReadFile(p.LogPath)
	if err != nil {
		return err.Error()
	}
	return string(b)
}

const logTailBytes = 4 << 10

// LogTail is the end of the log, for error messages.
func (p *Process) LogTail() string {
	log := p.Log()
	if len(log) > logTailBytes {
		return "..." + log[len(log)-logTailBytes:]
	}
	return log
}

// Stutter stops the process for nine tenths of each second, until ctx ends.
func (p *Process) Stutter(ctx context.Context) {
	for ctx.Err() == nil {
		_ = p.Signal(syscall.SIGSTOP) // fails only if the process has ended
		_ = sleep.For(ctx, 900*time.Millisecond)
		_ = p.Signal(syscall.SIGCONT)
		_ = sleep.For(ctx, 100*time.Millisecond)
	}
}

// A SyscallInjector runs strace to inject errors into another process.
type SyscallInjector struct{ cmd *exec.Cmd }

// FailSyncs attaches strace to a process to make system calls fail. The second argument is a comma-separated list of
// system calls. In each thread, the first use of each listed call fails with EIO. Later uses are not affected.
func FailSyncs(pid int, calls string) (*SyscallInjector, error) {
	return inject(pid, calls, "error=EIO:when=1")
}

// DelaySyncs attaches strace to a process, so that each sync takes d longer. It returns once strace is attached.
func DelaySyncs(ctx context.Context, pid int, d time.Duration) (*SyscallInjector, error) {
	return DelayCalls(ctx, pid, "fsync,fdatasync,syncfs", d)
}

// DelayCalls is DelaySyncs for a comma-separated list of any system calls.
func DelayCalls(ctx context.Context, pid int, calls string, d time.Duration) (*SyscallInjector, error) {
	inj, err := inject(pid, calls, fmt.Sprint("delay_enter=", d.Microseconds()))
	if err != nil {
		return nil, err
	}
	return inj, poll.Await(ctx, func() error {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		if strings.Contains(string(status), "TracerPid:\t0") {
			return errors.New("strace is not attached")
		}
		return err
	})
}

func inject(pid int, calls, effect string) (*SyscallInjector, error) {
	cmd := exec.Command("strace", "-f", "-e", "trace="+calls, "-e", "inject="+calls+":"+effect, "-qq", "-o", "/dev/null", "-p", strconv.Itoa(pid))
	cmd.SysProcAttr = endWithParent(syscall.SIGTERM)
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return &SyscallInjector{cmd}, nil
}

// Detach stops strace and leaves the traced process running. It is safe to call more than once.
func (inj *SyscallInjector) Detach() {
	if inj.cmd == nil {
		return
	}
	_ = inj.cmd.Process.Signal(syscall.SIGTERM) // strace may have ended with the traced process
	_ = inj.cmd.Wait()                          // always returns an error, because the signal ends strace
	inj.cmd = nil
}
