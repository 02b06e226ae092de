package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// isolate gives the servers' core to one side. It moves the other sides to the generator's core, where their heartbeats
// and leftover work do not disturb the measured servers. Stopping them instead would cause elections when they resume.
func isolate(measured *side, sides []*side) error {
	for _, s := range sides {
		core := generatorCore
		if s == measured {
			core = serverCore
		}
		for _, server := range s.servers {
			if err := moveToCore(server.cmd.Process.Pid, core); err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
		}
	}
	return nil
}

// moveToCore pins all threads of a running process to a core. A new thread inherits the core of its creator, so the
// threads are listed until none is new.
func moveToCore(pid, core int) error {
	if !canPin() {
		return nil
	}
	var set unix.CPUSet
	set.Set(core)
	moved := map[int]bool{}
	for before := -1; before < len(moved); {
		before = len(moved)
		threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
		if err != nil {
			return err
		}
		for _, thread := range threads {
			id, err := strconv.Atoi(thread.Name())
			if err != nil || moved[id] {
				continue
			}
			if err := unix.SchedSetaffinity(id, &set); err != nil && !errors.Is(err, unix.ESRCH) { // ESRCH: the thread has ended
				return fmt.Errorf("move process %d to core %d: %w", pid, core, err)
			}
			moved[id] = true
		}
	}
	return nil
}

const (
	settleInterval = 100 * time.Millisecond
	settleTimeout  = 2 * time.Minute
	settledShare   = 0.2 // servers that use less than this share of a core count as idle
	// writebackDelay is the longest time that an idle daemon waits before it writes its key files.
	writebackDelay = 1200 * time.Millisecond
)

// settle waits until the servers are idle, and have written all key files. It returns the processor time of the work
// that a load has left behind. Idleness alone proves nothing: a node may be waiting for its disk.
func (s *side) settle(ctx context.Context) (work time.Duration, err error) {
	pending := false
	for began := time.Now(); time.Since(began) < settleTimeout; {
		used, err := s.cpuMillisDuring(ctx, settleInterval)
		if err != nil {
			return 0, err
		}
		busy := used >= settledShare*millis(settleInterval)
		if busy || pending {
			work += time.Duration(used * float64(time.Millisecond))
		}
		if busy || s.defersWrites && time.Since(began) < writebackDelay { // a scrape costs processor time, so it comes last
			continue
		}
		if pending, err = s.hasPendingFiles(); err != nil || !pending {
			return work, err
		}
	}
	return 0, fmt.Errorf("the servers are still busy %v after the load", settleTimeout)
}

// hasPendingFiles reports whether any node has a write that is only in its journal.
func (s *side) hasPendingFiles() (bool, error) {
	if !s.defersWrites {
		return false, nil
	}
	for _, server := range s.servers {
		if files, err := scrapeMetric(server.metricsURL, "estorajed_store_pending_files", ""); err != nil || files > 0 {
			return true, err
		}
	}
	return false, nil
}
