package archive

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
)

// A counted key is one that the user is told about. A damaged key has no ETag.
type counted struct {
	Key, ETag string
	Size      int64
}

// Delete counts the keys, and deletes them if confirm returns nil. It deletes only the versions that it has counted, so
// a key that is created or written in the meantime stays.
func (j *Job) Delete(ctx context.Context, confirm func(keys, bytes int64) error) error {
	plan := newSorter(func(d *counted) string { return d.Key })
	defer plan.close()
	var keys, bytes int64
	notes, err := j.Pool.List(ctx, client.ListQuery{Prefix: j.Prefix}, func(e apitypes.ListEntry) error {
		if !strings.HasPrefix(e.Key, j.Prefix) { // a proxy may have dropped the query
			return fmt.Errorf("the server listed %.200q, which lacks the prefix; nothing was deleted", e.Key)
		}
		j.noteMatch(e.Key)
		keys, bytes = keys+1, bytes+sizeOf(e)
		return plan.add(counted{Key: e.Key, ETag: e.ETag, Size: sizeOf(e)})
	})
	if err != nil {
		return err
	}
	j.reportNotes(notes, "deleted")
	if keys == 0 {
		return nil
	}
	if err := confirm(keys, bytes); err != nil {
		return err
	}
	j.Progress.Total.Store(keys)
	deletes := newCrew(ctx)
	return deletes.wait(plan.sorted().each(func(d *counted) error {
		return deletes.start(d.Key, func(ctx context.Context) error { return j.delete(ctx, d) })
	}))
}

func (j *Job) delete(ctx context.Context, d *counted) error {
	defer j.Progress.Done.Add(1)
	var only client.Condition
	if d.ETag != "" {
		only.IfMatch = d.ETag
	}
	attempts, err := j.send(ctx, func(c client.Client) error { return c.Delete(ctx, d.Key, only) })
	if err == nil {
		j.count(d.Size)
		return nil
	}
	if client.StatusOf(err) == http.StatusPreconditionFailed {
		_, err = j.send(ctx, func(c client.Client) error {
			_, err := c.Head(ctx, d.Key, client.Read{})
			return err
		})
	}
	switch gone := client.StatusOf(err) == http.StatusNotFound; {
	case gone && attempts > 1: // the answer to an earlier attempt was lost
		j.count(d.Size)
	case gone:
		j.Progress.Skipped.Add(1)
	case err == nil:
		j.problem(d.Key, "not deleted: it was written after the keys were counted")
	case isUnfit(err):
		j.problem(d.Key, "not deleted: it was found to be damaged after the keys were counted; run the command again")
	default:
		return fmt.Errorf("delete %.200q: %w", d.Key, err)
	}
	return nil
}

// send repeats a request until it is answered.
func (j *Job) send(ctx context.Context, request func(client.Client) error) (attempts int, err error) {
	err = j.Pool.Retry(ctx, func(c client.Client, _ func()) error {
		attempts++
		return asUnfit(request(c))
	})
	return attempts, err
}
