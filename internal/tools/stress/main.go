// Command stress looks for flaky tests. It repeats the new and changed tests beside a process that takes the cores in
// bursts. Such pauses reorder goroutines as a busy machine does, only more often.
//
// With a command as its arguments, it runs that command once beside the bursts instead.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

func main() {
	if os.Getenv(burstsEnv) != "" {
		takeCores()
		return
	}
	base := flag.String("base", "HEAD", "repeat the tests that differ between this commit and the working tree")
	count := flag.Int("count", 30, "the most runs of each test")
	seconds := flag.Int("seconds", 120, "the time for the repeats; each test runs twice in any case")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	var err error
	switch {
	case *count < 1:
		err = errors.New("-count must be at least 1; nothing was run")
	case flag.NArg() > 0:
		err = besideBursts(command(ctx, flag.Arg(0), flag.Args()[1:]...).Run)
	default:
		err = stress(ctx, *base, budget{*count, time.Duration(*seconds) * time.Second})
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "stress:", err)
		os.Exit(1)
	}
}

func stress(ctx context.Context, base string, limit budget) error {
	changes, err := findChanges(base)
	if err != nil {
		return err
	}
	binaries, err := os.MkdirTemp("", "estorajed-stress-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(binaries)
	var batches []*batch
	for i, c := range changes {
		if len(c.leftOut) > 0 {
			fmt.Printf("%s: left out, as not in 'make test': %s\n", c.dir, strings.Join(c.leftOut, " "))
		}
		if len(c.tests) == 0 {
			continue
		}
		fmt.Printf("%s: %s\n", c.dir, strings.Join(c.tests, " "))
		b := &batch{dir: c.dir, tests: c.tests, binary: fmt.Sprintf("%s/%d.test", binaries, i)}
		if err := command(ctx, "go", "test", "-vet=off", "-c", "-o", b.binary, "./"+b.dir).Run(); err != nil {
			return fmt.Errorf("compile the tests of %s: %w", b.dir, err)
		}
		batches = append(batches, b)
	}
	if len(batches) == 0 {
		fmt.Printf("no test of 'make test' is new or changed since %.8s\n", base)
		return nil
	}
	return besideBursts(func() error { return repeat(ctx, batches, limit) })
}

// command returns a command that shares our output.
func command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	return cmd
}
