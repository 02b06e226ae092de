package archive

import (
	"context"
	"fmt"
	"io"
	"net/http"

	"github.com/cespare/xxhash/v2"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/tarfile"
)

// DryRun tells Changed what Import would do to each key whose value differs. It counts those that would get another value
// in Progress.Keys, and the others in Progress.Skipped.
func (j *Job) DryRun(ctx context.Context, b Backup, overwrite bool) error {
	reads := newCrew(ctx)
	return reads.wait(j.summarize(reads.ctx, b, func(e tarfile.Entry) error {
		if hasExpired(&e) {
			j.leaveOutExpired(e.Key)
			return nil
		}
		return reads.start(e.Key, func(ctx context.Context) error {
			switch same, err := j.hasValue(ctx, &e); {
			case client.StatusOf(err) == http.StatusNotFound:
				j.changed(e.Key, "create")
				j.count(e.Size)
			case err != nil && !isUnfit(err):
				return fmt.Errorf("read %.200q: %w", e.Key, err)
			case same:
				j.Progress.Skipped.Add(1)
			case overwrite:
				j.changed(e.Key, "replace")
				j.count(e.Size)
			default:
				j.changed(e.Key, "keep")
				j.Progress.Skipped.Add(1)
			}
			return nil
		})
	}))
}

// hasValue reports whether the key has the entry's value.
func (j *Job) hasValue(ctx context.Context, e *tarfile.Entry) (same bool, err error) {
	err = j.Pool.Retry(ctx, func(c client.Client, _ func()) error {
		_, body, err := c.Get(ctx, e.Key, client.Read{})
		if err != nil {
			return asUnfit(err)
		}
		defer body.Close()
		sum := xxhash.New()
		size, err := io.Copy(sum, io.LimitReader(body, e.Size+1))
		same = size == e.Size && sum.Sum64() == e.Sum
		return err
	})
	return same && err == nil, err
}
