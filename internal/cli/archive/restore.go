package archive

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
)

// DateTolerance is how exact the dates of versions are.
const DateTolerance = 100 * time.Millisecond

// Restore returns the keys to a time. It tells Changed its plan, and carries that out if confirm returns nil. undoAt
// is the time of the plan by the nodes' clocks, so a restore to it undoes this one. Each key that it leaves in another
// state is a problem, and so is a history that may lack keys.
func (j *Job) Restore(ctx context.Context, at time.Time, confirm func(keys int64, undoAt time.Time) error) error {
	names := newSorter(func(name *string) string { return *name })
	defer names.close()
	if err := j.listChangedSince(ctx, at, names.add); err != nil {
		return err
	}
	plan := newSorter(func(s *Step) string { return s.Key })
	defer plan.close()
	var mu sync.Mutex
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
			if err != nil {
				return err
			}
			step, err := j.PlanAt(k, history, at)
			if err != nil {
				j.problem(k, "left alone: "+err.Error())
			}
			if step.Key == "" {
				return nil
			}
			j.Progress.Total.Add(1)
			j.changed(k, step.String())
			mu.Lock()
			defer mu.Unlock()
			return plan.add(step)
		})
	}))
	if err != nil || j.Progress.Total.Load() == 0 {
		return err
	}
	undoAt, err := j.Pool.Now(ctx, j.Prefix)
	if err != nil {
		return err
	}
	planned := time.Now()
	if err := confirm(j.Progress.Total.Load(), undoAt); err != nil {
		return err
	}
	if err := sleep.For(ctx, time.Until(planned.Add(DateTolerance))); err != nil { // so that each write is dated after undoAt
		return err
	}
	writes := newCrew(ctx)
	return writes.wait(plan.sorted().each(func(s *Step) error {
		return writes.start(s.Key, func(ctx context.Context) error { return j.Apply(ctx, *s) })
	}))
}

// PlanAt is StepTo. It also says how uncertain the dates of an earlier release are.
func (j *Job) PlanAt(k string, history client.History, at time.Time) (Step, error) {
	relies, matters := doubtOf(history.Versions, at)
	if relies && !j.doubted.Swap(true) {
		j.note(fmt.Sprintf("some dates come from a release before 0.5; they may be up to %v late, and more if a node's clock was ahead", apitypes.ApproximateBy))
	}
	if matters {
		j.problem(k, fmt.Sprintf("uncertain: its next change is dated less than %v after that time, and may have come before it", apitypes.ApproximateBy))
	}
	step, err := StepTo(history, at, j.DeleteNewer)
	if err == ErrUnknownPast && !history.Covers(at) {
		err = fmt.Errorf("%w, because %s", err, describeReach(history.Reach))
	}
	return step, err
}

func describeReach(r client.Reach) string {
	switch {
	case r.LacksRule:
		return "a rule of -keep is missing"
	case r.Since.IsZero():
		return "a member runs a release before 0.5, which does not tell how far back versions are kept"
	}
	return "-keep reaches back only to " + r.Since.Format(time.RFC3339Nano) +
		" (earlier values have expired, had no rule, were lost without a marker, or were in the care of a release before 0.5)"
}

// listChangedSince yields each key that was written, replaced or due after a time, perhaps more than once.
func (j *Job) listChangedSince(ctx context.Context, at time.Time, yield func(string) error) error {
	now, err := j.Pool.Now(ctx, j.Prefix)
	if err != nil {
		return err
	}
	// The keys come first. One that is deleted meanwhile is then among the versions.
	keys, err := j.Pool.List(ctx, client.ListQuery{Prefix: j.Prefix}, func(e apitypes.ListEntry) error {
		isDue := isAfter(e.Expires, at) && !isAfter(e.Expires, now)                                                // it has no version until the sweep comes
		if !strings.HasPrefix(e.Key, j.Prefix) || !e.Damaged && !isDue && !isAfter(e.Time, at.Add(-time.Second)) { // a list's times are whole seconds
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
	if err == nil && !versions.Covers(at) {
		j.problem("", "keys that were deleted since that time may have left no trace, because "+describeReach(versions.Reach))
	}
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

// Apply carries out a step. If the key has changed or is locked, that is a problem, and the key stays.
func (j *Job) Apply(ctx context.Context, s Step) error {
	defer j.Progress.Done.Add(1)
	only := client.Condition{IfMatch: s.Current}
	if s.Current == "" {
		only = client.IfAbsent
	}
	var result client.Result
	var last error
	attempts, err := j.send(ctx, func(c client.Client) error {
		if only == client.IfAbsent && client.LeavesOpen(last) { // a repeat could undo a delete that has come since
			return nil
		}
		result, last = c.Restore(ctx, s.Key, s.Wanted, only)
		return last
	})
	if err == nil && s.Wanted.Expires == "" && result.TTL != 0 {
		j.problem(s.Key, "it now has the deadline of its rule, but may have been permanent, which release 0.4 did not note; PATCH with ?ttl=never removes the deadline")
	}
	switch status := client.StatusOf(err); {
	case err == nil && last != nil:
		j.problem(s.Key, "the answer was lost, so it may not be restored: look at the key, and run the command again")
	case err == nil && result.Unchanged:
		j.Progress.Unchanged.Add(1)
	case err == nil:
		j.count(s.Wanted.Size)
		if s.Wanted.OwnTTL || s.Wanted.Expires != "" && result.TTL == 0 {
			j.remark(s.Key, "restored without its deadline, which was "+s.Wanted.Expires)
		}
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
