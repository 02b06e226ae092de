package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/estorajed/estorajed/internal/node/config"
)

const reportTimeout = time.Minute

// writeReport writes the archive for a bug report. It overwrites no file.
func writeReport(ctx context.Context, in *invocation) error {
	path := "estorajed-report-" + time.Now().UTC().Format("20060102-150405") + ".tar.gz"
	if len(in.words) > 0 {
		path = in.words[0]
	}
	t, err := findTarget(in)
	if err != nil {
		return err
	}
	node := t.node
	node.Timeout = reportTimeout
	archive, missing, err := node.BugReport(ctx)
	if err != nil {
		return needsUpgrade(err)
	}
	if path == "-" {
		_, err = in.stdout.Write(archive)
	} else if err = writeNewFile(path, archive, 0o644); err == nil {
		fmt.Fprintf(in.stdout, "Wrote %s. It has no secrets, keys or values.\n", printable(path))
	}
	if err != nil {
		return fmt.Errorf("the report cannot be written to %s: %w", config.Quote(path), err)
	}
	if missing != "" {
		in.note("the report lacks " + missing + ": such a node is down, cut off or of an older release; if it is cut off, make another report there")
	}
	return nil
}

func writeNewFile(path string, content []byte, mode fs.FileMode) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return errors.Unwrap(err)
	}
	_, err = f.Write(content)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		os.Remove(path)
	}
	return err
}
