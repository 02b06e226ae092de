package config

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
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

// TokenVariable is the name of an environment variable. It holds the token that subcommands send to nodes. There is no
// flag for the token, because other users can see the flags of a process.
const TokenVariable = envPrefix + "TOKEN"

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

// fromArgs parses an optional command followed by flags. A flag is written -flag value or -flag=value, with one or two
// dashes. A boolean flag needs no value, but consumes the next argument if that is "true" or "false". If a flag is
// given twice, the last value wins.
func fromArgs(args []string) (Command, settings, error) {
	command := Serve
	if len(args) > 0 {
		if cmd, ok := map[string]Command{"check-config": CheckConfig, "health": Health, "load": Load}[args[0]]; ok {
			command, args = cmd, args[1:]
		}
	}
	found := settings{}
	for len(args) > 0 {
		arg := normalizeDashes(args[0])
		args = args[1:]
		name, text, hasValue := CutFlag(strings.TrimPrefix(strings.TrimPrefix(arg, "-"), "-"))
		if !strings.HasPrefix(arg, "-") || name == "" {
			return 0, nil, fmt.Errorf("unexpected %s: all arguments are flags, written -name value (-help lists them)", Quote(arg))
		}
		switch name {
		case "h", "help":
			return Help, nil, nil
		case "version":
			return Version, nil, nil
		}
		f, err := LookupFlag(name)
		if err != nil {
			return 0, nil, err
		}
		if !hasValue {
			if text, args, err = f.takeValue(args); err != nil {
				return 0, nil, err
			}
		}
		s := Setting{Name: name, Text: text, From: "-" + name, rank: rankFlag}
		if prev, repeated := found[name]; repeated && prev.Text != text {
			s.overridden = prev.Text
		}
		found[name] = s
	}
	return command, found, nil
}

// CutFlag separates a flag from a value in the same argument. The separator is '=' or a space; flag names contain
// neither. The space is for containers whose argument list has "-port 8000" as a single item.
func CutFlag(arg string) (name, text string, hasValue bool) {
	i := strings.IndexFunc(arg, func(r rune) bool { return r == '=' || unicode.IsSpace(r) })
	if i < 0 {
		return arg, "", false
	}
	_, size := utf8.DecodeRuneInString(arg[i:])
	return arg[:i], arg[i+size:], true
}

// takeValue takes the flag's value from args, the arguments after the flag. It also returns the remaining arguments.
func (f Flag) takeValue(args []string) (string, []string, error) {
	if f.Placeholder == "" {
		if len(args) > 0 && (args[0] == "true" || args[0] == "false") {
			return args[0], args[1:], nil
		}
		return "true", args, nil
	}
	if len(args) == 0 {
		return "", nil, fmt.Errorf("-%s needs a value: -%s %s", f.Name, f.Name, f.Placeholder)
	}
	if next, isFlag := strings.CutPrefix(normalizeDashes(args[0]), "-"); isFlag {
		name, _, _ := strings.Cut(strings.TrimPrefix(next, "-"), "=")
		if _, err := LookupFlag(name); err == nil {
			return "", nil, fmt.Errorf("-%s needs a value, but %s follows it", f.Name, args[0])
		}
	}
	return args[0], args[1:], nil
}

func LookupFlag(name string) (Flag, error) {
	for _, f := range AllFlags() {
		if f.Name == name {
			return f, nil
		}
	}
	return Flag{}, fmt.Errorf("%s is not a flag%s (-help lists them)%s", Quote("-"+name), suggestion(name, func(f Flag) string { return "-" + f.Name }), confusableHint(name))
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
		if !strings.HasPrefix(name, envPrefix) || name == TokenVariable || isServiceLink(name, text) {
			continue
		}
		f, known := byVariable[name]
		if !known {
			return nil, fmt.Errorf("the environment variable %s is not a setting%s (-help lists them)", Quote(name), suggestion(strings.TrimPrefix(name, envPrefix), Flag.EnvName))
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
