package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Args is a command line, sorted by the kind of each argument.
type Args struct {
	Words         []string            // the arguments that are not flags
	Own           map[string][]string // the values of the command's own flags, in order, by name
	Unknown       []string            // the flags that are neither the command's nor a setting, as typed
	Help, Version bool

	settings settings
}

// SplitArgs sorts a command line (without the program's name). own lists the flags that are allowed besides the
// settings. A row of own that has a setting's name is that setting.
//
// A flag is written -flag value or -flag=value, with one or two dashes, before or after the words. All that follows
// "--" is a word. A boolean setting needs no value, but consumes the next argument if that is "true" or "false". If a
// setting is given twice, the last value wins; those of a list, such as -expire, add up.
//
// SplitArgs reads on after a mistake, so that the result shows a -help behind it. The error names the first mistake.
func SplitArgs(args []string, own []Flag) (a Args, firstErr error) {
	a = Args{Own: map[string][]string{}, settings: settings{}}
	known := slices.Concat(AllFlags(), own)
	for len(args) > 0 {
		typed, arg := args[0], normalizeDashes(args[0])
		args = args[1:]
		name, text, hasValue := cutFlag(strings.TrimPrefix(strings.TrimPrefix(arg, "-"), "-"))
		f, isKnown := findFlag(known, name)
		var err error
		switch {
		case typed == "--":
			a.Words, args = append(a.Words, args...), nil
		case !isFlag(arg):
			a.Words = append(a.Words, typed)
		case name == "h" || name == "help":
			a.Help = true
		case name == "version":
			a.Version = true
		case !isKnown:
			a.Unknown = append(a.Unknown, typed)
			err = fmt.Errorf("%s is not a flag%s (-help lists them)%s", Quote("-"+name),
				suggestFlag(name, slices.Concat(own, AllFlags()), func(f Flag) string { return "-" + f.Name }), confusableHint(name))
		default:
			if !hasValue {
				text, args, err = f.takeValue(args, known)
			}
			if err == nil {
				err = a.add(f, text)
			}
		}
		firstErr = cmp.Or(firstErr, err)
	}
	return a, firstErr
}

// isFlag reports whether arg looks like a flag. A dash and a digit begin a negative number: no flag's name starts with
// a digit.
func isFlag(arg string) bool {
	return len(arg) > 1 && arg[0] == '-' && (arg[1] < '0' || '9' < arg[1])
}

// cutFlag separates a flag from a value in the same argument. The separator is '=' or a space; flag names contain
// neither. The space is for containers whose argument list has "-port 8000" as a single item.
func cutFlag(arg string) (name, text string, hasValue bool) {
	i := strings.IndexFunc(arg, func(r rune) bool { return r == '=' || unicode.IsSpace(r) })
	if i < 0 {
		return arg, "", false
	}
	_, size := utf8.DecodeRuneInString(arg[i:])
	return arg[:i], arg[i+size:], true
}

// takeValue takes the flag's value from args, the arguments after the flag. It also returns the remaining arguments.
func (f Flag) takeValue(args []string, known []Flag) (string, []string, error) {
	if f.Placeholder == "" {
		if f.isSetting() && len(args) > 0 && (args[0] == "true" || args[0] == "false") {
			return args[0], args[1:], nil
		}
		return "true", args, nil
	}
	hint := ""
	if !f.isSetting() {
		hint = " (" + f.Description + ")"
	}
	if len(args) == 0 {
		return "", nil, fmt.Errorf("-%s needs a value: -%s %s%s", f.Name, f.Name, f.Placeholder, hint)
	}
	if next := normalizeDashes(args[0]); isFlag(next) {
		name, _, _ := cutFlag(strings.TrimLeft(next, "-"))
		// A mistyped flag must not become the value of a command's flag, such as the prefix that a token may read.
		if _, isKnown := findFlag(known, name); isKnown || !f.isSetting() {
			return "", args, fmt.Errorf("-%s needs a value, but %s follows it%s", f.Name, Quote(args[0]), hint)
		}
	}
	return args[0], args[1:], nil
}

func (a *Args) add(f Flag, text string) error {
	s := Setting{Name: f.Name, Text: text, From: "-" + f.Name, rank: rankFlag}
	if f.isSetting() {
		if prev, repeated := a.settings[f.Name]; repeated && takesList(f.Name) {
			s.Text = prev.Text + " " + text
		} else if repeated && prev.Text != text {
			s.overridden = prev.Text
		}
		a.settings[f.Name] = s
		return nil
	}
	if f.Placeholder == "" {
		on, err := parseBool(text)
		if err != nil {
			return s.WrapError(err)
		}
		text = fmt.Sprint(on)
	}
	a.Own[f.Name] = append(a.Own[f.Name], text)
	return nil
}

// Last returns the last value of one of the command's own flags, or "" if the flag was not given.
func (a Args) Last(name string) string {
	if values := a.Own[name]; len(values) > 0 {
		return values[len(values)-1]
	}
	return ""
}

// On reports whether one of the command's own switches is on.
func (a Args) On(name string) bool { return a.Last(name) == "true" }

// Sets reports whether the command line gives at least one of the named settings.
func (a Args) Sets(names ...string) bool { return anySet(names, a.settings) }

// Take removes a setting from the command line, for a command that gives it a meaning of its own. It returns its text.
func (a Args) Take(name string) (text string, given bool) {
	s, given := a.settings[name]
	delete(a.settings, name)
	return s.Text, given
}
