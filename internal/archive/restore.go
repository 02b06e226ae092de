package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/api/apitypes"
	"github.com/estorajed/estorajed/internal/client"
)

// A Step puts an earlier version back, or deletes a key. It applies only if the key is still as it was planned for.
type Step struct {
	Key     string
	Current string           // the key's ETag; empty if it has no value
	Wanted  apitypes.Version // without an ETag, the key is to be deleted
}

// ErrUnknownPast says that a key's history does not reach a time, or has a gap there.
var ErrUnknownPast = errors.New("its history does not say what it held at that time")

// StepTo returns the step that gives a key its state at a time. The history must not be empty. needed is false if the
// key has that state.
//
// A copy is made shortly before its value is replaced. So the value lasted until then, and beyond if the next value
// follows it. If it was deleted, and the next value followed nothing, the key was absent in between.
// Before the first value it may have had others, whose copies are gone or were never made.
func StepTo(history []apitypes.Version, at time.Time) (s Step, needed bool, err error) {
	last := history[len(history)-1]
	if s.Key = last.Key; last.Current {
		s.Current = last.ETag
	}
	i := slices.IndexFunc(history, func(v apitypes.Version) bool { return isAfter(v.Written, at) })
	var next apitypes.Version
	if i < 0 {
		i = len(history)
	} else {
		next = history[i]
	}
	createdLater := next.Follows == apitypes.FollowsNothing
	if i == 0 {
		if createdLater && !last.Current {
			return s, false, nil
		}
		return s, false, ErrUnknownPast
	}
	switch then := history[i-1]; {
	case then.Current:
		return s, false, nil
	case next.Follows == then.ETag || isAfter(then.Replaced, at):
		s.Wanted = then
		return s, true, nil
	case then.Deleted && (createdLater || next.ETag == ""):
		return s, last.Current, nil
	}
	return s, false, ErrUnknownPast
}

func isAfter(text string, at time.Time) bool {
	t, err := time.Parse(time.RFC3339, text)
	return err == nil && t.After(at)
}

// Restore returns the keys to a time. It tells Changed its plan, and carries that out if confirm returns nil. undoAt
// is the time of the latest change by the nodes' clocks, so a restore to it undoes this one.
func (j *Job) Restore(ctx context.Context, at time.Time, confirm func(keys int64, undoAt string) error) error {
	names := newSorter(func(name *string) string { return *name })
	defer names.close()
	if err := j.listChangedSince(ctx, at, names.add); err != nil {
		return err
	}
	plan := newSorter(func(s *Step) string { return s.Key })
	defer plan.close()
	var mu sync.Mutex
	latest := "" // the times have one layout, so they sort as text
	reads, previous := newCrew(ctx), ""
	err := reads.wait(names.sorted().each(func(name *string) error {
		k := *name
		if k == previous {
			return nil
		}
		previous = k
		j.noteMatch(k)
		return reads.start(k, func(ctx context.Context) error {
			history, err := j.Pool.History(ctx, k)
			if err != nil || len(history) == 0 {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			last := history[len(history)-1]
			latest = max(latest, last.Written, last.Replaced)
			step, needed, err := StepTo(history, at)
			switch isLock := last.Type == apitypes.LockType || last.Lease; {
			case step.Wanted.Lease, isLock && step.Wanted.ETag == "":
				return nil
			case isLock && last.Current:
				j.problem(k, "left alone: it is a lock now")
				return nil
			case err != nil:
				j.problem(k, "left alone: "+err.Error())
			}
			if !needed {
				return nil
			}
			j.Progress.Total.Add(1)
			j.changed(k, step.String())
			return plan.add(step)
		})
	}))
	if err != nil || j.Progress.Total.Load() == 0 {
		return err
	}
	if err := confirm(j.Progress.Total.Load(), latest); err != nil {
		return err
	}
	writes := newCrew(ctx)
	return writes.wait(plan.sorted().each(func(s *Step) error {
		return writes.start(s.Key, func(ctx context.Context) error { return j.Apply(ctx, *s) })
	}))
}

// listChangedSince yields each key that was written or replaced after a time, perhaps more than once.
func (j *Job) listChangedSince(ctx context.Context, at time.Time, yield func(string) error) error {
	// The keys come first. One that is deleted meanwhile is then among the versions.
	keys, err := j.Pool.List(ctx, client.ListQuery{Prefix: j.Prefix}, func(e apitypes.ListEntry) error {
		if !strings.HasPrefix(e.Key, j.Prefix) || !e.Damaged && !isAfter(e.Time, at.Add(-time.Second)) { // a list's times are whole seconds
			return nil
		}
		return yield(e.Key)
	})
	if err != nil {
		return err
	}
	versions, err := j.Pool.Versions(ctx, j.Prefix, func(v apitypes.Version) error {
		if !v.Damaged && !isAfter(v.Replaced, at) {
			return nil
		}
		return yield(v.Key)
	})
	j.reportNotes(client.ListNotes{MayLackKeys: keys.MayLackKeys || versions.MayLackKeys, Narrowed: keys.Narrowed}, "restored")
	return err
}

// reportNotes reports why a job's list may lack keys. done is what the job does to them.
func (j *Job) reportNotes(notes client.ListNotes, done string) {
	if notes.MayLackKeys {
		j.problem("", ListWarning)
	}
	if notes.Narrowed {
		j.problem("", "the token may read only some of these keys, so the others are neither counted nor "+done)
	}
}

func (s Step) String() string {
	switch {
	case s.Wanted.ETag == "":
		return "delete"
	case s.Current == "":
		return "undelete"
	}
	return "roll back"
}

// Apply carries out a step. If the key has changed or is locked, that is a problem, and the key stays.
func (j *Job) Apply(ctx context.Context, s Step) error {
	defer j.Progress.Done.Add(1)
	r := client.Request{
		Method: http.MethodPost, Path: client.VersionPath(s.Key), Header: http.Header{"If-Match": {s.Current}},
		Query: url.Values{"etag": {cmp.Or(s.Wanted.ETag, apitypes.FollowsNothing)}},
	}
	if s.Current == "" {
		r.Header = http.Header{"If-None-Match": {"*"}}
	}
	attempts, err := j.send(ctx, r)
	switch status := client.StatusOf(err); {
	case err == nil:
		j.count(s.Wanted.Size)
	case status == http.StatusPreconditionFailed && attempts > 1:
		j.problem(s.Key, "it was written in the meantime, perhaps by this restore, whose answer was lost")
	case status == http.StatusPreconditionFailed:
		j.problem(s.Key, "not restored: it was written in the meantime")
	case isUnfit(err), status/100 == 4 && status != http.StatusUnauthorized && status != http.StatusTooManyRequests:
		j.problem(s.Key, "not restored: "+err.Error())
	default:
		return fmt.Errorf("restore %.200q: %w", s.Key, err)
	}
	return nil
}

// Destroy counts the earlier versions, and removes them for good if confirm returns nil. Present values stay.
func (j *Job) Destroy(ctx context.Context, confirm func(versions, bytes int64) error) error {
	plan := newSorter(func(d *counted) string { return d.Key })
	defer plan.close()
	var bytes int64
	notes, err := j.Pool.Versions(ctx, j.Prefix, func(v apitypes.Version) error {
		j.noteMatch(v.Key)
		j.Progress.Total.Add(1)
		bytes += v.Size
		return plan.add(counted{Key: v.Key, ETag: v.ETag, Size: v.Size})
	})
	if j.reportNotes(notes, "destroyed"); err != nil || j.Progress.Total.Load() == 0 {
		return err
	}
	if err := confirm(j.Progress.Total.Load(), bytes); err != nil {
		return err
	}
	deletes := newCrew(ctx)
	return deletes.wait(plan.sorted().each(func(d *counted) error {
		return deletes.start(d.Key+d.ETag, func(ctx context.Context) error {
			defer j.Progress.Done.Add(1)
			err := j.DestroyVersion(ctx, d.Key, d.ETag, false)
			if err == nil {
				j.count(d.Size)
			} else if client.StatusOf(err) == http.StatusConflict { // this is the copy of a present value
				return nil
			}
			return err
		})
	}))
}

// DestroyVersion removes one version for good. With current, it does so even if that is the key's present value.
func (j *Job) DestroyVersion(ctx context.Context, k, etag string, current bool) error {
	_, err := j.send(ctx, client.Request{Method: http.MethodDelete, Path: client.VersionPath(k), Query: url.Values{"etag": {etag}, "current": {fmt.Sprint(current)}}})
	return err
}
