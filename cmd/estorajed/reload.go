package main

import (
	"cmp"
	"context"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
)

// A reloader handles SIGHUP: it reads the configuration again, and the node applies the settings that can change while
// it runs.
type reloader struct {
	read           func() (Config, error)
	current        []Setting // the settings that the node uses now
	logger         hclog.Logger
	setTraceSample func(share float64)
	hangUps        chan os.Signal
	attached       bool // whether the node should stop when its terminal is closed
}

// newReloader starts catching SIGHUP, so that the signal no longer kills the process.
func newReloader(startupConfig Config, read func() (Config, error)) *reloader {
	r := &reloader{read: read, current: slices.Clone(startupConfig.Settings), hangUps: make(chan os.Signal, 1)}
	r.attached = !signal.Ignored(syscall.SIGHUP) && hasTerminal() // under nohup, SIGHUP is ignored
	signal.Notify(r.hangUps, syscall.SIGHUP)
	return r
}

// run handles signals until ctx ends. A SIGHUP normally reloads the configuration. If the signal means that the node's
// terminal has just been closed, run calls stop instead.
func (r *reloader) run(ctx context.Context, stop func()) {
	const look = time.Second
	terminal := time.NewTicker(look)
	defer terminal.Stop()
	var seen time.Time // roughly when the process last had a terminal
	for attached := r.attached; ; {
		if attached {
			attached, seen = hasTerminal(), time.Now()
		}
		select {
		case <-ctx.Done():
			return
		case <-terminal.C:
		case <-r.hangUps:
			if time.Since(seen) < 2*look && !hasTerminal() {
				r.logger.Info("the terminal was closed")
				stop()
				return
			}
			r.reload()
		}
	}
}

// hasTerminal reports whether the process has a controlling terminal.
func hasTerminal() bool {
	f, err := os.Open("/dev/tty")
	if err != nil {
		return false
	}
	f.Close()
	return true
}

// reloadable lists the settings that can be changed without a restart.
var reloadable = []string{"log-level", "debug", "trace-sample"}

func (r *reloader) reload() {
	c, err := r.read()
	if err != nil {
		r.logger.Error("the configuration could not be reloaded; all settings stay as they were", "error", err)
		return
	}
	var taken, later []string
	for i, s := range c.Settings {
		switch was := r.current[i]; {
		case s.Text == was.Text:
		case slices.Contains(reloadable, s.Name):
			taken = append(taken, s.Name+"="+s.Text)
			r.current[i] = s
		default:
			later = append(later, s.Name)
		}
	}
	level := hclog.LevelFromString(c.LogLevel)
	r.logger.SetLevel(min(level, hclog.Info)) // log the next two messages even if the new level would hide them
	r.logger.Info("the configuration was read again", "changed", cmp.Or(strings.Join(taken, ", "), "nothing"))
	if len(later) > 0 {
		r.logger.Warn("some changed settings take effect only after a restart", "settings", strings.Join(later, ", "))
	}
	r.logger.SetLevel(level)
	r.setTraceSample(c.TraceSample)
}
