package main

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
	byDefault rank = iota
	byFile
	byEnvironment
	byFlag
)

// A settings map holds the values from one source, keyed by flag name.
type settings map[string]Setting

const envPrefix = "ESTORAJED_"

// firstGiven returns the setting from the first source that has it, or else the fallback. Pass the sources in order of
// precedence.
func firstGiven(name, fallback string, places ...settings) Setting {
	for _, p := range places {
		if s, given := p[name]; given {
			return s
		}
	}
	return Setting{Name: name, Text: fallback, From: "default", rank: byDefault}
}

// anyOf reports whether at least one of the named settings is present in one of the sources.
func anyOf(names []string, places ...settings) bool {
	return slices.ContainsFunc(places, func(given settings) bool {
		return slices.ContainsFunc(names, func(name string) bool { _, is := given[name]; return is })
	})
}

// fromArgs parses an optional command followed by flags. A flag is written -flag value or -flag=value, with one or two
// dashes. A boolean flag needs no value, but consumes the next argument if that is "true" or "false". If a flag is
// given twice, the last value wins.
func fromArgs(args []string) (Command, settings, error) {
	command := Serve
	if len(args) > 0 {
		if named, is := map[string]Command{"check-config": CheckConfig, "health": Health, "load": Load}[args[0]]; is {
			command, args = named, args[1:]
		}
	}
	found := settings{}
	for len(args) > 0 {
		arg := withHyphen(args[0])
		args = args[1:]
		name, text, joined := cutFlag(strings.TrimPrefix(strings.TrimPrefix(arg, "-"), "-"))
		if !strings.HasPrefix(arg, "-") || name == "" {
			return 0, nil, fmt.Errorf("unexpected %s: all arguments are flags, written -name value (-help lists them)", quoteValue(arg))
		}
		switch name {
		case "h", "help":
			return Help, nil, nil
		case "version":
			return Version, nil, nil
		}
		f, err := flagNamed(name)
		if err != nil {
			return 0, nil, err
		}
		if !joined {
			if text, args, err = f.value(args); err != nil {
				return 0, nil, err
			}
		}
		s := Setting{Name: name, Text: text, From: "-" + name, rank: byFlag}
		if before, again := found[name]; again && before.Text != text {
			s.overridden = before.Text
		}
		found[name] = s
	}
	return command, found, nil
}

// cutFlag separates a flag from a value in the same argument. The separator is '=' or a space; flag names contain
// neither. A space occurs when a container's argument list has "-port 8000" as a single item.
func cutFlag(arg string) (name, text string, joined bool) {
	at := strings.IndexFunc(arg, func(r rune) bool { return r == '=' || unicode.IsSpace(r) })
	if at < 0 {
		return arg, "", false
	}
	_, size := utf8.DecodeRuneInString(arg[at:])
	return arg[:at], arg[at+size:], true
}

// value takes the flag's value from the arguments that follow the flag.
func (f flag) value(args []string) (string, []string, error) {
	if f.hint == "" {
		if len(args) > 0 && (args[0] == "true" || args[0] == "false") {
			return args[0], args[1:], nil
		}
		return "true", args, nil
	}
	if len(args) == 0 {
		return "", nil, fmt.Errorf("-%s needs a value: -%s %s", f.name, f.name, f.hint)
	}
	if next, flagged := strings.CutPrefix(withHyphen(args[0]), "-"); flagged {
		if _, err := flagNamed(strings.TrimPrefix(next, "-")); err == nil {
			return "", nil, fmt.Errorf("-%s needs a value, but %s follows it", f.name, args[0])
		}
	}
	return args[0], args[1:], nil
}

func flagNamed(name string) (flag, error) {
	for _, f := range allFlags() {
		if f.name == name {
			return f, nil
		}
	}
	return flag{}, fmt.Errorf("%s is not a flag%s (-help lists them)%s", quoteValue("-"+name), suggestion(name, func(f flag) string { return "-" + f.name }), confusableHint(name))
}

// variable returns the name of the flag's environment variable. For example, dataPath becomes ESTORAJED_DATA_PATH, and
// log-level becomes ESTORAJED_LOG_LEVEL.
func (f flag) variable() string {
	var b strings.Builder
	b.WriteString(envPrefix)
	for _, r := range f.name {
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
	byVariable := map[string]flag{}
	for _, f := range allFlags() {
		byVariable[f.variable()] = f
	}
	found := settings{}
	for _, line := range environ {
		name, text, _ := strings.Cut(line, "=")
		if !strings.HasPrefix(name, envPrefix) || name == tokenVariable || serviceLink(name, text) {
			continue
		}
		f, known := byVariable[name]
		if !known {
			return nil, fmt.Errorf("the environment variable %s is not a setting%s (-help lists them)", quoteValue(name), suggestion(strings.TrimPrefix(name, envPrefix), flag.variable))
		}
		if text != "" {
			found[f.name] = Setting{Name: f.name, Text: text, From: name, rank: byEnvironment}
		}
	}
	return found, nil
}

// serviceLink reports whether an environment variable comes from Kubernetes and only looks like a setting. If a service
// is named "estorajed" or "estorajed-...", Kubernetes gives every container variables such as
// ESTORAJED_PORT=tcp://10.0.0.7:8000.
func serviceLink(name, text string) bool {
	address := strings.HasPrefix(text, "tcp://") || strings.HasPrefix(text, "udp://")
	return strings.HasSuffix(name, "_SERVICE_HOST") || strings.Contains(name, "_SERVICE_PORT") ||
		strings.HasSuffix(name, "_PORT") && address || strings.Contains(name, "_PORT_") && (strings.Contains(name, "_TCP") || strings.Contains(name, "_UDP"))
}
