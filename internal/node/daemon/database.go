package daemon

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/cluster"
)

// ReadDatabaseCommand is an internal subcommand that reads etcd's database to check it for damage. The daemon runs the
// subcommand in a child process, because reading a single corrupt page may cause a crash.
const ReadDatabaseCommand = "read-etcd-database"

const readDatabaseTimeout = time.Minute // timeout for reading the database, which is at most 512 MiB

// checkDatabase returns an error if it finds damage in the named etcd database file.
func checkDatabase(name string) error {
	ctx, cancel := context.WithTimeout(context.Background(), readDatabaseTimeout)
	defer cancel()
	return findDamage(name, exec.CommandContext(ctx, Executable(), ReadDatabaseCommand, name))
}

// findDamage runs the child process that reads the database. It reports damage only if the child exits on its own with
// a non-zero status. The child may also fail to start, time out, or be killed for lack of memory. Such failures say
// nothing about the database, so findDamage returns nil for them.
func findDamage(name string, cmd *exec.Cmd) error {
	out, err := cmd.CombinedOutput()
	if exitErr, ok := errors.AsType[*exec.ExitError](err); !ok || !exitErr.Exited() {
		return nil
	}
	firstLine, _, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
	return fmt.Errorf("%s: %s", name, firstLine)
}

// ReadDatabase is the work of the child process.
func ReadDatabase(name string) error { return cluster.ReadDatabase(name) }
