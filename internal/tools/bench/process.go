package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

// A process is a child process. It is killed when the bench exits.
type process struct {
	cmd     *exec.Cmd
	logPath string // path of the file that receives stdout and stderr
}

const startTimeout = 30 * time.Second

// spawn starts a command pinned to the given core.
func (b *bench) spawn(ctx context.Context, core int, logPath string, command ...string) (*process, error) {
	file, err := os.Create(logPath)
	if err != nil {
		return nil, err
	}
	defer file.Close() // the child has its own descriptor for the file
	args := append(b.pinPrefix(core), command...)
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Stdout, cmd.Stderr = file, file
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return &process{cmd: cmd, logPath: logPath}, cmd.Start()
}

func (p *process) stop() {
	_ = p.cmd.Process.Kill() // the process may have exited already
	_ = p.cmd.Wait()         // always fails for a killed process
}

// awaitServing waits until url answers with 200.
func (p *process) awaitServing(ctx context.Context, url string) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	err := poll.Await(ctx, func() error {
		_, err := fetch(ctx, url, nil)
		return err
	})
	if err != nil {
		return fmt.Errorf("%s did not start: %w\n%s", p.cmd.Args, err, p.logTail())
	}
	return nil
}

const logTailBytes = 2 << 10 // how much of a process's log an error message includes

func (p *process) logTail() []byte {
	output, _ := os.ReadFile(p.logPath) // best effort: the caller has another error to report
	return output[max(0, len(output)-logTailBytes):]
}

// cpuMillis returns the processor time that the process has used so far, in user and kernel mode.
func (p *process) cpuMillis() (float64, error) {
	// Compute the ID of the process's CPU clock as clock_getcpuclockid(3) does. The times in /proc are too coarse: they
	// advance in steps of 10 ms.
	clock := ^int32(p.cmd.Process.Pid)<<3 | 2
	var used unix.Timespec
	if err := unix.ClockGettime(clock, &used); err != nil {
		return 0, fmt.Errorf("processor time of %s: %w", p.cmd.Args, err)
	}
	return float64(used.Nano()) / float64(time.Millisecond), nil
}
