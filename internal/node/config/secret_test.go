package config

import (
	"strings"
	"testing"
)

func parseWithSecret(line string) (Config, error) {
	args, err := SplitArgs(strings.Fields("-dataPath d -initialCluster a=http://h1:2380,b=http://h2:2380 "+line), nil)
	if err != nil {
		return Config{}, err
	}
	return Parse(Sources{Args: args})
}

func TestSecretImpliesTLSAndTokens(t *testing.T) {
	for line, want := range map[string]Member{
		"-secret s -name b":          {"b", "h2", 2380, true},
		"-secret s -name c":          {"c", "c", 2380, true},
		"-secret s -name c -host h3": {"c", "h3", 2380, true},
	} {
		c, err := parseWithSecret(line)
		if err != nil || c.Self() != want || c.Host != want.Host || c.Unlisted != (want.Name == "c") || !c.RequireTokens || c.Certificates != "d/certs" {
			t.Errorf("%s: %v, %+v", line, err, c)
		}
	}
	for line, want := range map[string]string{
		"-secret s -name c -host h1":      "gives this node's address to a",
		"-secret s -certs other":          "in its data directory",
		"-secret s -token-file t":         "the cluster holds the tokens",
		"-secret s -keep a/=1d":           "the cluster holds the tokens",
		"-await-restore":                  "needs -secret",
		"-secret esto_admin_0123456789ab": "the name of a file",
	} {
		if _, err := parseWithSecret(line); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "0123") {
			t.Errorf("%s: %v, want %q", line, err, want)
		}
	}
}
