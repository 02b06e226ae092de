package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/testing/harness"
)

// keepFaulty switches the drill's fault on and off in its rhythm. The fault is off when keepFaulty returns.
func (r *drillRun) keepFaulty(ctx context.Context, length time.Duration) error {
	period, on := r.drill.period, r.drill.on
	if period == 0 {
		period, on = length, length
	}
	for at := time.Duration(0); at < length; at += period {
		off, err := r.switchOn(ctx)
		if err != nil {
			return err
		}
		if err := errors.Join(r.sleepUntil(ctx, min(at+on, length)), off(), r.sleepUntil(ctx, min(at+period, length))); err != nil {
			return err
		}
	}
	return nil
}

func (r *drillRun) sleepUntil(ctx context.Context, at time.Duration) error {
	return sleep.For(ctx, time.Until(r.from.Add(at)))
}

// switchOn starts the drill's fault, and returns the function that ends it.
func (r *drillRun) switchOn(ctx context.Context) (off func() error, err error) {
	d, m := r.drill, r.members[r.drill.nodes[0]]
	switch d.kind {
	case lossDrill:
		return r.losePackets(d.nodes, d.strength)
	case cpuDrill:
		return limitCPU(ctx, m, r.cgroup, quotaPeriod*time.Duration(d.strength)/100)
	case diskDrill:
		ctx, cancel := context.WithTimeout(ctx, effectTimeout)
		defer cancel()
		tracer, err := harness.DelaySyncs(ctx, m.PID(), time.Duration(d.strength)*time.Millisecond)
		return func() error { tracer.Detach(); return nil }, err
	}
	f := fault{kind: d.fault, nodes: d.nodes}
	return func() error { return r.heal(ctx, f) }, r.inject(ctx, f)
}

// losePackets drops a share of the packets between some nodes and all others, in each direction.
func (t *targets) losePackets(nodes []int, percent int) (off func() error, err error) {
	const table = "table ip loss { chain heard { type filter hook input priority 0; ip saddr %s numgen random mod 100 < %d drop; }; }"
	for _, link := range linksToCut(fault{kind: isolated, nodes: nodes}, len(t.members)) {
		err = errors.Join(err, runNft(link[1], fmt.Sprintf(table, nodeIP(link[0]), percent)))
	}
	return func() (err error) {
		for i := range t.members {
			err = errors.Join(err, runNft(i, "delete table ip loss"))
		}
		return err
	}, err
}

const quotaPeriod = 100 * time.Millisecond // the default of a cgroup

// cgroupOf returns the path of the cgroup (version 1) of the run that has the given directory.
func cgroupOf(dir string) string { return filepath.Join("/sys/fs/cgroup/cpu", filepath.Base(dir)) }

// limitCPU lets a node run for only so long in each quotaPeriod. If the cgroup does not exist, signals imitate it.
func limitCPU(ctx context.Context, m *member, cgroup string, quota time.Duration) (off func() error, err error) {
	if _, err := os.Stat(cgroup); err == nil {
		set := func(file string, n int) error {
			return os.WriteFile(filepath.Join(cgroup, file), []byte(strconv.Itoa(n)), 0)
		}
		return func() error { return set("cpu.cfs_quota_us", -1) }, errors.Join(set("cgroup.procs", m.PID()), set("cpu.cfs_quota_us", int(quota.Microseconds())))
	}
	ctx, cancel := context.WithCancel(ctx)
	var cycles sync.WaitGroup
	cycles.Go(func() {
		for ctx.Err() == nil {
			_ = m.Signal(syscall.SIGSTOP) // fails only if the process has ended
			_ = sleep.For(ctx, quotaPeriod-quota)
			_ = m.Signal(syscall.SIGCONT)
			_ = sleep.For(ctx, quota)
		}
	})
	return func() error { cancel(); cycles.Wait(); return nil }, nil
}
