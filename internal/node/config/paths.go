package config

import (
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// WithPaths returns c with the paths of its data directory, its certificates, its token file and its secret expanded.
func (c Config) WithPaths(getenv func(string) string) (Config, error) {
	c, err := c.withDataPath(getenv)
	if err != nil {
		return c, err
	}
	for name, path := range map[string]*string{"token-file": &c.TokenFile, "certs": &c.Certificates, "secret": &c.Secret} {
		if *path == "" {
			continue
		}
		s := c.Setting(name)
		if *path, err = expandPath(*path, getenv); err != nil {
			return Config{}, s.WrapError(err)
		}
		s.Text = *path
	}
	return c, nil
}

// withDataPath returns c with ~, ~user and $NAME expanded in the path of the data directory. The daemon must expand
// them itself: configuration files and systemd units do not pass through a shell, and shells leave the ~ in
// -dataPath=~/x alone. There is one exception: if the unexpanded path already holds a node's data, it is used as typed.
func (c Config) withDataPath(getenv func(string) string) (Config, error) {
	c.Settings = slices.Clone(c.Settings)
	setting := c.Setting("dataPath")
	path, err := expandPath(c.DataPath, getenv)
	if _, statErr := os.Stat(filepath.Join(c.DataPath, "lock")); statErr == nil { // every data directory has this file
		c.literalDataPath = path != c.DataPath
		return c, nil
	}
	if err != nil {
		return Config{}, setting.WrapError(err)
	}
	c.DataPath, setting.Text = path, path
	return c, nil
}

// expandPath returns path with ~, ~user and $NAME expanded, as in a shell.
func expandPath(path string, getenv func(string) string) (string, error) {
	path = TrimValue(path)
	if path == "" {
		return "", fmt.Errorf("not a path")
	}
	if rest, hasTilde := strings.CutPrefix(path, "~"); hasTilde {
		name, subpath, _ := strings.Cut(rest, "/")
		folder := getenv("HOME")
		if name != "" {
			u, err := user.Lookup(name)
			if err != nil {
				return "", fmt.Errorf("there is no user %s here; write the whole path, or ./%s for a folder of that name", Quote(name), path)
			}
			folder = u.HomeDir
		}
		if folder == "" {
			return "", fmt.Errorf("~ stands for HOME, which is not set: write the whole path")
		}
		path = filepath.Join(folder, subpath)
	}
	unset := ""
	path = regexp.MustCompile(`\$(\w+|\{\w+\})`).ReplaceAllStringFunc(path, func(variable string) string {
		name := strings.Trim(variable, "${}")
		value := getenv(name)
		if value == "" {
			unset = name
		}
		return value
	})
	if unset != "" {
		return "", fmt.Errorf("%s is not set in the environment: write the whole path", unset)
	}
	return path, nil
}
