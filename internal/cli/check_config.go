package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/estorajed/estorajed/internal/config"
	"github.com/estorajed/estorajed/internal/datadir"
	"github.com/estorajed/estorajed/internal/security"
)

// checkConfig prints the settings that a node would use, or the first mistake in them.
func checkConfig(_ context.Context, in *invocation) error {
	c := in.config
	if err := checkFiles(c, in.stdout); err != nil {
		return usageError{err}
	}
	if _, err := os.Stat(config.InstalledFile); c.File == "" && err == nil {
		fmt.Fprintf(in.stdout, "# %[1]s was not read, because other settings were given; to check it, give -config %[1]s\n", config.InstalledFile)
	} else if c.File != "" && c.Setting(config.FileFlag).IsDefault() {
		fmt.Fprintf(in.stdout, "# These are the settings of the service, with %s.\n", c.File)
	}
	config.Write(in.stdout, c)
	if requiresTokens(c) && !c.RequireTokens {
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

// checkFiles reads the data directory, the tokens and the certificates as the node would. Root reads them as the
// service's user. Other users may lack a permission that the service has, so for them such a file is skipped with a note.
func checkFiles(c config.Config, stdout io.Writer) error {
	var owner owner
	if c.File == config.InstalledFile { // the service never runs as root
		owner = findOwner(c.DataPath)
		owner.become()
	} else if owner = becomeOwner(c); owner.needsRoot != "" {
		fmt.Fprintf(stdout, "# Only root can run this node, though the user %s owns the data directory: %s.\n", owner.name, owner.needsRoot)
	}
	storedName, directoryErr := datadir.Inspect(c.DataPath)
	tokens, tokensErr := openTokens(c)
	for _, advice := range tokens.Advice() {
		fmt.Fprintf(stdout, "# token-file: %s\n", advice)
	}
	certificates, certsErr := openCertificates(c)
	hostname, _ := os.Hostname()
	if named, err := c.WithName(storedName, hostname); err != nil {
		directoryErr = cmp.Or(directoryErr, err)
	} else if signsItself(c) { // the start makes a certificate that fits
		certsErr = security.Signer{Folder: c.Certificates}.Check()
	} else if err := explainLostDisk(named); err != nil {
		certsErr = err
	} else if certsErr == nil {
		certsErr = checkCertificates(named, certificates)
	}
	uid, _ := datadir.Owner(c.DataPath)
	isService := uid != 0 && uid == os.Geteuid()
	for _, file := range []struct {
		path string
		err  error
	}{{c.TokenFile, tokensErr}, {filepath.Join(c.Certificates, "tls.key"), certsErr}, {c.DataPath, directoryErr}} {
		denied := unix.Access(file.path, unix.R_OK) == unix.EACCES
		switch {
		case file.err == nil:
		case denied && owner.switched:
			return fmt.Errorf("as the user %s, who owns the data directory: %w", owner.name, file.err)
		case denied && !isService:
			fmt.Fprintf(stdout, "# not checked, because you have no permission to read the file: %s\n", printable(file.path))
		default:
			return file.err
		}
	}
	return nil
}
