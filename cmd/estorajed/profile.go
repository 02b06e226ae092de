//go:build profile

package main

import (
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/pprof"
	"syscall"
)

// A daemon that is built with '-tags profile' records a CPU profile from one SIGUSR1 to the next. It writes the profile
// to estorajed-PID.pprof in the temporary directory. 'make profile' uses such a build to produce default.pgo, the input
// for profile-guided optimisation.
func init() {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGUSR1)
	go func() {
		for range signals {
			if err := profile(signals, filepath.Join(os.TempDir(), fmt.Sprintf("estorajed-%d.pprof", os.Getpid()))); err != nil {
				fmt.Fprintln(os.Stderr, "profile:", err)
			}
		}
	}()
}

// profile records until the next signal. The file appears at path only when it is complete.
func profile(signals <-chan os.Signal, path string) error {
	f, err := os.Create(path + ".part")
	if err != nil {
		return err
	}
	defer f.Close()
	if err := pprof.StartCPUProfile(f); err != nil {
		return err
	}
	<-signals
	pprof.StopCPUProfile()
	return os.Rename(f.Name(), path)
}
