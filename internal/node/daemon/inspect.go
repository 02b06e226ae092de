package daemon

import (
	"os"
	"path/filepath"

	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/node/config"
	"github.com/estorajed/estorajed/internal/store/datadir"
)

// Facts are what the disk says about the node with some settings.
type Facts struct {
	OwnFolder   bool // -certs is the folder for certificates in the data directory
	SignsItself bool // that folder has the CA's key
	HasPolicy   bool // the node obeys its cluster's tokens and rules
	NeedsToken  bool // its clients need a token
}

// Inspect takes no lock and changes nothing. What it cannot read counts as missing.
func Inspect(c config.Config) (f Facts) {
	given, err1 := os.Stat(c.Certificates)
	own, err2 := os.Stat(filepath.Join(c.DataPath, datadir.CertsFolder))
	f.OwnFolder = err1 == nil && err2 == nil && os.SameFile(given, own)
	f.SignsItself = f.OwnFolder && security.HoldsCAKey(c.Certificates)
	f.HasPolicy = datadir.PeekIdentity(c.DataPath).HasPolicy()
	f.NeedsToken = c.TokenFile != "" || RequiresTokens(c)
	if record := datadir.Peek[policy.Record](c.DataPath, datadir.PolicyFile); record != nil && record.Held() {
		p, err := policy.Parse([]byte(record.Text))
		f.NeedsToken = err != nil || !p.Open
	}
	return f
}

// RequiresTokens returns -require-tokens. Release 0.5 did not write that setting, so it also follows from a CA of init
// in a file of settings.
func RequiresTokens(c config.Config) bool {
	return c.RequireTokens || c.Setting("require-tokens").IsDefault() && c.Setting("certs").InFile() && security.HasClusterCA(c.Certificates)
}
