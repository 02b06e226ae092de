package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/estorajed/estorajed/internal/config"
)

// checkConfig prints the settings that a node would use, or the first mistake in them.
func checkConfig(_ context.Context, in *invocation) error {
	c := in.config
	if err := checkSecrets(c, in.stdout); err != nil {
		return usageError{err}
	}
	if _, err := os.Stat(config.InstalledFile); c.File == "" && err == nil {
		fmt.Fprintf(in.stdout, "# %[1]s was not read, because other settings were given; to check it, give -config %[1]s\n", config.InstalledFile)
	} else if c.File != "" && c.Setting(config.FileFlag).IsDefault() {
		fmt.Fprintf(in.stdout, "# These are the settings of the service, with %s.\n", c.File)
	}
	config.Write(in.stdout, c)
	for _, n := range c.Notes(in.getenv) {
		fmt.Fprintf(in.stdout, "# %s: %s\n", n.Setting, n.Why)
	}
	return nil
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
