package cli

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/atomicfile"
	"github.com/estorajed/estorajed/internal/config"
	"github.com/estorajed/estorajed/internal/datadir"
	"github.com/estorajed/estorajed/internal/exclusive"
	"github.com/estorajed/estorajed/internal/security"
	"github.com/estorajed/estorajed/internal/textfile"
)

// settingsHeader begins the settings in a data directory. Whatever is given that directory reads them.
const settingsHeader = "# Settings of this node, written by estorajed init or join.\n"

// A setup makes this machine a node, for init and join. It writes the identity, the policy, the settings, and last
// the CA. Until a node has run in the directory, a repeated command writes them anew. Afterwards it writes nothing.
type setup struct {
	in        *invocation
	config    config.Config // with the settings so far
	file      string        // of the settings
	text      string        // what the file is to hold
	isService bool          // systemd runs the node
	restart   bool          // the settings have changed
}

func newSetup(in *invocation) (*setup, error) {
	c, name := in.config, in.command.name
	s := &setup{in: in, config: c, file: c.File, text: settingsHeader}
	if c.File == config.InstalledFile && os.Geteuid() != 0 {
		return nil, usagef("run 'sudo estorajed %s'; or, for a trial without root, add -dataPath with a folder of yours", name)
	}
	_, err := os.Stat("/run/systemd/system")
	s.isService = c.File == config.InstalledFile && err == nil
	dataPath, err := filepath.Abs(c.DataPath)
	if err != nil {
		return nil, err
	}
	isNew := !signsItself(c) && !hasPolicy(c)
	// The settings of an earlier setup may outlast the disk, or the disk may not be mounted. Only join writes over them.
	lostDisk := isNew && c.Certificates == filepath.Join(dataPath, datadir.CertsFolder) && !usesOwnFolder(c)
	written := []string{"initialCluster", "add", "certs"}
	for _, setting := range slices.Concat(written, []string{"tls", "token-file"}, config.RuleFlags) {
		switch given := c.Setting(setting); {
		case given.IsDefault() || !given.OnCommandLine() && !isNew:
		case given.OnCommandLine() || !lostDisk || !slices.Contains(written, setting):
			return nil, usageError{given.WrapError(fmt.Errorf("%s makes the certificates, the tokens and the list of nodes itself, and 'estorajed rule' sets rules: remove this setting; nothing was changed", name))}
		case name == "init":
			return nil, lostDiskError(c)
		}
	}
	if s.file == "" {
		s.file = filepath.Join(dataPath, datadir.SettingsFile)
		if _, err := os.Lstat(s.file); err == nil {
			return nil, usagef("%s was not written by this command: give it with -config, or remove it; nothing was changed", printable(s.file))
		}
	} else if text, err := in.readFile(s.file); err != nil {
		return nil, usagef("%s: %w", printable(s.file), err)
	} else {
		s.text = textfile.Decode(text)
	}
	for _, setting := range c.Settings {
		if setting.OnCommandLine() && setting.Name != config.FileFlag {
			s.set(setting.Name, setting.Text)
		}
	}
	s.set("require-tokens", "true")
	s.set("dataPath", dataPath)
	s.set("certs", filepath.Join(dataPath, datadir.CertsFolder))
	return s, nil
}

// set changes a setting's line, or the commented one that shows its default, or else adds a line.
func (s *setup) set(name, value string) {
	if !regexp.MustCompile(`^[\w/][\w./:=,-]*\w$|^\w$`).MatchString(value) || value == "null" {
		value = strconv.Quote(value)
	}
	for _, start := range []string{"", "#"} {
		if at := regexp.MustCompile(`(?m)^` + start + name + `:.*$`).FindStringIndex(s.text); at != nil {
			s.text = s.text[:at[0]] + name + ": " + value + s.text[at[1]:]
			return
		}
	}
	s.text = strings.TrimSuffix(s.text, "\n") + "\n" + name + ": " + value + "\n"
}

// parse reads the settings as the node will.
func (s *setup) parse() (err error) {
	s.config, err = s.in.parseConfig(config.Sources{File: s.file, ReadFile: func(string) ([]byte, error) { return []byte(s.text), nil }})
	return err
}

// locate settles the node's name and host. The node is alone in its list so far.
func (s *setup) locate(findHost func() (string, error)) (err error) {
	c := s.in.config
	if c.Setting("host").IsDefault() {
		if c.Host, err = findHost(); err != nil {
			return err
		}
	}
	hostname, _ := os.Hostname()
	if ip := net.ParseIP(c.Host); ip.IsLoopback() && s.in.args.Sets("dataPath") { // a trial's nodes share one machine
		if folder, err := config.ParseNodeName(filepath.Base(c.DataPath)); err == nil && folder != "data" {
			hostname = folder
		}
	}
	if c.Name == "" {
		if _, err := config.ParseNodeName(hostname); err != nil {
			return usagef("the host name %s is not a valid node name (%w): choose a name with -name", config.Quote(hostname), err)
		}
		c.Name = hostname
	}
	s.set("host", c.Host)
	return s.enlist(c.Name, c.Host, nil)
}

// enlist sets the node's name, and -initialCluster. With voters, the node joins their cluster.
func (s *setup) enlist(name, host string, voters []string) error {
	self := name + "=https://" + net.JoinHostPort(host, strconv.Itoa(s.config.EtcdPeerPort))
	s.set("name", name)
	s.set("initialCluster", strings.Join(append(voters, self), ","))
	if voters != nil || s.in.config.Add {
		s.set("add", fmt.Sprint(voters != nil))
	}
	if err := s.parse(); err != nil {
		return usageError{err}
	}
	return nil
}

func (s *setup) ports() []int {
	return []int{s.config.Port, s.config.PeerPort, s.config.EtcdClientPort, s.config.EtcdPeerPort}
}

// A secrets value is what a node needs from its cluster before its first start.
type secrets struct {
	ca, caKey []byte
	policy    policy.Record
}

// prepare writes the node's files with what obtain returns. While that runs, the node's ports accept connections.
//
// If a node has run in the directory, prepare changes nothing. It then fails, unless isOwn reports that an earlier run
// of the same command has set that node up.
func (s *setup) prepare(ctx context.Context, isOwn func() bool, findHost func() (string, error), obtain func(*datadir.Dir) (secrets, error)) (err error) {
	owner := findOwner(s.config.DataPath)
	d, err := datadir.Open(s.config.DataPath)
	if err == nil {
		defer d.Close()
		defer func() { err = cmp.Or(err, owner.handOver(d.Path)) }()
	}
	certs := filepath.Join(s.config.DataPath, datadir.CertsFolder)
	_, noCerts := os.Lstat(certs)
	switch inUse := err != nil || !d.IsUnused(); {
	case inUse && signsItself(s.in.config) && isOwn():
		return nil
	case inUse && datadir.PeekIdentity(s.config.DataPath) != nil:
		return usagef("%s belongs to a node already, so nothing was changed: to add a machine to that node's cluster, run 'sudo estorajed invite' here; "+
			"for a new admin token, run 'sudo estorajed token NAME -admin'; "+
			"to start anew, stop the node and empty that folder, which deletes its keys", printable(s.config.DataPath))
	case err != nil:
		return usageError{err}
	case noCerts == nil && !d.Identity.HasPolicy():
		return usagef("%s was not made by this command: remove it; nothing was changed", printable(certs))
	}
	if err := s.locate(findHost); err != nil {
		return err
	}
	for i, name := range []string{"port", "peer-port", "etcd-client-port", "etcd-peer-port"} {
		l, err := exclusive.Port(ctx, name, s.config.Bind, s.ports()[i])
		if err != nil {
			return usageError{err}
		}
		defer l.Close()
	}
	if err := d.RecordStart(datadir.Settings{Name: s.config.Name}); err != nil {
		return usageError{err}
	}
	got, err := obtain(d)
	if err != nil {
		return err
	}
	s.restart = true
	for _, step := range []func() error{
		func() error { return d.Save(datadir.PolicyFile, got.policy) },
		func() error { return d.MarkPolicy(true) },
		func() error { return os.RemoveAll(certs) }, // of an earlier attempt
		func() error { return atomicfile.Write(s.file, []byte(s.text), 0o644) },
		func() error { return security.InstallCA(certs, got.ca, got.caKey) }, // with it, an enabled service starts
	} {
		if err := step(); err != nil {
			return fmt.Errorf("%w; repeat this command once that is mended", err)
		}
	}
	return nil
}
