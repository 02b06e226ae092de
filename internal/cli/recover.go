package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/cli/archive"
	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/node/config"
)

// recoverCluster loads a backup and its policy into a new cluster. Other clients get 503 until the last step, which
// puts their tokens in force and lets them in at once. Until then, the command may be repeated.
func recoverCluster(ctx context.Context, in *invocation) error {
	saved, err := readSavedPolicy(in)
	if err != nil {
		return err
	}
	checked, err := checkBackup(ctx, in)
	if err != nil {
		return err
	}
	mayLack := in.args.On("incomplete")
	if p := &checked.Progress; !mayLack && (p.Problems.Load() > 0 || p.Keys.Load() == 0 || checked.Origin.Selected) {
		return errors.New("the backup lacks keys, is of some prefixes only, or has none; nothing was changed: take another, or add -incomplete")
	}
	t, err := findCoordinator(ctx, in)
	if err != nil {
		return err
	}
	quiet := *in
	quiet.stderr = io.Discard
	if err := editPolicy(ctx, &quiet, t, func(p *policy.Policy) error { return closeIfEmpty(ctx, t, p) }); err != nil {
		return err
	}
	if err := loadBackup(ctx, in); err != nil && (err != errReported || !mayLack) {
		if err == errReported {
			err = errors.New("not all keys were loaded; -overwrite replaces those that differ, and -incomplete goes on without the others")
		}
		return fmt.Errorf("%w; clients still get 503, and this command may be repeated", err)
	}
	status, err := t.status(ctx)
	if err == nil {
		origin := cmp.Or(checked.Origin.Cluster, unknownCluster)
		err = t.node.Record(ctx, apitypes.Record{Upkeep: apitypes.Upkeep{RestoredFrom: origin, Backup: describeBackup(in, t, status, checked)}})
	}
	if err != nil {
		return fmt.Errorf("%w; clients still get 503, and this command may be repeated", err)
	}
	if err := refuseExtraKeys(ctx, in); err != nil { // after the record, as the operator may choose to keep them
		return err
	}
	err = editPolicy(ctx, &quiet, t, func(p *policy.Policy) error {
		*p = *cmp.Or(saved, p)
		p.Restoring, p.EndsRestoring = false, true
		return nil
	})
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(in.stdout, "The cluster serves the keys of %s. Later writes are lost. Turn the nightly backup on again.\n", checked.Origin.Time.Local().Format(token.EndLayout))
	return err
}

// unknownCluster stands for the origin of a backup that names none. The nodes must still know that they were recovered.
const unknownCluster = "00000000000000000000000000000000"

var backupName = regexp.MustCompile(`(\.tar(\.\w+)?|\.tgz|/*)$`)

// readSavedPolicy reads the file of -policy, or else the one beside the backup, and says how old it is. It returns nil if
// the cluster is to keep its own.
func readSavedPolicy(in *invocation) (*policy.Policy, error) {
	path := in.args.Last("policy")
	switch {
	case path == "none":
		return nil, nil
	case path == "" && in.words[0] == "-":
		return nil, usagef("a backup on standard input has no policy beside it: name its file with -policy, or add -policy none, and run 'estorajed policy apply' afterwards")
	case path == "":
		path = in.words[0][:backupName.FindStringIndex(in.words[0])[0]] + ".policy.yaml"
	}
	info, err := os.Stat(path)
	if err != nil {
		return nil, usagef("the policy %s: %w; name its file with -policy, or keep this cluster's tokens and rules with -policy none", config.Quote(path), errors.Unwrap(err))
	}
	saved, _, err := in.readPolicy(path)
	if err != nil {
		return nil, err
	}
	when := "was saved at"
	date, err := time.Parse("20060102T150405Z", regexp.MustCompile(`\d{8}T\d{6}Z`).FindString(filepath.Base(path))) // a copy keeps the name
	if err != nil {
		when, date = "is in a file that was last changed at", info.ModTime()
	}
	fmt.Fprintf(in.stdout, "The policy %s %s.\nWarning: later revocations are lost, so those tokens work again: check 'estorajed tokens'.\n", when, date.Local().Format(token.EndLayout))
	return saved, nil
}

var errHasKeys = errors.New("this cluster serves keys already, so nothing was changed: 'estorajed import' adds those of a backup, and 'estorajed policy apply' its tokens")

// closeIfEmpty keeps clients out of a cluster that was started without -await-restore.
func closeIfEmpty(ctx context.Context, t *target, p *policy.Policy) error {
	if p.Restoring {
		return nil
	}
	p.Restoring = true
	pool := t.pool(ctx)
	defer pool.Close()
	_, err := pool.List(ctx, client.ListQuery{}, func(apitypes.ListEntry) error { return errHasKeys })
	return err
}

// loadBackup returns errReported if a key is not as in the backup afterwards.
func loadBackup(ctx context.Context, in *invocation) error {
	j, err := newJob(in)
	if err != nil {
		return err
	}
	err = j.runOnBackup(ctx, in, func(ctx context.Context, b archive.Backup) error { return j.Import(ctx, b, in.args.On("overwrite")) })
	if err == nil {
		err = j.finish("imported "+j.meter.totals(), "problem")
	}
	if err == nil && j.Progress.Skipped.Load() > 0 {
		return errReported
	}
	return err
}

// refuseExtraKeys lists the keys that the backup lacks. It deletes none, because a client may have written them.
func refuseExtraKeys(ctx context.Context, in *invocation) error {
	j, err := newJob(in)
	if err != nil {
		return err
	}
	j.Problem, j.Note = func(_, _ string) {}, func(string) {} // the load has shown those of the backup
	var extra int64
	err = j.runOnBackup(ctx, in, func(ctx context.Context, b archive.Backup) error {
		return j.FindExtra(ctx, b, func(key string) {
			extra++
			j.Remark(key, "only in the cluster")
		})
	})
	switch {
	case err != nil:
		return fmt.Errorf("look for keys that the backup lacks: %w; clients still get 503, and this command may be repeated", err)
	case extra > 0:
		return fmt.Errorf("the cluster has %s that the backup lacks; nothing was deleted, and clients still get 503: "+
			"if they are from another backup, stop all nodes, empty their data directories, start them, and repeat this command; "+
			"to keep and serve them, write 'restoring: false' into the policy's file, and run 'estorajed policy apply FILE'", countOf(extra, "key"))
	}
	return nil
}
