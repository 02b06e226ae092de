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

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// Time limits for injecting and healing faults.
const (
	stopTimeout          = 30 * time.Second // from SIGTERM to the exit
	refuseTimeout        = 30 * time.Second // for a node to refuse a data directory that was tampered with
	balancerStartTimeout = 30 * time.Second // from Caddy's start until it answers
	freezeTimeout        = 10 * time.Second // to suspend the nodes' processes before a power cut
	removeTimeout        = time.Minute      // for a removed node to hand over its partitions and exit
	rollbackAge          = 2 * time.Second  // how long a node runs between the backup and the rollback of its directory
)

// The targets struct holds everything that faults act on.
type targets struct {
	members  []*member
	balancer guardedBalancer
	tracers  map[int]*harness.SyscallInjector // the strace processes that make syncs fail, by node index
	undo     []func() error                   // ends the faults of slow.go
	damage   *damageLog
	journal  journalDamage
	logf     func(format string, args ...any) // reports a fault's random details and its outcome
}

// firstNode returns the first node that a fault affects, or nil if it affects no node.
func (t *targets) firstNode(f fault) *member {
	if len(f.nodes) == 0 {
		return nil
	}
	return t.members[f.nodes[0]]
}

// inject starts a fault.
func (t *targets) inject(ctx context.Context, f fault) error {
	first := t.firstNode(f)
	rng := rand.New(rand.NewPCG(f.seed, 0))
	switch f.kind {
	case killed, majorityKilled:
		return t.forEachNode(f, func(m *member) error { m.Kill(); return nil })
	case restarted:
		ctx, cancel := context.WithTimeout(ctx, stopTimeout)
		defer cancel()
		return first.Stop(ctx)
	case paused, majorityPaused:
		return t.forEachNode(f, func(m *member) error { return m.Signal(syscall.SIGSTOP) })
	case isolated, inboundCut, outboundCut, linkCut, oneWayCut, split, allIsolated:
		return cutAll(linksToCut(f, len(t.members)))
	case distant, slowLink, largePacketsLost, slowDisk, slowDisks:
		return t.slowDown(ctx, f)
	case diskFull:
		if err := first.fillDisk(); err != nil || rng.IntN(2) == 0 {
			return err
		}
		first.Kill() // a node must also be able to start with a full disk
		return first.Launch()
	case disksFilled:
		return t.fillAllDisks(ctx, f)
	case syncFailed:
		tracer, err := harness.FailSyncs(first.PID(), "fsync,fdatasync,syncfs")
		t.tracers[first.index] = tracer
		return err
	case powerCut, clusterPowerCut:
		ctx, cancel := context.WithTimeout(ctx, freezeTimeout)
		defer cancel()
		return t.forEachNode(f, func(m *member) error { return m.cutPower(ctx) })
	case filesDamaged:
		return t.damageFiles(first, rng)
	case wiped:
		first.Kill()
		return os.Rename(first.DataPath, first.siblingPath("kept"))
	case diskLost:
		first.Kill()
		return os.RemoveAll(first.DataPath)
	case drained:
		return first.runSubcommand(ctx, "drain")
	case removed:
		return t.remove(ctx, first)
	case rolledBack:
		return t.rollBackDataDir(ctx, first)
	case journalFlipped:
		return t.damageJournal(ctx, first, rng)
	case skewed:
		return first.setSkew(f.skew)
	case restartedWithSkew:
		first.Kill()
		return errors.Join(first.setSkew(f.skew), first.Launch())
	case balancerKilled:
		t.balancer.Kill()
		return nil
	}
	return fmt.Errorf("cannot inject unknown fault %q", f.kind)
}

// heal ends a fault. It does not wait for the nodes to notice.
func (t *targets) heal(ctx context.Context, f fault) error {
	first := t.firstNode(f)
	switch f.kind {
	case killed, majorityKilled, restarted:
		return t.forEachNode(f, func(m *member) error { return m.Launch() })
	case paused, majorityPaused:
		return t.forEachNode(f, func(m *member) error { return m.Signal(syscall.SIGCONT) })
	case isolated, inboundCut, outboundCut, linkCut, oneWayCut, split, allIsolated:
		for _, link := range linksToCut(f, len(t.members)) {
			if err := restoreLinks(link[1]); err != nil {
				return err
			}
		}
		return nil
	case distant, slowLink, largePacketsLost, slowDisk, slowDisks:
		return t.speedUp()
	case diskFull:
		return errors.Join(first.freeSpace(), t.restartIfAsked(ctx, first))
	case disksFilled:
		return errors.Join(t.forEachNode(f, (*member).freeSpace), t.members[f.nodes[1]].Launch())
	case syncFailed: // after a failed sync, the node refuses writes until it is restarted
		t.tracers[first.index].Detach()
		first.Kill()
		return first.Launch()
	case powerCut, clusterPowerCut:
		return t.forEachNode(f, func(m *member) error { return errors.Join(m.disk.Mount(), m.Launch()) })
	case filesDamaged:
		if !first.Running() {
			return first.Launch()
		}
		return nil
	case wiped:
		return t.checkRefusalAndRestore(ctx, first, "empty")
	case diskLost, removed:
		return first.join()
	case drained:
		return first.runSubcommand(ctx, "undrain")
	case rolledBack:
		return t.checkRefusalAndRestore(ctx, first, "an older copy")
	case journalFlipped:
		return t.startWithDamagedJournal(ctx, first)
	case skewed, restartedWithSkew:
		return first.setSkew(0)
	case balancerKilled:
		ctx, cancel := context.WithTimeout(ctx, balancerStartTimeout)
		defer cancel()
		return t.balancer.Start(ctx)
	}
	return fmt.Errorf("cannot heal unknown fault %q", f.kind)
}

// remove removes a node from the cluster, and deletes the node's data directory.
func (t *targets) remove(ctx context.Context, m *member) error {
	if err := m.runSubcommand(ctx, "remove"); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	if code, err := m.Wait(ctx); err != nil || code != exitRemoved {
		return violationf("%s should exit with code %d after its removal; got code %d and error %w\n%s", m, exitRemoved, code, err, m.LogTail())
	}
	return os.RemoveAll(m.DataPath)
}

func (t *targets) forEachNode(f fault, fn func(*member) error) error {
	var errs []error
	for _, i := range f.nodes {
		errs = append(errs, fn(t.members[i]))
	}
	return errors.Join(errs...)
}

// linksToCut returns the pairs {sender, receiver} whose packets the fault drops. f.nodes must not be empty.
func linksToCut(f fault, nodes int) (links [][2]int) {
	affected := map[int]bool{}
	for _, i := range f.nodes {
		affected[i] = true
	}
	a, b := f.nodes[0], f.nodes[min(1, len(f.nodes)-1)]
	for from := range nodes {
		for to := range nodes {
			var drop bool
			switch f.kind {
			case isolated, split:
				drop = affected[from] != affected[to]
			case inboundCut:
				drop = to == a
			case outboundCut:
				drop = from == a
			case linkCut:
				drop = from == a && to == b || from == b && to == a
			case oneWayCut:
				drop = from == a && to == b
			case allIsolated:
				drop = true
			}
			if drop && from != to {
				links = append(links, [2]int{from, to})
			}
		}
	}
	return links
}

func cutAll(links [][2]int) error {
	for _, link := range links {
		if err := cutLink(link[0], link[1]); err != nil {
			return err
		}
	}
	return nil
}

// rollBackDataDir copies a node's directory, lets the node run for a while, and then rolls the directory back to the
// copy.
func (t *targets) rollBackDataDir(ctx context.Context, m *member) error {
	m.Kill()
	if err := runCommand("cp", "-a", "--sparse=always", m.DataPath, m.siblingPath("older")); err != nil {
		return err
	}
	if err := m.Launch(); err != nil {
		return err
	}
	readyCtx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	if err := m.AwaitReady(readyCtx); err != nil {
		return violationf("%s is not ready after its restart: %w", m, err)
	}
	if err := sleep.For(ctx, rollbackAge); err != nil {
		return err
	}
	m.Kill()
	return errors.Join(os.Rename(m.DataPath, m.siblingPath("kept")), os.Rename(m.siblingPath("older"), m.DataPath))
}

// restartIfAsked restarts a node if its /_cluster_status says "start the node again". That can happen when the node's
// etcd ran out of space and did not shut down completely. While the status says only that etcd is not running,
// restartIfAsked waits. Either etcd recovers, or the node asks for a restart.
func (t *targets) restartIfAsked(ctx context.Context, m *member) error {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	needsRestart := false
	_ = poll.Await(ctx, func() error { // a timeout is ignored: campaign.awaitRecovery checks the node's health later
		statusCtx, cancel := context.WithTimeout(ctx, statusTimeout)
		defer cancel()
		resp, err := m.client.Get(statusCtx, "_cluster_status")
		body := string(resp.Body)
		needsRestart = err == nil && strings.Contains(body, "start the node again")
		if err == nil && !needsRestart && strings.Contains(body, "etcd does not run") {
			return errors.New(body)
		}
		return nil
	})
	if !needsRestart {
		return nil
	}
	m.Kill()
	return m.Launch()
}

// checkRefusalAndRestore checks that a node refuses its wiped or rolled-back directory, and then restores the original
// directory.
func (t *targets) checkRefusalAndRestore(ctx context.Context, m *member, dirState string) error {
	ctx, cancel := context.WithTimeout(ctx, refuseTimeout)
	defer cancel()
	serves, err := m.startWithTamperedDir(ctx, dirState)
	if err != nil {
		return err
	}
	if serves {
		m.Kill()
		return violationf("%s serves requests although its data directory is %s", m, dirState)
	}
	return m.restoreDataDir()
}

// restoreDataDir restores the data directory that was set aside before the fault, and starts the node.
func (m *member) restoreDataDir() error {
	return errors.Join(os.RemoveAll(m.DataPath), os.Rename(m.siblingPath("kept"), m.DataPath), m.Launch())
}
