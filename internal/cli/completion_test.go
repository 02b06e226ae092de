package cli

import (
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/node/config"
)

// choices returns the allowed values of a flag that accepts only a fixed set, and nil for any other flag. It sets an
// invalid value and extracts the list from the error message.
func choices(f config.Flag) []string {
	if f.Set == nil {
		return nil
	}
	err := f.Set(&config.Config{}, "?")
	if err == nil {
		return nil
	}
	match := regexp.MustCompile(`^must be ((?:\w+, )*\w+) or (\w+)$`).FindStringSubmatch(err.Error())
	if match == nil {
		return nil
	}
	return append(strings.Split(match[1], ", "), match[2])
}

// ownFlags returns the flags of a command that are not settings.
func (c command) ownFlags() []config.Flag {
	return slices.DeleteFunc(c.allFlags(), func(f config.Flag) bool { _, isSetting := config.LookupFlag(f.Name); return isSetting })
}

// firstWords returns the values that the command's first argument may have, or nil if it is free.
func (c command) firstWords() []string {
	if c.args == "[COMMAND]" {
		return append(commandNames(), helpFlags, helpAll)
	}
	return c.choices
}

func (c command) takesFile() bool { return c.args == "[BACKUP]" || c.args == "KEY [FILE]" }

func takesLocalFolder(f config.Flag) bool { return f.Placeholder == "FOLDER" && f.Name != "into" }

// bashCompletion returns the completion script for bash. The bash-completion package loads the script, but the script
// calls none of that package's functions.
func bashCompletion(groups []config.FlagGroup) string {
	var freeForm []string
	var all []config.Flag
	flags := []string{"-help", "-version"}
	for _, g := range groups {
		for _, f := range g.Flags {
			all, flags = append(all, f), append(flags, "-"+f.Name)
		}
	}
	var commandCases, valueCases strings.Builder
	for _, c := range commands() {
		var own strings.Builder
		for _, f := range c.ownFlags() {
			own.WriteString(" -" + f.Name)
			if f.Placeholder != "" && !slices.ContainsFunc(all, func(other config.Flag) bool { return other.Name == f.Name }) {
				all = append(all, f)
			}
		}
		files := ""
		if c.takesFile() {
			files = "; [[ $words || $word == -* ]] || { compopt -o default; return; }"
		}
		fmt.Fprintf(&commandCases, "\t\t%s) flags+='%s' next='%s'%s ;;\n", c.name, own.String(), strings.Join(c.firstWords(), " "), files)
	}
	for _, f := range all {
		action := ""
		switch choices := strings.Join(choices(f), " "); {
		case f.Placeholder == "":
			action = "[[ $joined ]] && words='" + choices + "'"
		case f.Placeholder == "FILE":
			action = "compopt -o default; return"
		case takesLocalFolder(f):
			action = "compopt -o dirnames; return"
		case choices != "":
			action = "words='" + choices + "'"
		default: // the value is free-form, so there is nothing to suggest
			freeForm = append(freeForm, "-"+f.Name)
			continue
		}
		fmt.Fprintf(&valueCases, "\t-%s) %s ;;\n", f.Name, action)
	}
	return fmt.Sprintf(`# Completion of estorajed for bash. Written by 'make rewrite'.

_estorajed() {
	local word=${COMP_WORDS[COMP_CWORD]} before=${COMP_WORDS[COMP_CWORD - 1]} joined= words= dash=
	local flags='%s'
	local i next='%s'
	COMPREPLY=()
	# Readline splits -name=value into three words: the flag, '=' and the value.
	if [[ $word == = ]]; then
		word= joined=yes
	elif [[ $before == = ]]; then
		before=${COMP_WORDS[COMP_CWORD - 2]} joined=yes
	fi
	case ${before/#--/-} in
%s	%s) return ;;
	esac
	# Flags may stand before the command.
	for ((i = 1; i < COMP_CWORD; i++)); do
		case ${COMP_WORDS[i]} in
%s		*) continue ;;
		esac
		((i + 1 == COMP_CWORD)) || next=
		break
	done
	if [[ ! $words ]]; then
		words=$flags
		if [[ $next && $word != -* ]]; then
			words=$next
		elif [[ $word == --* ]]; then
			dash=-
		fi
	fi
	mapfile -t COMPREPLY < <(compgen -P "$dash" -W "$words" -- "${word#"$dash"}")
} &&
	complete -F _estorajed estorajed
`, strings.Join(flags, " "), strings.Join(commandNames(), " "), valueCases.String(), strings.Join(freeForm, " | "), commandCases.String())
}

// zshCompletion returns the completion script for zsh, which zsh loads as the body of the function _estorajed.
func zshCompletion(groups []config.FlagGroup) string {
	var names, commandCases, flags strings.Builder
	for _, c := range commands() {
		fmt.Fprintf(&names, "\t%s\n", shellQuote(c.name+":"+c.summary))
		var specs []string
		for _, f := range c.ownFlags() {
			specs = append(specs, zshSpec(f))
		}
		if words := c.firstWords(); words != nil {
			specs = append(specs, "'1: :("+strings.Join(words, " ")+")'")
		}
		if c.takesFile() {
			specs = append(specs, "'*: :_files'")
		} else if c.args != "" {
			specs = append(specs, "'*: : '")
		}
		if len(specs) > 0 {
			fmt.Fprintf(&commandCases, "%s) flags+=(%s) ;;\n", c.name, strings.Join(specs, " "))
		}
	}
	for _, g := range groups {
		for _, f := range g.Flags {
			fmt.Fprintf(&flags, "\t%s\n", zshSpec(f))
		}
	}
	return fmt.Sprintf(`#compdef estorajed
# Completion of estorajed for zsh. Written by 'make rewrite'.

local -a commands flags
commands=(
%s)
flags=(
	'(- *)'{-,--}{help,version}
%s)
if [[ $words[2] != -* ]]; then
	if ((CURRENT == 2)); then
		_describe command commands
		return
	fi
	shift words
	((CURRENT--))
fi
case $words[1] in
%sesac
_arguments $flags
`, names.String(), flags.String(), commandCases.String())
}

// zshSpec describes the flag in the syntax of zsh's _arguments function.
func zshSpec(f config.Flag) string {
	separator, placeholder, action := "=", ":"+f.Placeholder, " " // the value follows after a space or '='
	switch choices := strings.Join(choices(f), " "); {
	case f.Placeholder == "" && f.Set == nil:
		separator, placeholder = "", ""
	case f.Placeholder == "":
		separator, placeholder, action = "=-", "::VALUE", "("+choices+")" // the value is optional and must follow '='
	case f.Placeholder == "FILE":
		action = "_files"
	case takesLocalFolder(f):
		action = "_files -/"
	case choices != "":
		action = "(" + choices + ")"
	}
	spec := separator + "[" + strings.NewReplacer(`\`, `\\`, `]`, `\]`, `:`, `\:`).Replace(helpLine(f)) + "]"
	if placeholder != "" {
		spec += placeholder + ":" + action
	}
	return fmt.Sprintf("'(-%[1]s --%[1]s)'{-,--}%[1]s%[2]s", f.Name, shellQuote(spec))
}

// shellQuote quotes its argument so that a shell reads it as a single word.
func shellQuote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }

func TestFlagsListTheirChoices(t *testing.T) {
	for name, want := range map[string]string{
		"log-level": "trace debug info warn error off", "log-format": "text json", "add": "true false",
		"port": "", "partitions": "", "weight": "", "name": "", "config": "",
	} {
		f, known := config.LookupFlag(name)
		if !known {
			t.Fatalf("there is no flag -%s", name)
		}
		if got := strings.Join(choices(f), " "); got != want {
			t.Errorf("-%s takes %q, want %q", name, got, want)
		}
	}
}

func TestCompletionInBash(t *testing.T) {
	for _, tc := range []struct{ line, want string }{ // line is the text before the cursor, with a space wherever readline splits words
		{"", strings.Join(commandNames(), " ")},
		{"he", "health help"},
		{"-port 9 sta", "stat status"},
		{"put k ca", "compopt -o default"},
		{"-port 9 status -js", "-json"},
		{"help dr", "drain"},
		{"plan ", "stop drain undrain remove weight"},
		{"health -u", "-url"},
		{"health -cacert /e", "compopt -o default"},
		{"-log", "-log-level -log-format"},
		{"--log", "--log-level --log-format"},
		{"health -dr", "-drain-delay -drain-on-stop"},
		{"-log-level ", "trace debug info warn error off"},
		{"--log-level = ", "trace debug info warn error off"},
		{"-log-level =", "trace debug info warn error off"},
		{"-log-level = w", "warn"},
		{"-log-format j", "json"},
		{"-debug -po", "-port"},
		{"-debug = f", "false"},
		{"-port ", ""},
		{"-config /e", "compopt -o default"},
		{"-dataPath = /v", "compopt -o dirnames"},
		{"status -w", "-watch -weight"},
		{"explain -js", "-json"},
		{"import -overwrite ba", "compopt -o default"},
		{"import -ov", "-overwrite"},
		{"-js", ""},
	} {
		args := append([]string{"-c", `
			source "$1"
			compopt() { echo compopt "$@"; } # the builtin works only during a real completion
			COMP_WORDS=(estorajed "${@:2}") COMP_CWORD=$(($# - 1))
			_estorajed
			echo "${COMPREPLY[@]}"`, "bash", packagedPath + "completion.bash"}, strings.Split(tc.line, " ")...)
		out, err := exec.Command("bash", args...).CombinedOutput()
		got, want := strings.Fields(string(out)), strings.Fields(tc.want)
		slices.Sort(got)
		slices.Sort(want)
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("estorajed %s: %v, %v; want %v", tc.line, got, err, want)
		}
	}
}

// Testing with bash is enough, because zsh parses single-quoted words in the same way.
func TestShellQuotingRoundTrip(t *testing.T) {
	var command, want strings.Builder
	command.WriteString(`printf '%s\n'`)
	for _, f := range specialCharFlags()[0].Flags {
		command.WriteString(" " + shellQuote(f.Description))
		want.WriteString(f.Description + "\n")
	}
	out, err := exec.Command("bash", "-c", command.String()).Output()
	if err != nil || string(out) != want.String() {
		t.Errorf("%v\n%s\nwant\n%s", err, out, want.String())
	}
}
