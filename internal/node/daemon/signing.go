package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/base/textfile"

	"github.com/hashicorp/go-hclog"

	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/node/config"
	"github.com/estorajed/estorajed/internal/store/datadir"
)

// lifetimeVariable shortens the life of a node's certificate, so that a test can run through several. It is no setting:
// the CA's key lies beside the certificate, so a short life protects nothing.
const lifetimeVariable = "TEST_CERTIFICATE_LIFETIME"

// explainLostDisk returns an error if the settings look like those of init or join, but their CA is gone. With
// certificates from anywhere else, the settings of 0.5 would make an open cluster. A directory that has served with such
// certificates belongs to settings that were written by hand.
func explainLostDisk(c config.Config) error {
	own, _ := filepath.Abs(filepath.Join(c.DataPath, datadir.CertsFolder))
	_, err := os.Stat(c.Certificates)
	isMissing := errors.Is(err, fs.ErrNotExist)
	wasOwn := isMissing && c.Setting("initialCluster").InFile() && filepath.Base(c.Certificates) == datadir.CertsFolder && filepath.Dir(c.Certificates) != filepath.Dir(c.File)
	identity := datadir.PeekIdentity(c.DataPath)
	switch {
	case c.Secret != "" || !c.Setting("certs").InFile() || c.Certificates != own && !wasOwn || c.TokenFile != "" || c.TLS == config.TLSMutual:
	case isMissing && (c.RequireTokens || identity.HasPolicy()):
		return LostDiskError(c)
	case c.Setting("require-tokens").IsDefault() && !security.HasClusterCA(c.Certificates) && (identity == nil || !identity.Initialized && !identity.HasPolicy()):
		return Usagef("%w; if neither init nor join has written these settings, say whether clients need tokens, with require-tokens", LostDiskError(c))
	}
	return nil
}

// LostDiskError says what to do on a machine that has the settings of a node, but not its files.
func LostDiskError(c config.Config) error {
	return Usagef("this machine has the settings of a node, but %s lacks its files, so nothing was changed: mount its disk; if that is lost, %s; "+
		"if all nodes are lost, run 'estorajed init' with -secret and -initialCluster, or else replace the settings initialCluster, add and certs by 'require-tokens: true' first", textfile.Printable(c.DataPath), cluster.RejoinHint(cmp.Or(c.Name, "NAME"), true))
}

// signerOf returns the signer of a node whose name is known.
func signerOf(c config.Config, getenv func(string) string) security.Signer {
	hosts := slices.DeleteFunc(slices.Concat([]string{c.Host, c.Self().Host, c.SiteHost}, c.AllowHosts), func(host string) bool { return host == "" })
	lifetime, _ := time.ParseDuration(getenv(lifetimeVariable))
	return security.Signer{Folder: c.Certificates, Holder: security.Holder{Name: c.Name, Hosts: NodeHosts(c.Name, slices.Compact(hosts)...)}, Lifetime: lifetime}
}

// renewAndOpen is OpenCertificates for the process that has locked the data directory. It first renews the node's own
// certificate. A failure to do so, as on a full disk, counts only if the old certificate cannot be used.
func renewAndOpen(c config.Config, getenv func(string) string) (*security.Certificates, error) {
	var renewErr error
	if Inspect(c).SignsItself {
		_, renewErr = signerOf(c, getenv).Renew(time.Now())
	}
	certificates, err := OpenCertificates(c)
	if err != nil && renewErr != nil {
		err = c.Setting("certs").WrapError(fmt.Errorf("cannot sign this node's certificate: %w", renewErr))
	}
	return certificates, err
}

// keepSigning renews the node's own certificate in the background. The caller passes the node's result to the returned
// function, which erases the keys of a node that was removed.
func keepSigning(c config.Config, getenv func(string) string, logger hclog.Logger) (end func(result error)) {
	signer := signerOf(c, getenv)
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		signer.Run(ctx, func(why string, err error) {
			if err != nil {
				logger.Warn("this node cannot renew its certificate; it keeps trying", "error", err)
			} else {
				logger.Info("this node has signed a new certificate for itself", "why", why)
			}
		})
	})
	return func(result error) {
		stop()
		if removed, _ := result.(RemovedError); !removed.isSpent {
			return // without waiting, as the disk may hang
		}
		running.Wait()
		if err := signer.Erase(filepath.Join(c.DataPath, datadir.EtcdFolder)); err != nil {
			logger.Error("this node was removed, but cannot erase its keys, which open the cluster: wipe the data directory", "error", err)
			return
		}
		logger.Info("this node was removed, and has erased its own key and the CA's")
		if c.Secret != "" {
			logger.Warn("the file of -secret still opens the cluster: delete it from this machine", "file", c.Secret)
		}
	}
}

// errKeysErased is the result of each later start of such a node.
var errKeysErased = RemovedError{error: errors.New("this node was removed from its cluster, and has erased its keys: to join again, empty the data directory; " +
	"if the removal was a mistake of 'estorajed rescue', copy certs/ca.key from another node's data directory")}

// NodeHosts returns the hosts that a node's certificate must cover. These are the given hosts, the node's name and the
// loopback addresses. The name and the loopback addresses let subcommands connect from the node's own machine.
func NodeHosts(name string, hosts ...string) []string {
	for _, extra := range []string{name, "localhost", "127.0.0.1", "::1"} {
		if _, err := config.ParseHost(extra); err == nil && !slices.Contains(hosts, extra) {
			hosts = append(hosts, extra)
		}
	}
	return hosts
}
