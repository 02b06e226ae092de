package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

// A process was started by the bench and does not outlive it.
type process struct {
	cmd *exec.Cmd
	log string // path of its output
}

const startWithin = 30 * time.Second

// spawn starts a command on a core.
func (b *bench) spawn(ctx context.Context, core int, log string, command ...string) (*process, error) {
	file, err := os.Create(log)
	if err != nil {
		return nil, err
	}
	defer file.Close() // the process has its own copy
	args := append(b.pinned(core), command...)
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Stdout, cmd.Stderr = file, file
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return &process{cmd: cmd, log: log}, cmd.Start()
}

func (p *process) stop() {
	_ = p.cmd.Process.Kill() // it may have ended
	_ = p.cmd.Wait()         // a signal ended it: always an error
}

// serves waits until url answers with 200.
func (p *process) serves(ctx context.Context, url string) error {
	ctx, cancel := context.WithTimeout(ctx, startWithin)
	defer cancel()
	err := harness.Await(ctx, func() error {
		resp, err := http.Get(url)
		if err != nil {
			return err
		}
		if resp.StatusCode != http.StatusOK {
			err = fmt.Errorf("%s says %s", url, resp.Status)
		}
		return errors.Join(err, resp.Body.Close())
	})
	if err != nil {
		said, _ := os.ReadFile(p.log) // err says more than an error here
		return fmt.Errorf("%s does not start: %w\n%s", p.cmd.Args, err, said[max(0, len(said)-logShown):])
	}
	return nil
}

const logShown = 2 << 10 // bytes of a log's end in an error

// cpuMillis returns the processor time that the process has used so far, in its own code and in the kernel.
func (p *process) cpuMillis() (float64, error) {
	clock := ^int32(p.cmd.Process.Pid)<<3 | 2 // as clock_getcpuclockid(3) returns it; /proc counts only in steps of 10 ms
	var used unix.Timespec
	if err := unix.ClockGettime(clock, &used); err != nil {
		return 0, fmt.Errorf("processor time of %s: %w", p.cmd.Args, err)
	}
	return float64(used.Nano()) / float64(time.Millisecond), nil
}
