package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

const (
	readyWithin = 2 * time.Minute // generous: even with a million keys, a start should take only seconds
	stopWithin  = 2 * time.Minute
	fillConns   = 64
	loadSlack   = time.Minute // how far a load may overrun its Length before it is killed
	loadWithin  = time.Hour   // timeout for a load with a Count but no Length
)

// newDaemon configures a daemon that is pinned to serverCore, but does not start it. Its flags have their defaults,
// except for name, drain delay, ports and data directory.
func (b *bench) newDaemon(name string) (*harness.Daemon, error) {
	dir, err := b.folder(name)
	if err != nil {
		return nil, err
	}
	d, err := harness.New(b.binary, dir, "-name", "bench", "-drain-delay", "0s")
	if err != nil {
		return nil, err
	}
	d.Wrap = b.pinned(serverCore)
	return d, nil
}

// startDaemon starts a daemon and writes the given number of keys.
func (b *bench) startDaemon(ctx context.Context, name string, keys int) (*harness.Daemon, error) {
	d, err := b.newDaemon(name)
	if err != nil {
		return nil, err
	}
	if _, err := start(ctx, d); err != nil {
		return nil, err
	}
	if _, err := b.load(ctx, load{Port: d.Ports.API, Method: http.MethodPost, Conns: fillConns, Count: keys, Value: b.value}); err != nil {
		d.Kill()
		return nil, fmt.Errorf("write the initial keys: %w", err)
	}
	return d, nil
}

// start starts a daemon and returns how long it took until the daemon was ready.
func start(ctx context.Context, d *harness.Daemon) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, readyWithin)
	defer cancel()
	began := time.Now()
	if err := d.Start(ctx); err != nil {
		d.Kill()
		return 0, err
	}
	return time.Since(began), nil
}

// stop stops a daemon gracefully and returns how long that took.
func stop(ctx context.Context, d *harness.Daemon) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, stopWithin)
	defer cancel()
	began := time.Now()
	err := d.Stop(ctx)
	return time.Since(began), err
}

// load runs l in a load generator process that is pinned to generatorCore.
func (b *bench) load(ctx context.Context, l load) (result, error) {
	limit := loadWithin
	if l.Length > 0 {
		limit = l.Length + loadSlack
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	args := append(b.pinned(generatorCore), b.self)
	args = append(args, l.args()...)
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	var out, complaint bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &complaint
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Run(); err != nil {
		return result{}, fmt.Errorf("load generator: %w: %s", err, strings.TrimSpace(complaint.String()))
	}
	var r result
	err := json.Unmarshal(out.Bytes(), &r)
	return r, err
}

// remove deletes a stopped daemon's folder, so that a million files do not stay until the end of the bench.
func remove(d *harness.Daemon) error { return os.RemoveAll(filepath.Dir(d.DataPath)) }
