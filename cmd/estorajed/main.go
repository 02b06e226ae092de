// Command estorajed is one node of a key-value store that speaks HTTP. Any HTTP client, such as curl, can write, read
// and delete keys.
//
// main makes a Config from flags, environment and configuration file, builds a node from it, and runs the node until a
// signal arrives. The run function dispatches the subcommands. flags.go defines all flags, config.go merges their
// sources, and serve.go runs the node.
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

func main() {
	signal.Ignore(syscall.SIGPIPE) // a closed log pipe must not kill the daemon
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	environ := os.Environ()
	// Nodes must connect to each other directly. The embedded etcd has no option to ignore HTTP_PROXY, so NO_PROXY is
	// set for the whole process. The trace exporter can still use a proxy, because it reads environ, which was copied
	// before this change.
	os.Setenv("NO_PROXY", "*")
	code := run(ctx, os.Args[1:], environ, os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

// Exit codes.
const (
	exitSuccess = 0
	exitFailure = 1 // an error occurred at run time
	exitUsage   = 2 // the command or configuration is invalid; nothing was started
	exitRemoved = 3 // the node is no longer a member of its cluster, so restarting it will not help
)

// run is the whole program. It returns the exit code.
func run(ctx context.Context, args, environ []string, stdout, stderr io.Writer) int {
	if len(args) == 2 && args[0] == readDatabaseCommand {
		return runReadDatabase(args[1], stderr)
	}
	args, viewCmd, err := parseView(args)
	if err != nil {
		return failUsage(stderr, err)
	}
	args, changeCmd, err := parseChange(args)
	if err != nil {
		return failUsage(stderr, err)
	}
	args, tokenCmd, err := parseToken(args)
	if err != nil {
		return failUsage(stderr, err)
	}
	args, rescueCmd, err := parseRescue(args)
	if err != nil {
		return failUsage(stderr, err)
	}
	args, certsCmd, err := parseCerts(args)
	if err != nil {
		return failUsage(stderr, err)
	}
	config, err := Parse(args, environ, readConfigFile)
	if err != nil {
		return failUsage(stderr, err)
	}
	switch config.Command {
	case Help:
		writeHelp(stdout)
		return exitSuccess
	case Version:
		fmt.Fprintln(stdout, currentBuild())
		return exitSuccess
	}
	if config, err = config.withPaths(envLookup(environ)); err != nil {
		return failUsage(stderr, err)
	}
	if certsCmd != nil {
		return certsCmd.run(config, stdout, stderr)
	}
	if rescueCmd != nil {
		return rescueCmd.run(ctx, config, stdout, stderr)
	}
	switch config.Command {
	case CheckConfig:
		if err := config.checkSecrets(stdout); err != nil {
			return failUsage(stderr, err)
		}
		writeConfig(stdout, config)
		for _, n := range config.notes(envLookup(environ)) {
			fmt.Fprintf(stdout, "# %s: %s\n", n.Setting, n.Why)
		}
		return exitSuccess
	case Health:
		if viewCmd != nil {
			return viewCmd.run(ctx, config, stdout, stderr)
		}
		if tokenCmd != nil {
			return tokenCmd.run(config, stdout, stderr)
		}
		if changeCmd != nil {
			return changeCmd.run(ctx, config, stdout, stderr)
		}
		return health(ctx, config, stdout, stderr)
	case Load:
		return load(ctx, config, stdout, stderr)
	}
	readConfig := func() (Config, error) {
		reloaded, err := Parse(args, environ, readConfigFile)
		if err != nil {
			return Config{}, err
		}
		return reloaded.withPaths(envLookup(environ))
	}
	return serve(ctx, config, readConfig, environ, stdout, stderr)
}

// checkSecrets reads the tokens and the certificates as the node would. If the user running the command has no
// permission to read a file, checkSecrets prints a note and skips that file.
func (c Config) checkSecrets(stdout io.Writer) error {
	_, tokensErr := c.tokens()
	_, certsErr := c.certificates()
	for path, err := range map[string]error{c.TokenFile: tokensErr, filepath.Join(c.Certificates, "tls.key"): certsErr} {
		switch {
		case err == nil:
		case unix.Access(path, unix.R_OK) == unix.EACCES:
			fmt.Fprintf(stdout, "# not checked, because you have no permission to read the file: %s\n", printable(path))
		default:
			return err
		}
	}
	return nil
}
