package config

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/estorajed/estorajed/internal/store/datadir"
)

// applySecret sets what -secret implies: the settings that init writes.
func (c *Config) applySecret() {
	for i := range c.InitialCluster {
		c.InitialCluster[i].TLS = true
	}
	if s := c.Setting("certs"); c.Certificates == "" {
		c.Certificates = filepath.Join(c.DataPath, datadir.CertsFolder)
		s.Text, s.From = c.Certificates, "-secret"
	}
	if s := c.Setting("require-tokens"); s.IsDefault() {
		c.RequireTokens, s.Text, s.From = true, "true", "-secret"
	}
}

// SoleSeed returns the only node that the list of a node with -secret names, or "". That node has nobody to ask.
func (c Config) SoleSeed() string {
	listed := c.InitialCluster
	if c.Unlisted {
		listed = listed[:len(listed)-1]
	}
	switch {
	case c.Secret == "" || len(listed) > 1:
		return ""
	case len(listed) == 0:
		return c.Name
	}
	return listed[0].Name
}

// checkSecret refuses the settings that -secret would silently override.
func (c Config) checkSecret() error {
	if c.Secret == "" {
		if c.AwaitRestore {
			return c.Setting("await-restore").WrapError(errors.New("this needs -secret"))
		}
		return nil
	}
	given, _ := filepath.Abs(c.Certificates)
	own, _ := filepath.Abs(filepath.Join(c.DataPath, datadir.CertsFolder))
	if given != own {
		return c.Setting("certs").WrapError(errors.New("with -secret, the node keeps its certificates in its data directory: remove this setting"))
	}
	for _, name := range append([]string{"token-file"}, RuleFlags...) {
		if s := c.Setting(name); s.Text != "" {
			return s.WrapError(errors.New("with -secret, the cluster holds the tokens and rules: remove this setting, and use 'estorajed token' and 'estorajed rule'"))
		}
	}
	return nil
}

// addSelf lets a node with -secret use a list that does not name it. Such a node can only join.
func (c *Config) addSelf() error {
	self := Member{Name: c.Name, Host: c.Host, Port: c.EtcdPeerPort, TLS: true}
	if c.Setting("host").IsDefault() {
		self.Host = c.Name
	}
	for _, m := range c.InitialCluster {
		if m.Host == self.Host && m.Port == self.Port {
			return c.Setting("initialCluster").WrapError(fmt.Errorf("gives this node's address to %s, but its name is %s: set -name to its name in the list", m.Name, c.Name))
		}
	}
	c.InitialCluster, c.Unlisted = append(slices.Clone(c.InitialCluster), self), true
	return nil
}

// GuessesHost reports whether neither -host nor -initialCluster gives this node's address.
func (c Config) GuessesHost() bool { return c.Unlisted && c.Setting("host").IsDefault() }

// WithHost replaces a guessed host. The node still listens where commands with the same settings look for it.
func (c Config) WithHost(host string) Config {
	c.Host, c.InitialCluster = host, slices.Clone(c.InitialCluster)
	c.InitialCluster[len(c.InitialCluster)-1].Host = host // see addSelf
	return c
}
