package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

// Time limits for injecting and healing faults.
const (
	stopWithin   = 30 * time.Second // from SIGTERM to the exit
	refuseWithin = 30 * time.Second // for a node to refuse a data directory that was tampered with
	startWithin  = 30 * time.Second // from Caddy's start until it answers
	freezeWithin = 10 * time.Second
	removeWithin = time.Minute     // for a removed node to hand over its partitions and exit
	agedFor      = 2 * time.Second // how long a node runs between the backup and the rollback of its directory
)

// targets holds everything that faults act on.
type targets struct {
	members  []*member
	balancer *harness.Balancer
	tracers  map[int]*harness.SyscallInjector // the strace processes that make syncs fail, by node index
	damage   *damageLog
	journal  journalDamage
	log      func(format string, args ...any) // reports a fault's random details and its outcome
}

// first returns the first node that a fault affects, or nil if it affects no node.
func (s *targets) first(f fault) *member {
	if len(f.nodes) == 0 {
		return nil
	}
	return s.members[f.nodes[0]]
}

// inject starts a fault.
func (s *targets) inject(ctx context.Context, f fault) error {
	first := s.first(f)
	rng := rand.New(rand.NewPCG(f.seed, 0))
	switch f.kind {
	case killed, manyKilled:
		return s.each(f, func(m *member) error { m.Kill(); return nil })
	case restarted:
		ctx, cancel := context.WithTimeout(ctx, stopWithin)
		defer cancel()
		return first.Stop(ctx)
	case paused, manyPaused:
		return s.each(f, func(m *member) error { return m.Signal(syscall.SIGSTOP) })
	case isolated, deaf, mute, linkCut, oneWay, split, allCutOff:
		return cutAll(cuts(f, len(s.members)))
	case diskFull:
		if err := first.fill(); err != nil || rng.IntN(2) == 0 {
			return err
		}
		first.Kill() // a node must also be able to start with a full disk
		return first.Launch()
	case syncFailed:
		tracer, err := harness.FailSyncs(first.PID(), "fsync,fdatasync,syncfs")
		s.tracers[first.number] = tracer
		return err
	case powerCut, powerCutOfAll:
		ctx, cancel := context.WithTimeout(ctx, freezeWithin)
		defer cancel()
		return s.each(f, func(m *member) error { return m.cutPower(ctx) })
	case damaged:
		return s.damageFiles(first, rng)
	case wiped:
		first.Kill()
		return os.Rename(first.DataPath, first.siblingPath("kept"))
	case diskLost:
		first.Kill()
		return os.RemoveAll(first.DataPath)
	case drained:
		return first.command(ctx, "drain")
	case removed:
		return s.remove(ctx, first)
	case rolledBack:
		return s.returnOlderCopy(ctx, first)
	case journalFlipped:
		return s.damageJournal(ctx, first, rng)
	case skewed:
		return first.skew(f.skew)
	case backWithWrongClock:
		first.Kill()
		return errors.Join(first.skew(f.skew), first.Launch())
	case balancerKilled:
		s.balancer.Kill()
		return nil
	}
	return fmt.Errorf("cannot inject unknown fault %q", f.kind)
}

// heal ends a fault. It does not wait for the nodes to notice.
func (s *targets) heal(ctx context.Context, f fault) error {
	first := s.first(f)
	switch f.kind {
	case killed, manyKilled, restarted:
		return s.each(f, func(m *member) error { return m.Launch() })
	case paused, manyPaused:
		return s.each(f, func(m *member) error { return m.Signal(syscall.SIGCONT) })
	case isolated, deaf, mute, linkCut, oneWay, split, allCutOff:
		for _, c := range cuts(f, len(s.members)) {
			if err := join(c[1]); err != nil {
				return err
			}
		}
		return nil
	case diskFull:
		return errors.Join(first.freeSpace(), s.restartIfAsked(ctx, first))
	case syncFailed: // after a failed sync, the node refuses writes until it is restarted
		s.tracers[first.number].Detach()
		first.Kill()
		return first.Launch()
	case powerCut, powerCutOfAll:
		return s.each(f, func(m *member) error { return errors.Join(m.disk.Mount(), m.Launch()) })
	case damaged:
		if !first.Running() {
			return first.Launch()
		}
		return nil
	case wiped:
		return s.restore(ctx, first, "empty")
	case diskLost, removed:
		return first.join()
	case drained:
		return first.command(ctx, "undrain")
	case rolledBack:
		return s.restore(ctx, first, "an older copy")
	case journalFlipped:
		return s.startDamaged(ctx, first)
	case skewed, backWithWrongClock:
		return first.skew(0)
	case balancerKilled:
		ctx, cancel := context.WithTimeout(ctx, startWithin)
		defer cancel()
		return s.balancer.Start(ctx)
	}
	return fmt.Errorf("cannot heal unknown fault %q", f.kind)
}

// remove removes a node from the cluster, and deletes the node's data directory.
func (s *targets) remove(ctx context.Context, m *member) error {
	if err := m.command(ctx, "remove"); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, removeWithin)
	defer cancel()
	if code, err := m.Wait(ctx); err != nil || code != expelled {
		return violationf("%s should exit with code %d after its removal; got code %d and error %w\n%s", m, expelled, code, err, m.LogTail())
	}
	return os.RemoveAll(m.DataPath)
}

func (s *targets) each(f fault, do func(*member) error) error {
	var errs []error
	for _, i := range f.nodes {
		errs = append(errs, do(s.members[i]))
	}
	return errors.Join(errs...)
}

// cuts returns the pairs {sender, receiver} whose packets the fault drops. f.nodes must not be empty.
func cuts(f fault, nodes int) (list [][2]int) {
	struck := map[int]bool{}
	for _, i := range f.nodes {
		struck[i] = true
	}
	a, b := f.nodes[0], f.nodes[min(1, len(f.nodes)-1)]
	for from := range nodes {
		for to := range nodes {
			var is bool
			switch f.kind {
			case isolated, split:
				is = struck[from] != struck[to]
			case deaf:
				is = to == a
			case mute:
				is = from == a
			case linkCut:
				is = from == a && to == b || from == b && to == a
			case oneWay:
				is = from == a && to == b
			case allCutOff:
				is = true
			}
			if is && from != to {
				list = append(list, [2]int{from, to})
			}
		}
	}
	return list
}

func cutAll(list [][2]int) error {
	for _, c := range list {
		if err := cut(c[0], c[1]); err != nil {
			return err
		}
	}
	return nil
}

// returnOlderCopy copies a node's directory, lets the node run for a while, and then rolls the directory back to the
// copy.
func (s *targets) returnOlderCopy(ctx context.Context, m *member) error {
	m.Kill()
	if err := tool("cp", "-a", "--sparse=always", m.DataPath, m.siblingPath("older")); err != nil {
		return err
	}
	if err := m.Launch(); err != nil {
		return err
	}
	ready, cancel := context.WithTimeout(ctx, settleWithin)
	defer cancel()
	if err := m.AwaitReady(ready); err != nil {
		return violationf("%s is not ready after its restart: %w", m, err)
	}
	if err := wait(ctx, agedFor); err != nil {
		return err
	}
	m.Kill()
	return errors.Join(os.Rename(m.DataPath, m.siblingPath("kept")), os.Rename(m.siblingPath("older"), m.DataPath))
}

// restartIfAsked restarts a node if its /_cluster_status says "start the node again". That can happen when the node's
// etcd ran out of space and did not shut down completely. The status may at first say only that etcd is not running. In
// that case, restartIfAsked waits until either etcd recovers or the node asks for a restart.
func (s *targets) restartIfAsked(ctx context.Context, m *member) error {
	ctx, cancel := context.WithTimeout(ctx, settleWithin)
	defer cancel()
	asks := false
	_ = harness.Await(ctx, func() error { // a timeout is ignored: campaign.settle checks the node's health later
		asking, cancel := context.WithTimeout(ctx, statusPatience)
		defer cancel()
		_, _, body, err := m.get(asking, "_cluster_status")
		asks = err == nil && strings.Contains(body, "start the node again")
		if err == nil && !asks && strings.Contains(body, "etcd does not run") {
			return errors.New(body)
		}
		return nil
	})
	if !asks {
		return nil
	}
	m.Kill()
	return m.Launch()
}

// restore checks that a node refuses its wiped or rolled-back directory, and then restores the original directory.
func (s *targets) restore(ctx context.Context, m *member, why string) error {
	ctx, cancel := context.WithTimeout(ctx, refuseWithin)
	defer cancel()
	serves, err := m.startsWithDirectory(ctx, why)
	if err != nil {
		return err
	}
	if serves {
		m.Kill()
		return violationf("%s serves requests although its data directory is %s", m, why)
	}
	return m.restoreDataDir()
}

// restoreDataDir restores the data directory that was set aside before the fault, and starts the node.
func (m *member) restoreDataDir() error {
	return errors.Join(os.RemoveAll(m.DataPath), os.Rename(m.siblingPath("kept"), m.DataPath), m.Launch())
}

// wait returns after d, or when ctx ends.
func wait(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}
