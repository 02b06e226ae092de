package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/cli/archive"
	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/node/config"
)

// record tells the cluster of a backup or a balancer's certificate, so that it watches them.
func record(ctx context.Context, in *invocation) error {
	what := in.words[0]
	if (what == "no-backups") != (len(in.words) == 1) {
		return usagef("write 'estorajed record' with 'backup FILE', 'no-backups', 'certificate FILE' or 'no-certificate HOST'")
	}
	r := apitypes.Record{NoBackups: what == "no-backups"}
	var checked *job
	var err error
	switch in.words = in.words[1:]; what {
	case "backup":
		if in.words[0] == "-" {
			return usagef("record needs the name of a file or a folder")
		}
		if checked, err = checkBackup(ctx, in); err == nil && (checked.Progress.Problems.Load() > 0 || checked.Origin.Selected && checked.Progress.Keys.Load() == 0) {
			err = errors.New("the backup is not complete, or its prefix has no keys, so it was not recorded")
		}
	case "certificate":
		r.Balancers, err = readCertificate(in)
	case "no-certificate":
		r.Balancers = map[string]time.Time{in.words[0]: {}}
	}
	if err != nil {
		return err
	}
	t, err := findCoordinator(ctx, in)
	if err != nil {
		return err
	}
	if checked != nil {
		status, err := t.status(ctx)
		if err != nil {
			return err
		}
		if checked.Origin.Cluster != status.Cluster {
			return errors.New("the backup is of another cluster, so it was not recorded")
		}
		r.Backup = describeBackup(in, t, status, checked)
	}
	err = t.node.Record(ctx, r)
	if status := client.StatusOf(err); status == http.StatusBadRequest || status == http.StatusNotFound {
		return fmt.Errorf("this server records nothing; it may be a balancer or an older release, so ask another node (%w)", err)
	}
	return err
}

// checkBackup reads the backup that the command names to its end. The job has counted its keys and its problems.
func checkBackup(ctx context.Context, in *invocation) (*job, error) {
	j, err := newJob(in)
	if err != nil {
		return nil, err
	}
	j.offline = true
	if in.words[0] == "-" && !isTerminal(in.stdin) { // recover reads it again
		if in.stdin, err = archive.Rereadable(ctx, in.stdin); err != nil {
			return nil, err
		}
	}
	if err := j.runOnBackup(ctx, in, j.Check); err != nil {
		return nil, err
	}
	if j.Origin.Cluster == "" {
		return nil, usagef("%s was not made by 'estorajed export'", config.Quote(in.words[0]))
	}
	return j, nil
}

func describeBackup(in *invocation, t *target, s apitypes.Status, checked *job) *apitypes.Backup {
	b := &apitypes.Backup{Made: checked.Origin.Time, Host: s.Node, Keys: checked.Progress.Keys.Load(), Selected: checked.Origin.Selected}
	if t.byURL || in.args.Sets("host") && !t.isNodeToken {
		b.Host, _ = os.Hostname()
	}
	b.OnNode = slices.ContainsFunc(s.Members, func(m apitypes.Member) bool { return m.Name == b.Host })
	b.Path, _ = filepath.Abs(in.words[0]) // the file has just been read
	if in.words[0] == "-" {
		b.Path, b.OnNode = "(standard input)", false
	}
	return b
}

// readCertificate returns when the first certificate in the file expires, as that of this machine.
func readCertificate(in *invocation) (map[string]time.Time, error) {
	text, err := in.readFile(in.words[0])
	if err != nil {
		return nil, usagef("%s: %w", config.Quote(in.words[0]), err)
	}
	chain, err := security.ParseCertificates(text)
	if err != nil {
		return nil, usagef("%s %w", config.Quote(in.words[0]), err)
	}
	host, err := os.Hostname()
	return map[string]time.Time{host: chain[0].NotAfter}, err
}
