// Package config turns flags, environment variables and a YAML file into a validated Config. flags.go has the table of
// all flags, and config.go merges their sources.
package config

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/rules"
)

// A Config holds the parsed and validated settings from the command line, the environment and the configuration file.
// Its fields correspond to the rows of the table in flags.go.
type Config struct {
	Settings []Setting // every flag as text, with its origin, in the order of the table

	File string // the configuration file that was read; empty if there is none

	Name          string // if no name is configured, Name is empty until Config.WithName sets it
	DataPath      string
	Host          string // IP address or host name by which peers reach this node
	Port          int
	Bind          string // IP address or host name to listen on; "" is all interfaces, as in package net
	Certificates  string // folder that holds the certificates; empty if TLS is off
	TLS           string // required, optional or mutual
	DrainDelay    time.Duration
	StallTimeout  time.Duration // how long a client may make no progress before it is disconnected
	TokenFile     string        // empty if clients need no token
	RequireTokens bool          // also without a token file or a policy
	OpenMetrics   bool
	AllowOrigins  []string
	AllowHosts    []string
	SiteHost      string
	MaxValueSize  int64 // bytes
	CacheSize     int64 // bytes; 0 means that it follows the memory
	Rules         rules.Table
	Partitions    int // a power of two

	LogLevel     string // an hclog level in lower case
	LogFormat    string // text or json
	TraceSample  float64
	OTLPEndpoint string // empty if not configured

	InitialCluster []Member
	Add            bool   // join a running cluster
	Secret         string // the file from 'estorajed secret'; may be empty
	AwaitRestore   bool
	Unlisted       bool // with Secret, -initialCluster did not name this node, so it has been added to InitialCluster
	PeerPort       int
	AdminPort      int // 0 if admin commands are disabled
	EtcdClientPort int
	EtcdPeerPort   int
	Replicas       int
	MaxVoters      int
	Zone           string // empty if the node has no zone
	Weight         float64
	ReplaceAfter   time.Duration
	DrainOnStop    bool
	RepairRate     int64 // bytes per second; 0 means no limit
	ScrubPeriod    time.Duration

	debug           bool // the -debug flag; derive applies it to LogLevel
	literalDataPath bool // ~ or $NAME in DataPath was left unexpanded; withDataPath explains why
}

// A Setting is one flag's value as text, with its origin.
type Setting struct {
	Name string
	Text string
	From string // the origin: a flag, an environment variable, a file and line, or "default"

	rank       rank   // the precedence of the origin
	overridden string // if the flag was given twice, the earlier value that was overridden
}

// InstalledFile is the configuration file that the Debian package installs.
const InstalledFile = "/etc/estorajed/estorajed.yaml"

// Sources are the places that settings come from.
type Sources struct {
	Args     Args
	Environ  []string // NAME=value pairs
	ReadFile func(path string) ([]byte, error)
	// Installed, if not nil, lists the settings that select another node than the package's. If neither they nor -config
	// are given, InstalledFile is read, provided that it exists.
	Installed []string
	// File is read if no other file is.
	File string
	// ForSetup leaves -initialCluster unchecked against the name and the ports, as init and join are about to write it.
	ForSetup bool
}

// Parse builds a Config from the command line, the environment and an optional configuration file. The command line
// takes precedence over the environment, the environment over the file, and the file over the defaults.
//
// Errors are one-line messages for the user, and lead to exit code 2.
func Parse(from Sources) (Config, error) {
	flagSettings, environ, readFile := from.Args.settings, from.Environ, from.ReadFile
	envSettings, err := fromEnvironment(environ)
	if err != nil {
		return Config{}, err
	}
	var fileSettings settings
	path := resolveSetting(FileFlag, "", flagSettings, envSettings)
	if path.Text == "" && from.Installed != nil && !anySet(from.Installed, flagSettings, envSettings) {
		if _, err := readFile(InstalledFile); !errors.Is(err, fs.ErrNotExist) {
			path.Text = InstalledFile
		}
	}
	if path.Text = cmp.Or(path.Text, from.File); path.Text != "" {
		if fileSettings, err = fromFile(path, EnvLookup(environ), readFile); err != nil {
			return Config{}, err
		}
	}

	c := Config{File: path.Text}
	for _, f := range AllFlags() {
		s := resolveSetting(f.Name, f.Default, flagSettings, envSettings, fileSettings)
		if f.Name != "dataPath" { // a folder name may start or end with spaces or quotes; see withDataPath
			s.Text = TrimValue(s.Text)
		}
		if f.Name == "secret" && (strings.Contains(s.Text, "esto_admin_") || strings.Contains(s.Text, "-----BEGIN")) {
			return Config{}, errors.New("-secret takes the name of a file, not what is in it") // WrapError would log the secret
		}
		if err := f.Set(&c, s.Text); err != nil {
			return Config{}, s.WrapError(err)
		}
		c.Settings = append(c.Settings, s)
	}
	c.derive()
	if err := c.check(); err != nil {
		return Config{}, err
	}
	if c.Name != "" && !from.ForSetup { // if the name is not known yet, WithName calls applyInitialCluster later
		if err := c.applyInitialCluster(); err != nil {
			return Config{}, err
		}
	}
	return c, nil
}

// WithName returns c with the node's name filled in. It prefers the configured name, then the name stored in the data
// directory, then the host name. Errors are one-line messages for the user, and lead to exit code 2.
func (c Config) WithName(stored, hostname string) (Config, error) {
	switch {
	case c.Name != "":
	case stored != "":
		c.Name = stored
	default:
		if _, err := ParseNodeName(hostname); err != nil {
			return Config{}, fmt.Errorf("the host name %s is not a valid node name (%w): choose a name with -name", Quote(hostname), err)
		}
		c.Name = hostname
	}
	c.Settings = slices.Clone(c.Settings)
	if err := c.applyInitialCluster(); err != nil {
		return Config{}, err
	}
	return c, nil
}

// derive fills in the settings that are computed from other settings.
func (c *Config) derive() {
	debug, level, bind := c.Setting("debug"), c.Setting("log-level"), c.Setting("bind")
	if c.debug && debug.rank >= level.rank {
		c.LogLevel = "debug"
		level.Text, level.From, level.rank = c.LogLevel, debug.From, debug.rank
	}
	if c.Setting("admin-port").rank == rankDefault && slices.Contains([]int{c.Port, c.PeerPort, c.EtcdClientPort, c.EtcdPeerPort}, c.AdminPort) {
		c.AdminPort = 0 // another listener uses the default admin port, so admin commands are disabled
	}
	if bind.Text == "" {
		bind.rank = rankDefault
	}
	if bind.rank == rankDefault {
		c.Bind = ""
		if _, err := netip.ParseAddr(c.Host); err == nil {
			c.Bind = c.Host
		}
		bind.Text = cmp.Or(c.Bind, "*")
	}
	if c.Secret != "" {
		c.applySecret()
	}
}

// check finds conflicts between flags.
func (c Config) check() error {
	if err := c.checkPorts(); err != nil {
		return err
	}
	if err := c.Rules.Check(); err != nil {
		return c.Setting("quota").WrapError(err)
	}
	if c.SiteHost != "" && slices.Contains([]string{strings.ToLower(c.Host), "localhost", "127.0.0.1", "::1"}, strings.TrimSuffix(strings.ToLower(c.SiteHost), ".")) {
		return c.Setting("site-host").WrapError(errors.New("commands reach the node under this name: choose one that only serves pages, such as docs.example.com or docs.localhost"))
	}
	return cmp.Or(c.checkSecret(), c.checkAdd())
}

func (c Config) checkPorts() error {
	ports := map[int]string{}
	for _, p := range []struct {
		name string
		port int
	}{{"port", c.Port}, {"peer-port", c.PeerPort}, {"admin-port", c.AdminPort}, {"etcd-client-port", c.EtcdClientPort}, {"etcd-peer-port", c.EtcdPeerPort}} {
		if other, taken := ports[p.port]; taken {
			return c.Setting(p.name).WrapError(fmt.Errorf("-%s is set to the same port; each listener needs a port of its own", other))
		}
		ports[p.port] = p.name
	}
	return nil
}

// Setting returns the Setting of the named flag. It panics if there is no such flag.
func (c *Config) Setting(name string) *Setting {
	for i := range c.Settings {
		if c.Settings[i].Name == name {
			return &c.Settings[i]
		}
	}
	panic("no flag -" + name + " in the table")
}

// IsDefault reports whether no source gave the setting.
func (s Setting) IsDefault() bool { return s.rank == rankDefault }

// InFile reports whether the setting comes from the configuration file.
func (s Setting) InFile() bool { return s.rank == rankFile }

// OnCommandLine reports whether the setting was given as a flag.
func (s Setting) OnCommandLine() bool { return s.rank == rankFlag }

// WrapError wraps err with the setting's name, value and origin.
func (s Setting) WrapError(err error) error {
	hint := confusableHint(s.Text)
	if s.rank == rankFlag || s.rank == rankDefault {
		return fmt.Errorf("-%s %s: %w%s", s.Name, Quote(s.Text), err, hint)
	}
	return fmt.Errorf("-%s %s (from %s): %w%s", s.Name, Quote(s.Text), s.From, err, hint)
}
