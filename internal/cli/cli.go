// Package cli is the command line of estorajed: it runs a node, or one of the commands.
//
// commands.go has the table of commands. Run finds the row, parses the flags and the settings, and calls the row's
// function. target.go finds the node that a command asks, and package daemon runs a node.
package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/estorajed/estorajed/internal/node/daemon"
	"github.com/estorajed/estorajed/internal/node/daemon/setup"

	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/cli/tether"
	"github.com/estorajed/estorajed/internal/node/config"
	"github.com/estorajed/estorajed/internal/store/datadir"
)

// Exit codes.
const (
	exitSuccess = 0
	exitFailure = 1 // an error occurred at run time
	exitUsage   = 2 // the command or configuration is invalid; nothing was started
	exitRemoved = 3 // the node is no longer a member of its cluster, so restarting it will not help
	exitAbsent  = 4 // there is no such key
	exitRefused = 5 // a condition does not hold; nothing was changed
	exitUnknown = 6 // a write may have been applied, or may still be
)

// A usageError leads to exitUsage. Most other errors lead to exitFailure; see report.
type usageError struct{ error }

// An exitCode is the result of a command that ran another program, or has reported its own failure.
type exitCode int

func (c exitCode) Error() string { return fmt.Sprint("exit code ", int(c)) }

// errReported leads to exitFailure without a message. The command has said why.
var errReported = errors.New("failure was reported")

func usagef(format string, args ...any) error { return usageError{fmt.Errorf(format, args...)} }

// An invocation is one run of the program: all that a command may use.
type invocation struct {
	command command
	typed   []string // the whole command line
	words   []string // the arguments after the command's name, without the flags
	args    config.Args
	config  config.Config

	build          Build
	environ        []string
	getenv         func(name string) string
	readFile       func(path string) ([]byte, error)
	stdin          io.Reader
	stdout, stderr io.Writer
}

// Run is the whole program. It returns the exit code.
func Run(ctx context.Context, build Build, args, environ []string, stdin io.Reader, stdout, stderr io.Writer) int {
	if len(args) == 2 && args[0] == daemon.ReadDatabaseCommand {
		if err := daemon.ReadDatabase(args[1]); err != nil {
			fmt.Fprintln(stderr, err)
			return exitFailure
		}
		return exitSuccess
	}
	if len(args) > 0 && args[0] == tether.GuardCommand {
		return report(stderr, tether.Guard(args[1:], environ, stderr))
	}
	in := &invocation{typed: args, build: build, environ: environ, getenv: config.EnvLookup(environ), readFile: config.ReadFile, stdin: stdin, stdout: stdout, stderr: stderr}
	if err := in.parse(args); err != nil {
		return report(stderr, usageError{err})
	}
	return report(stderr, in.adviseOnURL(in.command.run(ctx, in)))
}

// parse fills in the command, its arguments and the settings. It turns -help and -version into their commands.
func (in *invocation) parse(args []string) (err error) {
	args, locked := cutLockedCommand(args)
	if locked != nil {
		in.command, err = lookupCommand("lock")
	} else {
		in.command, err = findCommand(args)
	}
	if err != nil {
		return err
	}
	in.args, err = config.SplitArgs(args, in.command.allFlags())
	if in.command.name != "" && len(in.args.Words) > 0 {
		in.words = slices.Concat(in.args.Words[1:], locked)
	}
	if last := len(args) - 1; in.command.args == "KEY" && len(in.words) == 0 && slices.Contains(in.args.Unknown, args[last]) {
		in.words = args[last:] // a key may begin with a dash
		in.args, err = config.SplitArgs(args[:last], in.command.allFlags())
	}
	switch {
	case in.args.Help:
		in.words = []string{cmp.Or(in.command.name, helpAll)}
		in.command, err = lookupCommand("help")
	case in.args.Version:
		in.command, err = lookupCommand("version")
	case in.command.name == "rm" && in.hasForeign("rR", "recursive", "prefix"):
		err = in.withRightLine(errors.New("rm deletes single keys, and 'estorajed delete -prefix FOLDER/' those of a folder"))
	case err != nil && in.args.Unknown != nil:
		err = in.withRightLine(err)
	case err == nil && in.command.name == "put" && in.args.Own["into"] != nil:
		if len(in.words) == 0 || slices.Contains(in.words, "") {
			err = errors.New("put -into FOLDER FILE... needs more arguments; for example: estorajed put -into backups/ mon.sql")
		}
	case err == nil && in.command.name != "help": // help ignores further words, as in 'help plan stop'
		if err = in.command.checkWords(in.words); err != nil {
			err = in.withRightLine(err)
		}
	}
	if err == nil && !in.command.noSettings {
		in.config, err = in.readConfig()
	}
	return err
}

// findCommand returns the command that the first word names. Flags may stand before it, so the flags of all commands
// are known here. Without a word, the command is to run a node.
func findCommand(args []string) (command, error) {
	var flags []config.Flag
	for _, c := range commands() {
		flags = append(flags, c.allFlags()...)
	}
	a, flagErr := config.SplitArgs(args, flags)
	if len(a.Words) == 0 {
		return command{run: serve}, nil
	}
	c, err := lookupCommand(a.Words[0])
	if err != nil && flagErr != nil && guesses[a.Words[0]] == "" {
		return c, flagErr // the word may be the value of a mistyped flag
	}
	return c, err
}

func serve(ctx context.Context, in *invocation) error { return daemon.Run(ctx, in.process()) }

func (in *invocation) process() daemon.Process {
	return daemon.Process{
		Config: in.config, ReadConfig: in.readConfig, Version: in.build.Version, Revision: in.build.Revision,
		Getenv: in.getenv, Stdout: in.stdout, Stderr: in.stderr,
	}
}

// readConfig reads the settings from all their sources.
func (in *invocation) readConfig() (config.Config, error) {
	from := config.Sources{Args: in.args, Environ: in.environ, ReadFile: in.readFile, ForSetup: in.command.name == "init" || in.command.name == "join"}
	if in.givenURL() == "" {
		from.Installed = in.command.installed
	}
	c, err := in.parseConfig(from)
	if err != nil || c.File != "" || in.givenURL() != "" {
		return c, err
	}
	from.File = filepath.Join(c.DataPath, datadir.SettingsFile)
	if text, _ := in.readFile(from.File); !bytes.HasPrefix(text, []byte(setup.SettingsHeader)) {
		return c, nil
	}
	return in.parseConfig(from)
}

func (in *invocation) parseConfig(from config.Sources) (config.Config, error) {
	c, err := config.Parse(from)
	if err != nil {
		return c, err
	}
	return c.WithPaths(in.getenv)
}

// report prints a command's error, and returns the exit code.
func report(stderr io.Writer, err error) int {
	code := exitUsage
	switch err := err.(type) {
	case nil:
		return exitSuccess
	case exitCode:
		return int(err)
	case usageError, daemon.UsageError:
	case daemon.RemovedError:
		code = exitRemoved
	default:
		if !errors.Is(err, errReported) && err != daemon.ErrLogged {
			fmt.Fprintf(stderr, "estorajed: %s\n", printable(withAdvice(err).Error()))
		}
		return exitFailure
	}
	priority := ""
	if telemetry.IsJournal(stderr, os.Getenv("JOURNAL_STREAM")) {
		priority = "<3>" // marks the line as an error for journald; see sd-daemon(3)
	}
	fmt.Fprintf(stderr, "%sestorajed: %v\n", priority, err)
	return code
}

// unlessInterrupted returns err, or nil if the user has ended the command with Ctrl-C.
func unlessInterrupted(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}
