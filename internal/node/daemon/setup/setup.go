// Package setup makes this machine a node, for init and join.
//
// A command calls Open, Locate and Commit. Commit writes the policy, the settings, and last the CA. Until a node has run
// in the directory, a repeated command writes them anew. Afterwards it changes only the settings that it is given.
package setup

import (
	"fmt"
	"net"
	"os"
	"path/filepath"

	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/base/atomicfile"
	"github.com/estorajed/estorajed/internal/base/textfile"
	"github.com/estorajed/estorajed/internal/node/config"
	"github.com/estorajed/estorajed/internal/node/daemon"
	"github.com/estorajed/estorajed/internal/store/datadir"
)

// SettingsHeader begins the settings in a data directory. Whatever is given that directory reads them.
const SettingsHeader = "# Settings of this node, written by estorajed init or join.\n"

// A Request is a run of init or join.
type Request struct {
	Command string // its name
	Config  config.Config
	Getenv  func(name string) string
	IsOwn   bool // if a node has run in the directory, an earlier run of the same command has set it up
}

// A Setup holds the data directory until Commit or Close.
type Setup struct {
	State     State
	Config    config.Config // with the settings so far
	File      string        // of the settings
	IsService bool          // systemd runs the node
	Changed   bool          // Commit has changed something, so a running service must restart

	request   Request
	old, text string       // what the file holds, and what it is to hold
	directory *datadir.Dir // nil while the service has it
	owner     daemon.Owner
	listeners []net.Listener
}

// Open finds out what the data directory is, and refuses a command that does not fit it.
func Open(r Request) (_ *Setup, err error) {
	c := r.Config
	if c.File == config.InstalledFile && os.Geteuid() != 0 {
		return nil, daemon.Usagef("run 'sudo estorajed %s'; or, for a trial without root, add -dataPath with a folder of yours", r.Command)
	}
	dataPath, err := filepath.Abs(c.DataPath)
	if err != nil {
		return nil, err
	}
	_, noSystemd := os.Stat("/run/systemd/system")
	s := &Setup{Config: c, File: c.File, IsService: c.File == config.InstalledFile && noSystemd == nil, request: r, owner: daemon.FindOwner(dataPath)}
	certs, identity, disk := filepath.Join(dataPath, datadir.CertsFolder), datadir.PeekIdentity(dataPath), daemon.Inspect(c)
	f := facts{hasCA: disk.SignsItself, hasPolicy: disk.HasPolicy, isOwn: r.IsOwn, missesCerts: c.Certificates == certs && !disk.OwnFolder}
	s.State = f.state() // so far, as if no node had run; a mistake in the settings then creates no directory
	if err := s.checkSettings(); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			_ = s.Close()
		}
	}()
	s.directory, err = datadir.Open(dataPath)
	f.hasRun = err != nil && identity != nil || err == nil && !s.directory.IsUnused()
	_, noCerts := os.Lstat(certs)
	switch s.State = f.state(); {
	case s.State == OtherNode:
		return nil, daemon.Usagef("%s belongs to a node already, so nothing was changed: to add a machine to that node's cluster, run 'sudo estorajed invite' here; "+
			"for a new admin token, run 'sudo estorajed token NAME -admin'; "+
			"to start anew, stop the node and empty that folder, which deletes its keys", textfile.Printable(c.DataPath))
	case err != nil && (s.State != OwnNode || !s.IsService):
		return nil, daemon.Usagef("%w", err)
	case s.State != OwnNode && noCerts == nil && !disk.HasPolicy && c.Secret == "":
		return nil, daemon.Usagef("%s was not made by this command: remove it; nothing was changed", textfile.Printable(certs))
	}
	if err := s.readSettings(dataPath); err != nil {
		return nil, err
	}
	if s.State == OwnNode {
		return s, s.checkFixed(identity)
	}
	s.set("require-tokens", "true")
	s.set("dataPath", dataPath)
	s.set("certs", certs)
	return s, nil
}

// Secrets are what a node needs from its cluster before its first start.
type Secrets struct {
	CA, CAKey []byte
	Policy    policy.Record
}

// Directory returns the id of the data directory, once Locate has succeeded.
func (s *Setup) Directory() string { return s.directory.Identity.Directory }

// Commit writes the node's files, and closes s. Without secrets, it writes only the settings.
func (s *Setup) Commit(secrets *Secrets) error {
	if err := s.parse(); err != nil {
		return err
	}
	s.Changed = s.Changed || s.text != s.old || s.State != OwnNode
	if err := s.write(secrets); err != nil {
		return fmt.Errorf("%w; repeat this command once that is mended", err)
	}
	return s.Close()
}

func (s *Setup) write(secrets *Secrets) error {
	certs := filepath.Join(s.Config.DataPath, datadir.CertsFolder)
	if secrets != nil {
		if err := s.directory.Save(datadir.PolicyFile, secrets.Policy); err != nil {
			return err
		}
		if err := s.directory.MarkPolicy(true); err != nil {
			return err
		}
		if err := os.RemoveAll(certs); err != nil { // of an earlier attempt
			return err
		}
	}
	if s.Changed {
		if err := atomicfile.Write(s.File, []byte(s.text), 0o644); err != nil {
			return err
		}
	}
	if secrets == nil {
		return nil
	}
	return security.InstallCA(certs, secrets.CA, secrets.CAKey) // with it, an enabled service starts
}

// Close frees the ports and the directory, and gives its owner what root has written. It may be called again.
func (s *Setup) Close() error {
	for _, l := range s.listeners {
		l.Close()
	}
	d := s.directory
	if s.directory = nil; d == nil {
		return nil
	}
	defer d.Close()
	return s.owner.HandOver(d.Path)
}
