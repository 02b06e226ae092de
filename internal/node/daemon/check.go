package daemon

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/base/textfile"
	"github.com/estorajed/estorajed/internal/node/config"
	"github.com/estorajed/estorajed/internal/store/datadir"
)

// Check reads the data directory, the tokens and the certificates as the node would. Root reads them as the
// service's user. Other users may lack a permission that the service has, so for them such a file is skipped with a note.
func Check(c config.Config, stdout io.Writer) error {
	var owner Owner
	if c.File == config.InstalledFile { // the service never runs as root
		owner = FindOwner(c.DataPath)
		owner.become()
	} else if owner = becomeOwner(c); owner.needsRoot != "" {
		fmt.Fprintf(stdout, "# Only root can run this node, though the user %s owns the data directory: %s.\n", owner.name, owner.needsRoot)
	}
	stored, directoryErr := datadir.Inspect(c.DataPath)
	tokens, tokensErr := openTokens(c)
	for _, advice := range tokens.Advice() {
		fmt.Fprintf(stdout, "# token-file: %s\n", advice)
	}
	certificates, certsErr := OpenCertificates(c)
	keyFile := filepath.Join(c.Certificates, "tls.key")
	hostname, _ := os.Hostname()
	if named, err := c.WithName(stored, hostname); err != nil {
		directoryErr = cmp.Or(directoryErr, err)
	} else if needsSecret(c) {
		_, certsErr = ReadSecret(c)
		keyFile = c.Secret
	} else if Inspect(c).SignsItself { // the start makes a certificate that fits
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
	}{{c.TokenFile, tokensErr}, {keyFile, certsErr}, {c.DataPath, directoryErr}} {
		denied := unix.Access(file.path, unix.R_OK) == unix.EACCES
		switch {
		case file.err == nil:
		case denied && owner.switched:
			return fmt.Errorf("as the user %s, who owns the data directory: %w", owner.name, file.err)
		case denied && !isService:
			fmt.Fprintf(stdout, "# not checked, because you have no permission to read the file: %s\n", textfile.Printable(file.path))
		default:
			return file.err
		}
	}
	return nil
}
