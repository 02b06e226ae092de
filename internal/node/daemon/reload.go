package daemon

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

	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/node/config"
)

// A reloader handles SIGHUP: it reads the configuration again, and the node applies the settings that can change while
// it runs.
type reloader struct {
	readConfig     func() (config.Config, error)
	current        []config.Setting // the settings that the node uses now
	rules          rules.Table
	logger         hclog.Logger
	setTraceSample func(rate float64)
	setRepairRate  func(bytesPerSecond int64)
	setRules       func(rules.Table) (inUse bool)
	sighup         chan os.Signal
	attached       bool // the node started with a terminal, and stops when that terminal is closed
}

// newReloader starts catching SIGHUP, so that the signal no longer kills the process.
func newReloader(startupConfig config.Config, readConfig func() (config.Config, error)) *reloader {
	r := &reloader{readConfig: readConfig, current: slices.Clone(startupConfig.Settings), rules: startupConfig.Rules, sighup: make(chan os.Signal, 1)}
	r.attached = !signal.Ignored(syscall.SIGHUP) && hasTerminal() // under nohup, SIGHUP is ignored
	signal.Notify(r.sighup, syscall.SIGHUP)
	return r
}

// run handles signals until ctx ends. A SIGHUP normally reloads the configuration. But closing a terminal also sends
// SIGHUP. So if the node has just lost its terminal, run calls stop instead.
func (r *reloader) run(ctx context.Context, stop func()) {
	const pollInterval = time.Second
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	var lastAttached time.Time // roughly when the process last had a terminal
	for attached := r.attached; ; {
		if attached {
			attached, lastAttached = hasTerminal(), time.Now()
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		case <-r.sighup:
			if time.Since(lastAttached) < 2*pollInterval && !hasTerminal() {
				r.logger.Info("the terminal was closed")
				stop()
				return
			}
			r.reload()
		}
	}
}

// tokenFileChanged reports whether a restart would give the node with these settings another token file, or none.
func (r *reloader) tokenFileChanged(running config.Config) bool {
	if info, err := os.Stat(running.File); err != nil || !info.Mode().IsRegular() { // a pipe can be read only once
		return false
	}
	c, err := r.readConfig()
	return err == nil && c.TokenFile != running.TokenFile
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
var reloadable = append([]string{"log-level", "debug", "trace-sample", "repair-rate"}, config.RuleFlags...)

func (r *reloader) reload() {
	c, err := r.readConfig()
	if err != nil {
		r.logger.Error("the configuration could not be reloaded; all settings stay as they were", "error", err)
		return
	}
	var applied, needRestart []string
	for i, s := range c.Settings {
		switch old := r.current[i]; {
		case s.Text == old.Text:
		case slices.Contains(reloadable, s.Name):
			applied = append(applied, s.Name+"="+s.Text)
			r.current[i] = s
		default:
			needRestart = append(needRestart, s.Name)
		}
	}
	level := hclog.LevelFromString(c.LogLevel)
	r.logger.SetLevel(min(level, hclog.Info)) // log the next messages even if the new level would hide them
	r.logger.Info("the configuration was read again", "changed", cmp.Or(strings.Join(applied, ", "), "nothing"))
	logNotes(c, r.logger, os.Getenv, func(name string) bool {
		return slices.ContainsFunc(applied, func(setting string) bool { return strings.HasPrefix(setting, name+"=") })
	})
	if len(needRestart) > 0 {
		r.logger.Warn("some changed settings take effect only after a restart", "settings", strings.Join(needRestart, ", "))
	}
	if commands := rules.ExpireCommands(&r.rules, &c.Rules); r.setRules(c.Rules) && commands != "" {
		r.logger.Warn("a rule of -expire has changed, but existing keys keep their deadline, or have no deadline; once all nodes have the rule, a command applies it to them", "command", commands)
	}
	r.rules = c.Rules
	r.logger.SetLevel(level)
	r.setTraceSample(c.TraceSample)
	r.setRepairRate(c.RepairRate)
}
