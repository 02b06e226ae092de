package archive

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/errcode"
)

// Destroy counts the earlier versions, and removes them for good if confirm returns nil. Present values stay. The
// markers of destroyed versions go too, where no rule of -keep needs them any more. With onlyMarkers, it removes all
// markers, and no version.
func (j *Job) Destroy(ctx context.Context, onlyMarkers bool, confirm func(versions, bytes int64) error) error {
	plan := newSorter(func(v *apitypes.Version) string { return v.Key })
	defer plan.close()
	var bytes int64
	var last apitypes.Version
	notes, err := j.Pool.Versions(ctx, j.Prefix, func(v apitypes.Version) error {
		if j.noteMatch(v.Key); v.Destroyed == onlyMarkers {
			j.Progress.Total.Add(1)
			bytes, last = bytes+v.Size, v
		}
		return plan.add(apitypes.Version{Key: v.Key, ETag: v.ETag, Size: v.Size, Destroyed: v.Destroyed})
	})
	if j.reportNotes(notes.ListNotes, "destroyed"); err == nil && j.Progress.Total.Load() > 0 {
		err = confirm(j.Progress.Total.Load(), bytes)
	}
	if err != nil {
		return err
	}
	deletes := newCrew(ctx)
	err = deletes.wait(plan.sorted().each(func(v *apitypes.Version) error {
		return deletes.start(v.Key+v.ETag, func(ctx context.Context) error {
			err := j.destroy(ctx, v.Key, client.Destruction{ETag: v.ETag, OnlyMarker: onlyMarkers}) // a version that is kept may have a marker, too
			switch status := client.StatusOf(err); {
			case status == http.StatusConflict, status == http.StatusInsufficientStorage, isUnfit(err):
				j.problem(v.Key, fmt.Sprintf("the copy of its version %s was not destroyed: %v", strings.Trim(v.ETag, `"`), err))
			case err != nil && client.CodeOf(err) != errcode.NotFound: // otherwise its time was up, or an answer was lost
				return fmt.Errorf("destroy a version of %.200q: %w", v.Key, err)
			case v.Destroyed == onlyMarkers:
				j.Progress.Done.Add(1)
				j.count(v.Size)
			}
			return nil
		})
	}))
	if err == nil && last.Destroyed {
		after, _ := j.Pool.Versions(ctx, last.Key, func(apitypes.Version) error { return nil })
		if !after.Since.IsZero() && isAfter(last.Replaced, after.Since.Add(DateTolerance)) {
			j.note("warning: this node runs release 0.5, and has not noted the removal: a restore to an earlier time may succeed with keys missing")
		}
	}
	return err
}

// DestroyVersion removes one version for good, even if that is the key's present value.
func (j *Job) DestroyVersion(ctx context.Context, k, etag string) error {
	return j.destroy(ctx, k, client.Destruction{ETag: etag, Current: true})
}

func (j *Job) destroy(ctx context.Context, k string, d client.Destruction) error {
	var result client.Result
	_, err := j.send(ctx, func(c client.Client) (err error) {
		result, err = c.Destroy(ctx, k, d)
		return err
	})
	if err == nil && !result.Final && !d.OnlyMarker && !j.doubted.Swap(true) {
		j.note("warning: a member runs a release before 0.5, or a disk is full. So a write under way may bring a destroyed version back, " +
			"and a restore cannot see that it is missing. An older node also keeps short values in its journal for longer. " +
			"Look at the versions again in a minute")
	}
	return err
}
