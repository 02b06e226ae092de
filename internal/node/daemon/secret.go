package daemon

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/access/secret"
	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/node/config"
	"github.com/estorajed/estorajed/internal/store/datadir"
)

// ReadSecret reads the file of -secret.
func ReadSecret(c config.Config) (file secret.File, err error) {
	text, err := config.ReadFile(c.Secret)
	if err == nil {
		file, err = secret.Parse(text)
	}
	if err != nil {
		return file, c.Setting("secret").WrapError(err)
	}
	return file, nil
}

// needsSecret reports whether the node cannot start without its secret. A member has all it needs in its directory.
func needsSecret(c config.Config) bool {
	id := datadir.PeekIdentity(c.DataPath)
	return c.Secret != "" && (id == nil || !id.Initialized)
}

// useSecret gives an unused directory the secret's CA, and returns what the node proposes if it founds a cluster. The
// first token goes only into that proposal, so no restart and no join can bring it back.
func (d *daemon) useSecret(directory *datadir.Dir) (*cluster.Auto, error) {
	c := d.Config
	file, err := ReadSecret(c)
	ca, key, _ := security.ReadCA(c.Certificates)
	pin, _ := security.CheckCA(ca, key)
	switch {
	case err != nil && needsSecret(c):
		return nil, err
	case err != nil:
		d.logger.Warn("the secret cannot be read; this node needs it only after the loss of its disk", "error", err)
		return &cluster.Auto{}, nil
	case pin == file.Pin:
	case !directory.IsUnused():
		d.logger.Warn("the secret has another CA than this node, so an empty node cannot join with it", "hint", "'sudo estorajed secret FILE' on a node writes the present one")
	default:
		if directory.Identity != nil && security.HasClusterCA(c.Certificates) { // an earlier start had another secret
			err = os.RemoveAll(c.Certificates)
		}
		if err == nil {
			err = security.InstallCA(c.Certificates, file.CA, file.CAKey)
		}
	}
	if err == nil && directory.Identity != nil && directory.IsUnused() { // a policy that init or join has left could outrank the cluster's
		if err = os.RemoveAll(filepath.Join(c.DataPath, datadir.PolicyFile)); err == nil {
			err = directory.MarkPolicy(false)
		}
	}
	record := new(policy.Lost()).Next(file.FirstPolicy(c.AwaitRestore), "estorajed secret", time.Now())
	return &cluster.Auto{
		Partitions: c.Partitions, Replicas: c.Replicas, MaxVoters: c.MaxVoters, GuessedHost: c.GuessesHost(),
		Policy: record.Encode(), PolicyDigest: fmt.Sprintf("%.8x", sha256.Sum256([]byte(record.Text))),
	}, err
}

const secretCheckInterval = 2 * time.Second

// watchSecret returns node.Config.SecretState. It reads in the background, so that a disk that hangs holds up no status.
func watchSecret(ctx context.Context, c config.Config) func() string {
	var state atomic.Value
	state.Store(secretState(c))
	go func() {
		for range sleep.Every(ctx, secretCheckInterval) {
			state.Store(secretState(c))
		}
	}()
	return func() string { return state.Load().(string) }
}

func secretState(c config.Config) string {
	if info, err := os.Stat(c.Secret); err == nil && info.Mode().Type() == os.ModeNamedPipe { // it can be read only once
		return apitypes.SecretCurrent
	}
	file, err := ReadSecret(c)
	if err != nil {
		return apitypes.SecretUnreadable
	}
	ca, key, _ := security.ReadCA(c.Certificates)
	if pin, err := security.CheckCA(ca, key); err == nil && pin != file.Pin {
		return apitypes.SecretChanged
	}
	return apitypes.SecretCurrent
}
