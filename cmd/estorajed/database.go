package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/cluster"
)

// readDatabase is the command that reads etcd's database. The daemon runs it in another process, because one bad page
// may crash the process that reads it.
const readDatabase = "read-etcd-database"

const readLimit = time.Minute // a database has 512 MiB at most

// thisProgram is the running executable, even after another version has replaced its file.
const thisProgram = "/proc/self/exe"

// checkDatabase returns what is wrong with a database, or nil.
func checkDatabase(name string) error {
	ctx, cancel := context.WithTimeout(context.Background(), readLimit)
	defer cancel()
	return findDamage(name, exec.CommandContext(ctx, thisProgram, readDatabase, name))
}

// findDamage runs the reader. Only a reader that exits by itself with an error has found damage. A reader may also be
// killed, for lack of memory or because it took too long, or may fail to start. That says nothing about the database,
// so findDamage returns nil.
func findDamage(name string, reader *exec.Cmd) error {
	said, err := reader.CombinedOutput()
	if ended, is := errors.AsType[*exec.ExitError](err); !is || !ended.Exited() {
		return nil
	}
	first, _, _ := strings.Cut(strings.TrimSpace(string(said)), "\n")
	return fmt.Errorf("%s: %s", name, first)
}

// runReadDatabase is what the other process runs.
func runReadDatabase(name string, stderr io.Writer) int {
	if err := cluster.ReadDatabase(name); err != nil {
		fmt.Fprintln(stderr, err)
		return failed
	}
	return succeeded
}
