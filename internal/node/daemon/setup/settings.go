package setup

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/estorajed/estorajed/internal/base/atomicfile"
	"github.com/estorajed/estorajed/internal/base/textfile"
	"github.com/estorajed/estorajed/internal/node/config"
	"github.com/estorajed/estorajed/internal/node/daemon"
	"github.com/estorajed/estorajed/internal/store/datadir"
)

// isGiven reports whether a setting comes with the command, as a flag or a variable.
func isGiven(s *config.Setting) bool { return !s.IsDefault() && !s.InFile() }

// checkSettings refuses what the command sets itself. The settings of an earlier setup may outlast the disk, or the disk
// may not be mounted. So a plain init, which would found another cluster, does not write over them.
func (s *Setup) checkSettings() error {
	c, command := s.Config, s.request.Command
	switch {
	case c.Secret != "" && command == "join":
		return daemon.Usagef("%w", c.Setting("secret").WrapError(errors.New("a node with this setting joins by itself: just start it; nothing was changed")))
	case c.Secret != "" && isGiven(c.Setting("secret")) && c.Setting("initialCluster").InFile(): // with a list of its own, an empty node would found a cluster
		return daemon.Usagef("add -initialCluster with all nodes: the list in this machine's settings is from an earlier setup; nothing was changed")
	case c.Secret != "":
		return nil
	}
	written := []string{"initialCluster", "add", "certs"}
	for _, name := range slices.Concat(written, []string{"tls", "token-file"}, config.RuleFlags) {
		switch setting := c.Setting(name); {
		case setting.IsDefault() || setting.InFile() && s.State == Unfinished:
		case isGiven(setting) || s.State != LostDisk || !slices.Contains(written, name):
			return daemon.Usagef("%w", setting.WrapError(fmt.Errorf("%s makes the certificates, the tokens and the list of nodes itself, and 'estorajed rule' sets rules: remove this setting; nothing was changed", command)))
		case command == "init":
			return daemon.LostDiskError(c)
		}
	}
	return nil
}

// readSettings reads the file of settings, and adds those that come with the command.
func (s *Setup) readSettings(dataPath string) error {
	if s.File == "" {
		s.File, s.old = filepath.Join(dataPath, datadir.SettingsFile), SettingsHeader
		if _, err := os.Lstat(s.File); err == nil {
			return daemon.Usagef("%s was not written by this command: give it with -config, or remove it; nothing was changed", textfile.Printable(s.File))
		}
	} else {
		text, err := config.ReadFile(s.File)
		if err != nil {
			return daemon.Usagef("%s: %w", textfile.Printable(s.File), err)
		}
		s.old = textfile.Decode(text)
	}
	s.text = s.old
	for _, setting := range s.Config.Settings {
		if isGiven(&setting) && !slices.Contains([]string{config.FileFlag, "dataPath", "secret"}, setting.Name) {
			s.set(setting.Name, setting.Text)
		}
	}
	return nil
}

// checkFixed refuses settings with which the directory's node would not start again.
func (s *Setup) checkFixed(id *datadir.Identity) error {
	c := s.Config
	stored := map[string]any{"name": id.Name, "partitions": id.Partitions, "replicas": id.Replicas, "max-voters": id.MaxVoters}
	for name, value := range map[string]any{"name": c.Name, "partitions": c.Partitions, "replicas": c.Replicas, "max-voters": c.MaxVoters} {
		if isGiven(c.Setting(name)) && value != stored[name] && stored[name] != 0 {
			return daemon.Usagef("%w", c.Setting(name).WrapError(fmt.Errorf("this machine's node has run with %v, and that is fixed; nothing was changed", stored[name])))
		}
	}
	return nil
}

// set changes a setting's line, or the commented one that shows its default, or else adds a line.
func (s *Setup) set(name, value string) {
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
func (s *Setup) parse() error {
	c, err := config.Parse(config.Sources{File: s.File, ReadFile: func(string) ([]byte, error) { return []byte(s.text), nil }})
	if err == nil {
		c, err = c.WithPaths(s.request.Getenv)
	}
	if err != nil {
		return daemon.Usagef("%w", err)
	}
	s.Config = c
	return nil
}

// list sets the node's name and host, and -initialCluster.
func (s *Setup) list(name, host string, others []string) {
	s.set("name", name)
	s.set("host", host)
	s.set("initialCluster", strings.Join(append(others, entry(name, host, s.Config.EtcdPeerPort)), ","))
}

func entry(name, host string, port int) string {
	return name + "=https://" + net.JoinHostPort(host, strconv.Itoa(port))
}

// Join makes the node join the cluster of these voters, under this name.
func (s *Setup) Join(name string, voters []string) {
	s.list(name, s.Config.Host, voters)
	s.set("add", "true")
}

// UseSecret takes the place of Locate for a node with -secret, whose list has its address. The service gets a copy of
// the file, since it cannot read a user's folders.
func (s *Setup) UseSecret(text []byte) error {
	path, err := filepath.Abs(s.Config.Secret)
	if err != nil {
		return err
	}
	hostname, _ := os.Hostname()
	if _, err := s.Config.WithName("", hostname); err != nil {
		return daemon.Usagef("%w", err)
	}
	if s.File == config.InstalledFile {
		path = filepath.Join(filepath.Dir(s.File), "secret")
		old, _ := os.ReadFile(path)
		s.Changed = !bytes.Equal(old, text)
		if err := atomicfile.Write(path, text, 0o600); err != nil {
			return err
		}
	}
	if s.set("secret", path); s.Config.Add && s.Config.Setting("add").InFile() {
		s.set("add", "false")
	}
	return nil
}
