package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/node/config"
)

// A command is one row of the table in commands.go. The rows drive the parsing of the command line, the help, the
// manual page, the shell completions and the list of commands in the manual.
type command struct {
	name    string
	args    string   // such as "NODE NUMBER"; [X] is optional, and X... stands for one or more
	choices []string // the values that the first argument may have; nil if it is free
	summary string   // one line
	details string   // further sentences, for the command's own help
	example string   // without the program's name
	flags   []config.Flag
	// target lists the flags that say what the command works on. Many commands share them, so synopses leave them out.
	target []config.Flag

	installed  []string // see config.Sources.Installed
	noSettings bool     // the command works even if the settings are wrong
	run        func(context.Context, *invocation) error
}

// A commandGroup is a set of commands that the help shows together.
type commandGroup struct {
	title    string
	commands []command
}

// commands returns the table without its groups.
func commands() (all []command) {
	for _, g := range commandGroups() {
		all = append(all, g.commands...)
	}
	return all
}

func commandNames() (names []string) {
	for _, c := range commands() {
		names = append(names, c.name)
	}
	return names
}

// guesses says what to write in place of the commands of other programs.
var guesses = map[string]string{
	"cat": "get KEY", "read": "get KEY", "show": "get KEY", "download": "get KEY FILE", "fetch": "get KEY FILE",
	"set": "put KEY, with the value as input", "write": "put KEY [FILE]", "store": "put KEY [FILE]", "add": "put KEY [FILE]", "upload": "put KEY FILE",
	"list": "ls [PREFIX]", "dir": "ls [PREFIX]", "keys": "ls -r [PREFIX]", "find": "ls -r [PREFIX]",
	"del": "rm KEY", "unset": "rm KEY", "rmdir": "delete -prefix FOLDER/", "head": "stat KEY", "info": "stat KEY", "exists": "stat KEY",
	"copy": "cp FROM TO", "mv": "cp FROM TO, and then rm FROM", "move": "cp FROM TO, and then rm FROM", "rename": "cp FROM TO, and then rm FROM",
	"mkdir": "put FOLDER/NAME; a folder exists while it has a key", "unlock": "rm KEY, once the lock's holder is gone",
	"backup": "export", "dump": "export", "sync": "import FOLDER, or export -to FOLDER", "undo": "restore KEY", "history": "versions KEY",
}

func lookupCommand(name string) (command, error) {
	if i := slices.Index(commandNames(), name); i >= 0 {
		return commands()[i], nil
	}
	if meant := guesses[name]; meant != "" {
		return command{}, fmt.Errorf("%s is not a command: write estorajed %s", name, meant)
	}
	if nearest := config.Nearest(name, commandNames()); nearest != "" {
		return command{}, fmt.Errorf("%s is not a command; did you mean %s?", config.Quote(name), nearest)
	}
	return command{}, fmt.Errorf("%s is not a command ('estorajed help' lists them); to run a node, give only flags, written -name value", config.Quote(name))
}

func (c command) allFlags() []config.Flag { return slices.Concat(c.flags, c.target) }

// synopsis returns the command's name, arguments and own flags, such as "explain KEY [-json]".
func (c command) synopsis() string {
	var flags strings.Builder
	for _, f := range c.flags {
		flags.WriteString(" [" + flagSynopsis(f) + "]")
	}
	if c.runsProgram() {
		return c.name + flags.String() + " " + c.args
	}
	return strings.TrimSpace(c.name+" "+c.args) + flags.String()
}

// runsProgram reports whether the arguments end with another program's command line. Flags cannot follow that.
func (c command) runsProgram() bool { return strings.HasSuffix(c.args, "[ARG...]") }

// checkWords returns an error unless words fit the command's arguments.
func (c command) checkWords(words []string) error {
	if c.choices != nil && len(words) > 0 && !slices.Contains(c.choices, words[0]) {
		return fmt.Errorf("%s cannot follow %s: write estorajed %[2]s %s", config.Quote(words[0]), c.name, strings.Join(c.choices, "|"))
	}
	names := strings.Fields(c.args)
	for i, name := range names {
		if !strings.HasPrefix(name, "[") && (i >= len(words) || words[i] == "") {
			return fmt.Errorf("%s needs more arguments: estorajed %[1]s %s; for example: estorajed %s", c.name, c.args, c.example)
		}
	}
	if c.name == "delete" && len(words) > 0 {
		return errors.New("for one key, write estorajed rm KEY; for all keys of a folder, write estorajed delete -prefix FOLDER/")
	}
	if len(words) > len(names) && !strings.Contains(c.args, "...") {
		return fmt.Errorf("unexpected %s: write estorajed %s", config.Quote(words[len(names)]), c.synopsis())
	}
	return nil
}
