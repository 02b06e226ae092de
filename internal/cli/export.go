package cli

import (
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/estorajed/estorajed/internal/cli/archive"
	"github.com/estorajed/estorajed/internal/node/config"
)

// export writes the keys as an archive to a file or to standard output, or as files into a folder.
func export(ctx context.Context, in *invocation) error {
	if len(in.words) == 0 || in.words[0] == "-" {
		return exportKeys(ctx, in)
	}
	if in.args.Own["to"] != nil {
		return usagef("give either a file, or -to with a folder")
	}
	err := archive.ReplaceFile(in.words[0], 0o600, func(w io.Writer) error {
		if in.stdout = w; !strings.HasSuffix(in.words[0], "gz") {
			return exportKeys(ctx, in)
		}
		packer, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // the level is valid
		in.stdout = packer
		if err := exportKeys(ctx, in); err != nil {
			return err
		}
		return packer.Close()
	})
	if err == errReported {
		return fmt.Errorf("%s was not written; to save the other keys, write to standard output", config.Quote(in.words[0]))
	}
	return err
}

func exportKeys(ctx context.Context, in *invocation) error {
	folder := in.args.Last("to")
	if folder == "" && len(in.args.Own["to"]) > 0 {
		return usagef("-to needs the name of a folder")
	}
	if folder == "" && isTerminal(in.stdout) {
		return usagef("an archive is not written to a terminal: name a file, or add -to FOLDER")
	}
	j, err := newJob(in)
	if err != nil {
		return err
	}
	err = j.run(ctx, in, func(ctx context.Context) error {
		if j.meter.terminal {
			var wg sync.WaitGroup
			defer wg.Wait()
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			wg.Go(func() { j.Estimate(ctx) })
		}
		if folder != "" {
			return j.ExportFolder(ctx, folder)
		}
		if err := j.Export(ctx, in.stdout); err != nil {
			return err
		}
		return syncIfFile(in.stdout)
	})
	if err != nil && j.Progress.Keys.Load() > 0 {
		return fmt.Errorf("the backup is incomplete after %s: %w", countOf(j.Progress.Keys.Load(), "key"), err)
	} else if err != nil {
		return err
	}
	if j.Progress.Keys.Load()+j.Progress.Problems.Load() == 0 {
		in.note("warning: the backup has no keys")
	}
	if i := slices.IndexFunc(in.args.Own["prefix"], func(p string) bool { return strings.HasPrefix(p, "/") && !j.Matched(p) }); i >= 0 {
		return fmt.Errorf("no key begins with %q, so the backup lacks what was meant: leave out the leading slash", in.args.Own["prefix"][i])
	}
	return j.finish("exported "+j.meter.totals(), "problem")
}

// syncIfFile makes a file durable. Some file systems report a full disk only then.
func syncIfFile(w io.Writer) error {
	if f, ok := w.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			return f.Sync()
		}
	}
	return nil
}
