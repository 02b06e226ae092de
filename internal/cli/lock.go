package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/estorajed/estorajed/internal/node/daemon"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/cli/tether"
	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/node/config"
)

const (
	defaultLease = "30s"
	forever      = time.Duration(-1) // as the value of -wait
	longestStep  = 10 * time.Second
)

var errHeld = errors.New("it is held")

// step is the unit of a lease's schedule. The lease is renewed after each step. If that fails, the command gets SIGTERM
// two steps before the lease runs out, and SIGKILL one step before.
func step(l *client.Lock) time.Duration { return min(l.TTL/10, longestStep) }

// lock runs a command while it holds a lock.
func lock(ctx context.Context, in *invocation) error {
	ttl, wait, err := lockTimes(in)
	if err != nil {
		return err
	}
	conflict, err := strconv.ParseUint(in.args.Last("conflict-exit-code"), 10, 8)
	if in.args.Own["conflict-exit-code"] == nil {
		conflict = exitFailure
	} else if err != nil {
		return usagef("-conflict-exit-code %s is not an exit code: write a number from 0 to 255, such as 75", config.Quote(in.args.Last("conflict-exit-code")))
	}
	if strings.HasPrefix(in.words[1], "-") {
		return usagef("%s stands where the command belongs: write the flags of lock before the key", config.Quote(in.words[1]))
	}
	t, err := findTarget(in)
	if err != nil {
		return err
	}
	host, _ := os.Hostname()
	l := &client.Lock{Pool: t.pool(ctx), Key: in.words[0], TTL: ttl, Holder: fmt.Sprint(host, " ", os.Getpid())}
	defer l.Pool.Close()
	if err := awaitLock(ctx, in, l, wait); err != nil {
		err = fmt.Errorf("cannot take the lock %s: %w; the command was not run", showKey(l.Key), err)
		if errors.Is(err, errHeld) {
			report(in.stderr, err)
			return exitCode(conflict)
		}
		return err
	}
	held := *l             // attempts to take the lock may still use l
	if l.Pool.Len() == 1 { // the node may have been away at the start, and could not name the others
		asking, cancel := context.WithTimeout(ctx, step(l))
		held.Pool = t.pool(asking)
		cancel()
		defer held.Pool.Close()
	}
	if ctx.Err() != nil { // the command would never learn of this signal
		_ = unlock(context.WithoutCancel(ctx), &held) // or else the lease ends it
		return errors.New("interrupted; the command was not run")
	}
	return runLocked(ctx, in, &held)
}

func lockTimes(in *invocation) (ttl, wait time.Duration, err error) {
	args, text := in.args, defaultLease
	for _, name := range []string{"ttl", "wait"} {
		if typed := args.Last(name); rules.LacksUnit(typed) && typed != "0" {
			in.note(fmt.Sprintf("-%s %s has no unit, so it means seconds: %[2]ss", name, typed))
		}
	}
	if args.Own["ttl"] != nil {
		text = args.Last("ttl")
	}
	if ttl, err = rules.ParseTTL(text); err != nil || ttl == 0 {
		return 0, 0, usagef("-ttl %s is not a lease: write a TTL of at least 1s, such as 30s or 5m", config.Quote(text))
	}
	if args.Own["wait"] == nil {
		return ttl, forever, nil
	}
	text = args.Last("wait")
	if wait, err = rules.ParseDuration(text); err != nil {
		wait, err = rules.ParseTTL(text) // bare seconds
	}
	if err != nil || text == "never" {
		return 0, 0, usagef("-wait %s is not a time: write it like 90s or 5m, or 0 to try once", config.Quote(text))
	}
	return ttl, wait, nil
}

// awaitLock takes the lock as soon as it is free.
func awaitLock(ctx context.Context, in *invocation, l *client.Lock, wait time.Duration) error {
	waiting := ctx
	if wait != forever {
		var cancel context.CancelFunc
		waiting, cancel = context.WithTimeout(ctx, wait)
		defer cancel()
	}
	for first := true; ; first = false {
		patience := jobPatience
		if end, limited := waiting.Deadline(); limited {
			patience = max(time.Until(end), requestTimeout)
		}
		attempt, cancel := context.WithTimeout(ctx, patience)
		taken, holder, err := l.TryLock(attempt, wait <= 0)
		cancel()
		switch {
		case ctx.Err() != nil:
			if taken {
				_ = unlock(context.WithoutCancel(ctx), l) // or else the lease ends it
			}
			return errors.New("interrupted")
		case taken:
			return nil
		case err != nil:
			return err
		case waiting.Err() != nil:
			return fmt.Errorf("%w by %.80q", errHeld, holder)
		case first && isTerminal(in.stderr):
			fmt.Fprintf(in.stderr, "estorajed: waiting for the lock %s, which is held by %.80q\n", showKey(l.Key), holder)
		}
		l.AwaitRelease(waiting)
	}
}

// runLocked runs the command, renews the lease meanwhile, and releases the lock afterwards.
func runLocked(ctx context.Context, in *invocation, l *client.Lock) error {
	command, err := tether.Start(tether.Config{
		Self: daemon.Executable(), Args: in.words[1:], Env: slices.Concat(in.environ, []string{"FENCING_TOKEN=" + l.Token}),
		Stdin: in.stdin, Stdout: in.stdout, Stderr: in.stderr, Deadline: l.Expires.Add(-step(l)), Grace: step(l),
	})
	ctx = context.WithoutCancel(ctx) // signals are now the command's business
	if err != nil {
		return cmp.Or(err, unlock(ctx, l))
	}
	renewing, stop := context.WithCancel(ctx)
	renewal := make(chan error)
	go func() { renewal <- keepLock(renewing, l, command) }()
	code, err := command.Wait()
	stop()
	if why := <-renewal; err == tether.ErrCutShort {
		err = fmt.Errorf("cannot keep the lock %s: %w; the command was ended", showKey(l.Key), cmp.Or(why, errors.New("it was not renewed in time")))
	}
	if unlockErr := unlock(ctx, l); unlockErr != nil && err == nil {
		fmt.Fprintf(in.stderr, "estorajed: warning: the lock %s stays until its lease expires: %s\n", showKey(l.Key), printable(unlockErr.Error()))
	}
	if command.Interrupted { // a shell goes on with its script unless its child dies of the Ctrl-C, too
		signal.Reset(os.Interrupt)
		_ = syscall.Kill(os.Getpid(), syscall.SIGINT)
		time.Sleep(time.Second) // the signal may go to another thread
	}
	return cmp.Or(err, error(exitCode(code)))
}

// keepLock renews the lease until ctx ends. It returns the error of a renewal that has not succeeded by then.
func keepLock(ctx context.Context, l *client.Lock, command *tether.Command) error {
	for {
		if sleep.For(ctx, time.Until(l.Expires.Add(step(l)-l.TTL))) != nil {
			return nil
		}
		if err := l.Renew(ctx); err != nil {
			command.End()
			return err
		}
		command.Extend(l.Expires.Add(-step(l)))
	}
}

func unlock(ctx context.Context, l *client.Lock) error {
	ctx, cancel := context.WithTimeout(ctx, min(requestTimeout, l.TTL))
	defer cancel()
	return l.Unlock(ctx)
}

// cutLockedCommand splits the arguments of lock after KEY. All that follows belongs to the command, even flags.
// For other commands, it returns no rest.
func cutLockedCommand(args []string) (own, rest []string) {
	c, _ := lookupCommand("lock")
	for n := range args {
		switch a, _ := config.SplitArgs(args[:n], c.allFlags()); {
		case len(a.Words) > 0 && a.Words[0] != c.name:
			return args, nil
		case len(a.Words) == 2 && args[n] == "--":
			return args[:n], args[n+1:]
		case len(a.Words) == 2:
			return args[:n], args[n:]
		}
	}
	return args, nil
}
