package cli

import (
	"context"
	"fmt"
	"os"

	"github.com/estorajed/estorajed/internal/cli/archive"
	"github.com/estorajed/estorajed/internal/model/tarfile"
	"github.com/estorajed/estorajed/internal/node/config"
)

// importBackup stores the keys of an archive or a folder.
func importBackup(ctx context.Context, in *invocation) error {
	j, err := newJob(in)
	if err != nil {
		return err
	}
	overwrite := in.args.On("overwrite")
	if j.revivable = true; in.args.On("dry-run") {
		if err := j.runOnBackup(ctx, in, func(ctx context.Context, b archive.Backup) error { return j.DryRun(ctx, b, overwrite) }); err != nil {
			return err
		}
		return j.finish(fmt.Sprintf("nothing was imported; %s would change, and %d would keep the value", countOf(j.Progress.Keys.Load(), "key"), j.Progress.Skipped.Load()), "problem")
	}
	err = j.runOnBackup(ctx, in, func(ctx context.Context, b archive.Backup) error { return j.Import(ctx, b, overwrite) })
	stored, kept := j.Progress.Keys.Load(), j.Progress.Skipped.Load()+j.Progress.Unchanged.Load()
	if err != nil && stored+kept > 0 {
		return fmt.Errorf("the import is incomplete after %s stored and %d kept, and may be run again: %w", countOf(stored, "key"), kept, err)
	} else if err != nil {
		return err
	}
	line := "imported " + j.meter.totals()
	switch {
	case overwrite:
		line += ", replacing any that existed"
	case kept > 0:
		line += fmt.Sprintf("; kept %s that existed (-overwrite replaces them)", countOf(kept, "key"))
	}
	return j.finish(line, "problem")
}

// verify compares the cluster with an archive or a folder. The differences are its output.
func verify(ctx context.Context, in *invocation) error {
	j, err := newJob(in)
	if err != nil {
		return err
	}
	j.problems = in.stdout
	work, verb, problem := j.Verify, "matched ", "difference"
	if in.args.On("offline") {
		work, verb, problem = j.Check, "checked ", "problem"
	}
	if err := j.runOnBackup(ctx, in, work); err != nil {
		return err
	}
	return j.finish(verb+j.meter.totals(), problem)
}

// runOnBackup runs the job on the folder or file that the command names, or else on standard input.
func (j *job) runOnBackup(ctx context.Context, in *invocation, work func(context.Context, archive.Backup) error) error {
	if in.args.Own["code-page"] != nil {
		var known bool
		if j.CodePage, known = tarfile.FindCodePage(in.args.Last("code-page")); !known {
			return usagef("-code-page %s is not supported: write a name such as cp437, cp850, cp866, cp932, gbk, big5 or windows-1252; or unpack the archive with another program, and import the folder", config.Quote(in.args.Last("code-page")))
		}
	}
	source, isFolder := in.stdin, false
	if len(in.words) > 0 && in.words[0] != "-" {
		f, err := os.Open(in.words[0])
		if err != nil {
			return usagef("%s", printable(err.Error()))
		}
		defer f.Close()
		info, err := f.Stat()
		if err != nil {
			return err
		}
		source, isFolder = f, info.IsDir()
	}
	switch {
	case isTerminal(source):
		return usagef("%s needs a backup: name a folder or a file, or add '< backup.tar'", in.command.name)
	case in.args.On("edited") && !isFolder:
		return usagef("-edited works only with a folder")
	case in.args.Own["code-page"] != nil && isFolder:
		return usagef("-code-page works only with an archive")
	}
	return j.run(ctx, in, func(ctx context.Context) error {
		if !isFolder {
			tar, err := archive.OpenTar(ctx, source)
			if err != nil {
				return err
			}
			return work(ctx, tar)
		}
		folder, err := archive.OpenFolder(ctx, in.words[0], in.args.On("edited"), j.Links)
		if err != nil {
			return err
		}
		defer folder.Close()
		return work(ctx, folder)
	})
}
