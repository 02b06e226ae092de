package config

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
)

// A rank identifies the source of a setting. A source with a higher rank takes precedence.
type rank int

const (
	rankDefault rank = iota
	rankFile
	rankEnvironment
	rankFlag
)

// A settings map holds the values from one source, keyed by flag name.
type settings map[string]Setting

const envPrefix = "ESTORAJED_"

// These environment variables are for commands. They are not settings, so a node ignores them.
const (
	TokenVariable     = envPrefix + "TOKEN" // there is no flag for it, because other users can see the flags of a process
	TokenFromVariable = envPrefix + "TOKEN_FROM"
	URLVariable       = envPrefix + "URL"
	CACertVariable    = envPrefix + "CACERT"
)

// resolveSetting returns the setting from the first source that has it, or else the fallback. Pass the sources in order
// of precedence.
func resolveSetting(name, fallback string, sources ...settings) Setting {
	for _, source := range sources {
		if s, ok := source[name]; ok {
			return s
		}
	}
	return Setting{Name: name, Text: fallback, From: "default", rank: rankDefault}
}

// anySet reports whether at least one of the named settings is present in one of the sources.
func anySet(names []string, sources ...settings) bool {
	return slices.ContainsFunc(sources, func(source settings) bool {
		return slices.ContainsFunc(names, func(name string) bool { _, ok := source[name]; return ok })
	})
}

// EnvName returns the name of the flag's environment variable. For example, dataPath becomes ESTORAJED_DATA_PATH, and
// log-level becomes ESTORAJED_LOG_LEVEL.
func (f Flag) EnvName() string {
	var b strings.Builder
	b.WriteString(envPrefix)
	for _, r := range f.Name {
		switch {
		case r == '-':
			r = '_'
		case unicode.IsUpper(r):
			b.WriteByte('_')
		}
		b.WriteRune(unicode.ToUpper(r))
	}
	return b.String()
}

// fromEnvironment reads every variable whose name begins with ESTORAJED_. An empty variable counts as not set.
func fromEnvironment(environ []string) (settings, error) {
	byVariable := map[string]Flag{}
	for _, f := range AllFlags() {
		byVariable[f.EnvName()] = f
	}
	found := settings{}
	for _, line := range environ {
		name, text, _ := strings.Cut(line, "=")
		if !strings.HasPrefix(name, envPrefix) || slices.Contains([]string{TokenVariable, TokenFromVariable, URLVariable, CACertVariable}, name) || isServiceLink(name, text) {
			continue
		}
		f, known := byVariable[name]
		if !known {
			return nil, fmt.Errorf("the environment variable %s is not a setting%s (-help lists them)", Quote(name), suggestFlag(strings.TrimPrefix(name, envPrefix), AllFlags(), Flag.EnvName))
		}
		if text != "" {
			found[f.Name] = Setting{Name: f.Name, Text: text, From: name, rank: rankEnvironment}
		}
	}
	return found, nil
}

// isServiceLink reports whether an environment variable comes from Kubernetes and only looks like a setting. If a
// service is named "estorajed" or "estorajed-...", Kubernetes gives every container variables such as
// ESTORAJED_PORT=tcp://10.0.0.7:8000.
func isServiceLink(name, text string) bool {
	isAddress := strings.HasPrefix(text, "tcp://") || strings.HasPrefix(text, "udp://")
	return strings.HasSuffix(name, "_SERVICE_HOST") || strings.Contains(name, "_SERVICE_PORT") ||
		strings.HasSuffix(name, "_PORT") && isAddress || strings.Contains(name, "_PORT_") && (strings.Contains(name, "_TCP") || strings.Contains(name, "_UDP"))
}

// EnvLookup returns a function that reads one variable of environ.
func EnvLookup(environ []string) func(name string) string {
	values := make(map[string]string, len(environ))
	for _, pair := range environ {
		name, value, _ := strings.Cut(pair, "=")
		values[name] = value
	}
	return func(name string) string { return values[name] }
}
