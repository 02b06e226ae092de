package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

const (
	profileLoadDuration = 5 * time.Second  // how long each load lasts
	profileTimeout      = 10 * time.Second // how long a node may take to write its profile
)

// recordProfile makes three nodes write CPU profiles while they serve the same operations as in the 'cluster'
// benchmark, with TLS and a token. The first SIGUSR1 starts a node's profile, and the second ends it. recordProfile
// merges the profiles into one file for profile-guided optimization.
func (b *bench) recordProfile(ctx context.Context) error {
	// Trace half of the requests, so that the profile covers both traced and untraced ones.
	s := &side{name: "profile", secured: true}
	stop, err := b.startSides(ctx, []*side{s}, "-trace-sample=0.5")
	defer stop()
	if err != nil {
		return err
	}
	if err := s.signal(syscall.SIGUSR1); err != nil {
		return err
	}
	for _, op := range operations() {
		for _, conns := range []int{optimalConns / 4, optimalConns} {
			l := s.withTarget(load{Method: op.method, Eventual: op.eventual, Conns: conns, Keys: sharedKeys, ValueSize: b.valueSize, Duration: profileLoadDuration})
			if op.method == http.MethodPost {
				l.Duration *= 2 // a longer sample, because writes are slower and run more code
			}
			if _, err := b.runLoad(ctx, l); err != nil {
				return err
			}
		}
	}
	for _, l := range []load{
		{Method: http.MethodGet, Mixed: true, Conns: hotCallers, Keys: sharedKeys, ValueSize: b.valueSize},
		{Method: http.MethodPost, Conns: optimalConns, First: keysPerRange, ValueSize: b.valueSize},
		{Method: http.MethodPost, Conns: largeCallers, First: sharedKeys, Keys: largeKeys, ValueSize: 200 << 10},
	} {
		l.Duration = profileLoadDuration
		if _, err := b.runLoad(ctx, s.withTarget(l)); err != nil {
			return err
		}
	}
	if err := s.signal(syscall.SIGUSR1); err != nil {
		return err
	}
	merge := exec.CommandContext(ctx, "go", "tool", "pprof", "-proto", "-output="+b.profilePath)
	for _, server := range s.servers {
		path := filepath.Join(os.TempDir(), fmt.Sprintf("estorajed-%d.pprof", server.cmd.Process.Pid))
		defer os.Remove(path)
		waitCtx, cancel := context.WithTimeout(ctx, profileTimeout)
		err := poll.Await(waitCtx, func() error {
			_, err := os.Stat(path)
			return err
		})
		cancel()
		if err != nil {
			return fmt.Errorf("found no CPU profile; the daemon must be built with '-tags profile': %w", err)
		}
		merge.Args = append(merge.Args, path)
	}
	if out, err := merge.CombinedOutput(); err != nil {
		return fmt.Errorf("merge the profiles: %w\n%s", err, out)
	}
	return nil
}

// signal sends a signal to all servers.
func (s *side) signal(sig syscall.Signal) error {
	for _, server := range s.servers {
		if err := server.cmd.Process.Signal(sig); err != nil {
			return err
		}
	}
	return nil
}
