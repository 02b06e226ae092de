// Package cli is the command line of estorajed: it runs a node, or one of the commands.
package cli

import (
	"context"
	"fmt"
	"io"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/estorajed/estorajed/internal/config"
)

// Exit codes.
const (
	exitSuccess = 0
	exitFailure = 1 // an error occurred at run time
	exitUsage   = 2 // the command or configuration is invalid; nothing was started
	exitRemoved = 3 // the node is no longer a member of its cluster, so restarting it will not help
)

// Run is the whole program. It returns the exit code.
func Run(ctx context.Context, build Build, args, environ []string, stdout, stderr io.Writer) int {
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
	c, err := config.Parse(args, environ, config.ReadFile)
	if err != nil {
		return failUsage(stderr, err)
	}
	switch c.Command {
	case config.Help:
		writeHelp(stdout)
		return exitSuccess
	case config.Version:
		fmt.Fprintln(stdout, build)
		return exitSuccess
	}
	if c, err = c.WithPaths(config.EnvLookup(environ)); err != nil {
		return failUsage(stderr, err)
	}
	if certsCmd != nil {
		return certsCmd.run(c, stdout, stderr)
	}
	if rescueCmd != nil {
		return rescueCmd.run(ctx, build, c, stdout, stderr)
	}
	switch c.Command {
	case config.CheckConfig:
		if err := checkSecrets(c, stdout); err != nil {
			return failUsage(stderr, err)
		}
		config.Write(stdout, c)
		for _, n := range c.Notes(config.EnvLookup(environ)) {
			fmt.Fprintf(stdout, "# %s: %s\n", n.Setting, n.Why)
		}
		return exitSuccess
	case config.Health:
		if viewCmd != nil {
			return viewCmd.run(ctx, c, stdout, stderr)
		}
		if tokenCmd != nil {
			return tokenCmd.run(c, stdout, stderr)
		}
		if changeCmd != nil {
			return changeCmd.run(ctx, c, stdout, stderr)
		}
		return health(ctx, c, stdout, stderr)
	case config.Load:
		return load(ctx, c, stdout, stderr)
	}
	readConfig := func() (config.Config, error) {
		reloaded, err := config.Parse(args, environ, config.ReadFile)
		if err != nil {
			return config.Config{}, err
		}
		return reloaded.WithPaths(config.EnvLookup(environ))
	}
	return serve(ctx, build, c, readConfig, environ, stdout, stderr)
}

// checkSecrets reads the tokens and the certificates as the node would. If the user running the command has no
// permission to read a file, checkSecrets prints a note and skips that file.
func checkSecrets(c config.Config, stdout io.Writer) error {
	_, tokensErr := openTokens(c)
	_, certsErr := openCertificates(c)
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
