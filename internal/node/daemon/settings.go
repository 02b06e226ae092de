package daemon

import (
	"cmp"
	"errors"
	"net"
	"net/netip"
	"strconv"

	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/node"
	"github.com/estorajed/estorajed/internal/node/config"
	"github.com/estorajed/estorajed/internal/store/datadir"
)

// nodeConfig converts the settings to a node.Config. The caller adds the directory, the logger and other resources.
func nodeConfig(c config.Config, version string) node.Config {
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
		LocalAddresses: []string{APIAddress(c), listenAddress(c.Bind, c.Port), net.JoinHostPort(c.Host, strconv.Itoa(c.Port))},
		Host:           c.Host, Bind: c.Bind, Port: c.Port, PeerPort: c.PeerPort, AdminPort: c.AdminPort,
		EtcdClientPort: c.EtcdClientPort, EtcdPeerPort: c.EtcdPeerPort, CheckDatabase: checkDatabase,
		InitialCluster: initial, Add: c.Add || c.Unlisted, Zone: c.Zone, Weight: c.Weight, ReplaceAfter: c.ReplaceAfter,
		DrainDelay: c.DrainDelay, DrainOnStop: c.DrainOnStop, SoleSeed: c.SoleSeed(),
		StallTimeout: c.StallTimeout, MaxValueSize: c.MaxValueSize, CacheSize: cmp.Or(c.CacheSize, cacheSizeFor(memoryLimit())),
		ScrubPeriod: c.ScrubPeriod, RepairRate: c.RepairRate, Rules: c.Rules,
		OpenMetrics: c.OpenMetrics, AllowOrigins: c.AllowOrigins, AllowHosts: c.AllowHosts, SiteHost: c.SiteHost, TraceSample: c.TraceSample, OTLPEndpoint: c.OTLPEndpoint,
		RequireTokens: RequiresTokens(c), IsLoopback: bindsLoopback(c), Version: version,
	}
}

// APIAddress returns the address of the API of the node with these settings.
//
// -host on the command line names the machine to ask. In a file or in the environment, it describes the node on this
// machine, which is then asked where it listens. A container's health check relies on that: the name by which peers know
// the node may not resolve before it is ready.
func APIAddress(c config.Config) string {
	if c.Setting("host").OnCommandLine() && !c.Setting("bind").OnCommandLine() {
		return listenAddress(c.Host, c.Port)
	}
	return listenAddress(c.Bind, c.Port)
}

// listenAddress returns the address at which this machine reaches a port that is bound to host.
func listenAddress(host string, port int) string {
	host = cmp.Or(host, "127.0.0.1")
	if a, err := netip.ParseAddr(host); err == nil && a.IsUnspecified() {
		host = "127.0.0.1"
		if a.Is6() {
			host = "::1"
		}
	}
	return net.JoinHostPort(host, strconv.Itoa(port))
}

// bindsLoopback reports whether only this machine reaches the node with these settings.
func bindsLoopback(c config.Config) bool {
	a, err := netip.ParseAddr(c.Bind)
	return err == nil && a.IsLoopback() || c.Bind == "localhost"
}

// OpenCertificates reads this node's certificates. It returns nil if -certs is not set.
func OpenCertificates(c config.Config) (*security.Certificates, error) {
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
		use.PeerHosts = []string{c.Host, cmp.Or(c.Self().Host, c.Host)}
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
	if Inspect(c).HasPolicy {
		err = nil // the file is ignored
	}
	return tokens, err
}
