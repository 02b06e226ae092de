package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"

	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/coreos/go-systemd/v22/journal"
	"github.com/hashicorp/go-hclog"

	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/bugreport"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/config"
	"github.com/estorajed/estorajed/internal/datadir"
	"github.com/estorajed/estorajed/internal/node"
	"github.com/estorajed/estorajed/internal/observe"
	"github.com/estorajed/estorajed/internal/security"
	"github.com/estorajed/estorajed/internal/telemetry"
)

// serve runs the node until ctx ends. On SIGHUP it reloads the configuration.
func serve(ctx context.Context, in *invocation) (err error) {
	c, build, getenv := in.config, in.build, in.getenv
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	reloads := newReloader(c, in.readConfig)
	daemon.SdNotify(false, "STATUS=starting: reading "+printable(c.DataPath))
	tuneRuntime(getenv)
	metrics := observe.NewMetrics(observe.Build{Version: build.Version, Revision: build.Revision})
	recentLog := new(bugreport.Log)
	logConfig := telemetry.LogConfig{Level: c.LogLevel, Format: c.LogFormat, Output: in.stderr, Getenv: getenv, Journal: journal.Send, Sink: recentLog}
	logger, err := telemetry.NewLogger(logConfig, metrics.Metrics)
	if err != nil {
		return usageError{err}
	}
	owner := becomeOwner(c)
	defer func() {
		if refusal, ok := err.(usageError); ok {
			err = usageError{owner.explain(refusal.error)}
		}
	}()
	if owner.switched {
		logger.Info("started as root; running as the owner of the data directory", "user", owner.name)
	} else if owner.needsRoot != "" {
		logger.Info("running as root; the owner of the data directory gets the files when the node stops", "user", owner.name, "why", owner.needsRoot)
	}
	if usesOwnFolder(c) && security.KeysErased(c.Certificates) {
		return errKeysErased
	}
	if err := explainLostDisk(c); err != nil {
		return err
	}
	if !signsItself(c) { // refuse bad certificates before the data directory is created
		if _, err := openCertificates(c); err != nil {
			return usageError{err}
		}
	}
	tokens, err := openTokens(c)
	if err != nil {
		return usageError{err}
	}
	directory, err := datadir.Open(c.DataPath)
	if err != nil {
		return usageError{err}
	}
	defer func() {
		if err := owner.handOver(directory.Path); err != nil {
			logger.Warn("only root can use the data directory", "error", err)
		}
	}()
	storedName := ""
	if directory.Identity != nil {
		storedName = directory.Identity.Name
	}
	host, _ := os.Hostname() // "" on error, which matters only if no node name is configured or stored
	if c, err = c.WithName(storedName, host); err != nil {
		directory.Close()
		return usageError{err}
	}
	certificates, err := renewAndOpen(c, getenv)
	if err != nil {
		directory.Close()
		return usageError{err}
	}
	if signsItself(c) {
		endSigning := keepSigning(c, getenv, logger)
		defer func() { endSigning(err) }()
	}
	var n *node.Node
	nc := nodeConfig(c, build)
	nc.Directory, nc.Metrics, nc.Logger, nc.Getenv, nc.Tokens = directory, metrics, logger, getenv, tokens
	if signsItself(c) {
		nc.CAFolder = c.Certificates
	}
	nc.RecentLog, logConfig.Level, logConfig.Sink = recentLog, "info", nil
	nc.AuditLogger, _ = telemetry.NewLogger(logConfig, metrics.Metrics) // the format has passed above
	nc.Certificates, nc.PlainText, nc.Mutual = certificates, c.TLS == config.TLSOptional, c.TLS == config.TLSMutual
	if err := checkCertificates(c, certificates); err != nil {
		directory.Close()
		return usageError{err}
	}
	if c.UsesPeerTLS() {
		nc.Network = security.NewNetwork(certificates, nc.PlainText, func(address string, err error) {
			logger.Warn("a connection to a node-to-node port was refused", "address", address, "error", err)
		})
	}
	nc.Serving = func() {
		daemon.SdNotify(false, daemon.SdNotifyReady+"\nSTATUS="+printable(n.Condition()))
		printGreeting(in.stdout, n.Address(), c, certificates)
	}
	nc.TokenFileChanged = func() bool { return reloads.tokenFileChanged(c) }
	if n, err = node.Open(ctx, nc); err != nil {
		return usageError{err}
	}
	logWarnings(c, logger, getenv)
	if certificates != nil && !c.UsesPeerTLS() {
		if err := certificates.VerifyHostname(c.Host); err != nil {
			logger.Warn("the certificate is not valid for -host, so other machines may refuse this node", "host", c.Host, "error", err)
		}
	}
	logger.Info("starting", "name", c.Name, "address", n.Address(), "data", c.DataPath, "version", build.Version)
	reloads.logger, reloads.setTraceSample, reloads.setRepairRate, reloads.setRules = logger, n.SetTraceSample, n.SetRepairRate, n.SetRules
	go reloads.run(ctx, stop)
	reportCtx, stopReports := context.WithCancel(context.Background()) // reports to systemd continue during shutdown
	defer stopReports()
	go reportToSystemd(reportCtx, ctx, n, c.DrainDelay)
	defer context.AfterFunc(ctx, func() { daemon.SdNotify(false, stoppingMessage(c.DrainDelay)) })()
	if err := n.Run(ctx); err != nil {
		if refusal, ok := errors.AsType[*cluster.RefusalError](err); ok {
			if refusal.Removed {
				return removedError{refusal}
			}
			return usageError{refusal}
		}
		if refusal, ok := errors.AsType[*datadir.Error](err); ok {
			return usageError{refusal}
		}
		logger.Error("stopped with an error", "error", err)
		return errReported
	}
	logger.Info("stopped")
	return nil
}

// nodeConfig converts the settings to a node.Config. The caller adds the directory, the logger and other resources.
func nodeConfig(c config.Config, b Build) node.Config {
	var initial []cluster.Initial
	for _, m := range c.InitialCluster {
		initial = append(initial, cluster.Initial{Name: m.Name, Host: m.Host, Port: m.Port})
	}
	return node.Config{
		Settings: datadir.Settings{
			Name:       c.Name,
			Partitions: c.ClusterSetting("partitions", c.Partitions),
			Replicas:   c.ClusterSetting("replicas", c.Replicas),
			MaxVoters:  c.ClusterSetting("max-voters", c.MaxVoters),
		},
		LocalAddresses: []string{apiAddress(c), listenAddress(c.Bind, c.Port), net.JoinHostPort(c.Host, strconv.Itoa(c.Port))},
		Host:           c.Host, Bind: c.Bind, Port: c.Port, PeerPort: c.PeerPort, AdminPort: c.AdminPort,
		EtcdClientPort: c.EtcdClientPort, EtcdPeerPort: c.EtcdPeerPort, CheckDatabase: checkDatabase,
		InitialCluster: initial, Add: c.Add, Zone: c.Zone, Weight: c.Weight, ReplaceAfter: c.ReplaceAfter,
		DrainDelay: c.DrainDelay, DrainOnStop: c.DrainOnStop,
		StallTimeout: c.StallTimeout, MaxValueSize: c.MaxValueSize, CacheSize: cmp.Or(c.CacheSize, cacheSizeFor(memoryLimit())),
		ScrubPeriod: c.ScrubPeriod, RepairRate: c.RepairRate, Rules: c.Rules,
		OpenMetrics: c.OpenMetrics, AllowOrigins: c.AllowOrigins, AllowHosts: c.AllowHosts, TraceSample: c.TraceSample, OTLPEndpoint: c.OTLPEndpoint,
		RequireTokens: requiresTokens(c), IsLoopback: bindsLoopback(c), Version: b.Version,
	}
}

// logNotes logs how some of the settings were understood, and where the user may have meant otherwise.
func logNotes(c config.Config, logger hclog.Logger, getenv func(string) string, concerns func(name string) bool) {
	for _, note := range c.Meanings() {
		if concerns(note.Setting[1:]) {
			logger.Info("a setting was read", "setting", note.Setting, "as", note.Why)
		}
	}
	for _, note := range c.Notes(getenv) {
		if concerns(note.Setting[1:]) {
			logger.Warn("a setting may not do what you intended", "setting", note.Setting, "why", note.Why)
		}
	}
}

// logWarnings logs a warning for each setting that may not do what the user intended.
func logWarnings(c config.Config, logger hclog.Logger, getenv func(string) string) {
	logNotes(c, logger, getenv, func(string) bool { return true })
	if c.Bind == "" && c.Setting("bind").IsDefault() {
		logger.Warn("listening on all interfaces, as -host is not an IP address; give the address to listen on with -bind", "host", c.Host)
	}
	if bindsLoopback(c) {
		return
	}
	apiAccess := "anyone who can reach the API may read, write and delete all keys; set -token-file to restrict access"
	peerAccess := "anyone who can reach the peer and etcd ports may change everything: keep these ports on a private network, or see 'estorajed certs'"
	if needsToken(c) {
		apiAccess = "clients need a token"
	} else if c.Certificates != "" && c.TLS == config.TLSMutual {
		apiAccess = "clients need a certificate"
	}
	if c.UsesPeerTLS() && c.TLS != config.TLSOptional {
		peerAccess = "connections to the peer and etcd ports need a certificate"
	}
	logger.Warn("other machines may reach this node", "api", apiAccess, "between_nodes", peerAccess)
}

// printGreeting prints the node's address and a few curl commands to try.
func printGreeting(stdout io.Writer, address string, c config.Config, certificates *security.Certificates) {
	curl, url := "curl", "http://"+address
	if certificates != nil {
		url = "https://" + address
		if certificates.HasCA() {
			curl += " --cacert " + filepath.Join(c.Certificates, "ca.crt")
		}
		if c.TLS == config.TLSMutual {
			curl += " --cert " + filepath.Join(c.Certificates, "tls.crt") + " --key " + filepath.Join(c.Certificates, "tls.key")
		}
	}
	if needsToken(c) {
		curl += ` -H "Authorization: Bearer $ESTORAJED_TOKEN"`
	}
	fmt.Fprintf(stdout, `estorajed serves on %[1]s. Try:

  %[2]s -X POST -d 'hello' %[3]s/greeting
  %[2]s %[3]s/greeting
  %[2]s -X DELETE %[3]s/greeting

See the cluster and its keys in a browser: %[3]s/_ui/

`, address, curl, url)
}

// openCertificates reads this node's certificates. It returns nil if -certs is not set.
func openCertificates(c config.Config) (*security.Certificates, error) {
	if c.Certificates == "" && c.UsesPeerTLS() {
		return nil, c.Setting("initialCluster").WrapError(errors.New("https:// needs certificates: create them by running 'estorajed certs' with the same -initialCluster, then set -certs to this node's folder"))
	}
	if c.Certificates == "" {
		return nil, nil
	}
	loaded, err := security.OpenCertificates(c.Certificates)
	if err != nil {
		return nil, c.Setting("certs").WrapError(err)
	}
	return loaded, nil
}

// checkCertificates checks that the node with these settings can use its certificates, if it has any.
func checkCertificates(c config.Config, certificates *security.Certificates) error {
	if certificates == nil {
		return nil
	}
	use := security.Use{ChecksClients: c.TLS == config.TLSMutual}
	if c.UsesPeerTLS() {
		use.PeerHosts = []string{c.Host, c.Self().Host}
	}
	if err := certificates.CheckNode(use); err != nil {
		return c.Setting("certs").WrapError(err)
	}
	return nil
}

// openTokens opens the token file. It returns nil if -token-file is not set.
func openTokens(c config.Config) (*token.Tokens, error) {
	if c.TokenFile == "" {
		return nil, nil
	}
	tokens, err := token.Open(c.TokenFile)
	if hasPolicy(c) {
		err = nil // the file is ignored
	}
	return tokens, err
}

// hasPolicy reports whether the node with these settings obeys its cluster's tokens and rules.
func hasPolicy(c config.Config) bool { return datadir.PeekIdentity(c.DataPath).HasPolicy() }

// needsToken reports whether the clients of the node with these settings need a token.
func needsToken(c config.Config) bool {
	if record := datadir.Peek[policy.Record](c.DataPath, datadir.PolicyFile); record != nil && record.Held() {
		p, err := policy.Parse([]byte(record.Text))
		return err != nil || !p.Open
	}
	return c.TokenFile != "" || requiresTokens(c)
}

// bindsLoopback reports whether only this machine reaches the node with these settings.
func bindsLoopback(c config.Config) bool {
	a, err := netip.ParseAddr(c.Bind)
	return err == nil && a.IsLoopback() || c.Bind == "localhost"
}
