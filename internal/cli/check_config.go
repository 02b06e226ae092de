package cli

import (
	"context"
	"fmt"
	"os"

	"github.com/estorajed/estorajed/internal/node/daemon"

	"github.com/estorajed/estorajed/internal/node/config"
)

// checkConfig prints the settings that a node would use, or the first mistake in them.
func checkConfig(_ context.Context, in *invocation) error {
	c := in.config
	if err := daemon.Check(c, in.stdout); err != nil {
		return usageError{err}
	}
	if _, err := os.Stat(config.InstalledFile); c.File == "" && err == nil {
		fmt.Fprintf(in.stdout, "# %[1]s was not read, because other settings were given; to check it, give -config %[1]s\n", config.InstalledFile)
	} else if c.File != "" && c.Setting(config.FileFlag).IsDefault() {
		fmt.Fprintf(in.stdout, "# These are the settings of the service, with %s.\n", c.File)
	}
	config.Write(in.stdout, c)
	if daemon.RequiresTokens(c) && !c.RequireTokens {
		fmt.Fprintln(in.stdout, "# -require-tokens is true, because init or join has written these settings")
	}
	for _, n := range c.Meanings() {
		fmt.Fprintf(in.stdout, "# %s means: %s\n", n.Setting, n.Why)
	}
	for _, n := range c.Notes(in.getenv) {
		fmt.Fprintf(in.stdout, "# %s: %s\n", n.Setting, printable(n.Why))
	}
	return nil
}
