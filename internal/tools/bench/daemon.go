package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

const (
	readyTimeout = 2 * time.Minute // generous: even with a million keys, a start should take only seconds
	stopTimeout  = 2 * time.Minute
	fillConns    = 64          // connections that write the initial keys
	loadSlack    = time.Minute // how far a load may overrun its Duration before it is killed
	loadTimeout  = time.Hour   // timeout for a load with a Count but no Duration
)

// newDaemon configures a daemon that is pinned to serverCore, but does not start it. Its flags have their defaults,
// except for name, drain delay, ports and data directory.
func (b *bench) newDaemon(name string) (*harness.Daemon, error) {
	dir, err := b.makeFolder(name)
	if err != nil {
		return nil, err
	}
	d, err := harness.New(b.binary, dir, "-name", "bench", "-drain-delay", "0s")
	if err != nil {
		return nil, err
	}
	d.Wrap = b.pinPrefix(serverCore)
	return d, nil
}

// timedStart starts a daemon and returns how long it took until the daemon was ready.
func timedStart(ctx context.Context, d *harness.Daemon) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	began := time.Now()
	if err := d.Start(ctx); err != nil {
		d.Kill()
		return 0, err
	}
	return time.Since(began), nil
}

// timedStop stops a daemon gracefully and returns how long that took.
func timedStop(ctx context.Context, d *harness.Daemon) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	began := time.Now()
	err := d.Stop(ctx)
	return time.Since(began), err
}

// runLoad runs l in a load generator process that is pinned to generatorCore.
func (b *bench) runLoad(ctx context.Context, l load) (result, error) {
	timeout := loadTimeout
	if l.Duration > 0 {
		timeout = l.Duration + loadSlack
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	encoded, _ := json.Marshal(l) // numbers and strings can always be encoded
	args := append(b.pinPrefix(generatorCore), b.selfPath, "load", string(encoded))
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Run(); err != nil {
		return result{}, fmt.Errorf("load generator: %w: %s", err, strings.TrimSpace(stderr.String()))
	}
	var r result
	err := json.Unmarshal(stdout.Bytes(), &r)
	return r, err
}

// removeDaemonDir deletes a stopped daemon's folder, so that a million files do not stay until the end of the bench.
func removeDaemonDir(d *harness.Daemon) error { return os.RemoveAll(filepath.Dir(d.DataPath)) }
