// Package daemon runs a node as a process: it opens the files that the settings name, and minds signals, systemd and the
// owner of the data directory.
//
// Run serves, Check only looks, and Rescue and Rejoin work on a node that is stopped. Package setup makes a machine a node.
package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	systemd "github.com/coreos/go-systemd/v22/daemon"
	"github.com/coreos/go-systemd/v22/journal"
	"github.com/hashicorp/go-hclog"

	"github.com/estorajed/estorajed/internal/access/token"

	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/base/textfile"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/node"
	"github.com/estorajed/estorajed/internal/node/bugreport"
	"github.com/estorajed/estorajed/internal/node/config"
	"github.com/estorajed/estorajed/internal/node/observe"
	"github.com/estorajed/estorajed/internal/store/datadir"
)

// A UsageError means that the settings or the files are wrong, and that nothing was started.
type UsageError struct{ error }

// Usagef returns a UsageError.
func Usagef(format string, args ...any) error { return UsageError{fmt.Errorf(format, args...)} }

// A RemovedError means that the node is no longer a member, so a restart does not help.
type RemovedError struct {
	error
	isSpent bool // see cluster.RefusalError.Spent
}

// ErrLogged means that the node has failed, and that its log says why.
var ErrLogged = errors.New("the node has failed")

// A Process is all that a node gets from the command line.
type Process struct {
	Config            config.Config
	ReadConfig        func() (config.Config, error) // for a reload
	Version, Revision string
	Getenv            func(name string) string
	Stdout, Stderr    io.Writer
}

// A daemon is a Process that runs.
type daemon struct {
	Process
	logger  hclog.Logger
	reloads *reloader
	node    *node.Node

	isNameLocal bool // see cluster.ErrLocalName
}

// Run runs the node until ctx ends. On SIGHUP it reloads the configuration.
func Run(ctx context.Context, p Process) error {
	reloads := newReloader(p.Config, p.ReadConfig)
	err := (&daemon{Process: p, reloads: reloads}).serve(ctx)
	if errors.Is(err, cluster.ErrLocalName) { // the certificate and all parts have the host, so the node starts anew
		err = (&daemon{Process: p, reloads: reloads, isNameLocal: true}).serve(ctx)
	}
	return err
}

// serve opens the node, and runs it.
func (d *daemon) serve(ctx context.Context) (err error) {
	p := d.Process
	systemd.SdNotify(false, "STATUS=starting: reading "+textfile.Printable(p.Config.DataPath))
	tuneRuntime(p.Getenv)
	metrics := observe.NewMetrics(observe.Build{Version: p.Version, Revision: p.Revision})
	recentLog := new(bugreport.Log)
	logConfig := telemetry.LogConfig{Level: p.Config.LogLevel, Format: p.Config.LogFormat, Output: p.Stderr, Getenv: p.Getenv, Journal: journal.Send, Sink: recentLog}
	if d.logger, err = telemetry.NewLogger(logConfig, metrics.Metrics); err != nil {
		return UsageError{err}
	}
	logConfig.Level, logConfig.Sink = "info", nil
	auditLogger, _ := telemetry.NewLogger(logConfig, metrics.Metrics) // the format has passed above

	owner := becomeOwner(p.Config)
	if owner.switched {
		d.logger.Info("started as root; running as the owner of the data directory", "user", owner.name)
	} else if owner.needsRoot != "" {
		d.logger.Info("running as root; the owner of the data directory gets the files when the node stops", "user", owner.name, "why", owner.needsRoot)
	}
	if Inspect(p.Config).OwnFolder && security.KeysErased(p.Config.Certificates) {
		return errKeysErased
	}
	directory, tokens, err := d.lock()
	if err != nil {
		return UsageError{owner.explain(err)}
	}
	defer func() {
		if err := owner.HandOver(directory.Path); err != nil {
			d.logger.Warn("only root can use the data directory", "error", err)
		}
	}()
	nc, err := d.configure(ctx, directory)
	if err != nil {
		directory.Close()
		return UsageError{owner.explain(err)}
	}
	nc.Tokens, nc.Metrics, nc.RecentLog, nc.AuditLogger = tokens, metrics, recentLog, auditLogger
	if nc.CAFolder != "" {
		endSigning := keepSigning(d.Config, p.Getenv, d.logger)
		defer func() { endSigning(err) }()
	}
	if d.Config.Secret != "" {
		watching, stop := context.WithCancel(ctx)
		defer stop()
		nc.SecretState = watchSecret(watching, d.Config)
	}
	if d.node, err = node.Open(ctx, nc); err != nil {
		return UsageError{owner.explain(err)}
	}
	logWarnings(d.Config, nc.Certificates, d.logger, p.Getenv)
	return d.classify(d.run(ctx), owner)
}

// lock opens the data directory. It first refuses bad certificates and tokens, so that they leave no directory behind.
func (d *daemon) lock() (*datadir.Dir, *token.Tokens, error) {
	c := d.Config
	if err := explainLostDisk(c); err != nil {
		return nil, nil, err
	}
	var err error
	if needsSecret(c) {
		_, err = ReadSecret(c)
	} else if !Inspect(c).SignsItself {
		_, err = OpenCertificates(c)
	}
	if err != nil {
		return nil, nil, err
	}
	tokens, err := openTokens(c)
	if err != nil {
		return nil, nil, err
	}
	directory, err := datadir.Open(c.DataPath)
	return directory, tokens, err
}

// configure settles the node's name, its host and its certificates.
func (d *daemon) configure(ctx context.Context, directory *datadir.Dir) (nc node.Config, err error) {
	hostname, _ := os.Hostname() // "" on error, which matters only if no node name is configured or stored
	c, err := d.Config.WithName(storedName(directory), hostname)
	if err == nil {
		c, err = settleHost(ctx, c, d.isNameLocal)
	}
	if err != nil {
		return nc, err
	}
	d.Config, nc = c, nodeConfig(c, d.Version)
	if c.Secret != "" {
		if nc.Auto, err = d.useSecret(directory); err != nil {
			return nc, err
		}
	}
	if c.Add { // the operator has decided
		nc.Auto = nil
	}
	certificates, err := renewAndOpen(c, d.Getenv)
	if err != nil {
		return nc, err
	}
	if err := checkCertificates(c, certificates); err != nil {
		return nc, err
	}
	nc.Directory, nc.Logger, nc.Getenv = directory, d.logger, d.Getenv
	nc.Certificates, nc.PlainText, nc.Mutual = certificates, c.TLS == config.TLSOptional, c.TLS == config.TLSMutual
	if Inspect(c).SignsItself {
		nc.CAFolder = c.Certificates
	}
	if c.UsesPeerTLS() {
		nc.Network = security.NewNetwork(certificates, nc.PlainText, func(address string, err error) {
			d.logger.Warn("a connection to a node-to-node port was refused", "address", address, "error", err)
		})
	}
	nc.Serving = func() {
		systemd.SdNotify(false, systemd.SdNotifyReady+"\nSTATUS="+textfile.Printable(d.node.Condition()))
		printGreeting(d.Stdout, d.node.Address(), c, certificates)
	}
	nc.TokenFileChanged = func() bool { return d.reloads.tokenFileChanged(c) }
	return nc, nil
}

func storedName(directory *datadir.Dir) string {
	if directory.Identity == nil {
		return ""
	}
	return directory.Identity.Name
}

// run runs the open node, with its reloads and its reports to systemd.
func (d *daemon) run(ctx context.Context) error {
	c, n, r := d.Config, d.node, d.reloads
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	d.logger.Info("starting", "name", c.Name, "address", n.Address(), "data", c.DataPath, "version", d.Version)
	r.logger, r.setTraceSample, r.setRepairRate, r.setRules = d.logger, n.SetTraceSample, n.SetRepairRate, n.SetRules
	go r.run(ctx, stop)
	reportCtx, stopReports := context.WithCancel(context.Background()) // reports to systemd continue during shutdown
	defer stopReports()
	go reportToSystemd(reportCtx, ctx, n, c.DrainDelay)
	defer context.AfterFunc(ctx, func() { systemd.SdNotify(false, stoppingMessage(c.DrainDelay)) })()
	return n.Run(ctx)
}

// classify gives the result of a node's run its type, or logs it.
func (d *daemon) classify(err error, owner Owner) error {
	refusal, isRefusal := errors.AsType[*cluster.RefusalError](err)
	unusable, isUnusable := errors.AsType[*datadir.Error](err)
	switch {
	case err == nil:
		d.logger.Info("stopped")
		return nil
	case errors.Is(err, cluster.ErrLocalName):
		d.logger.Warn("this node joins under its address; -host chooses another", "why", err)
		return err
	case isRefusal && refusal.Removed:
		return RemovedError{refusal, refusal.Spent}
	case isRefusal:
		return UsageError{owner.explain(refusal)}
	case isUnusable:
		return UsageError{owner.explain(unusable)}
	}
	d.logger.Error("stopped with an error", "error", err)
	return ErrLogged
}
