package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/cli/archive"
	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/node/config"
)

// restore puts back an earlier version of one key, or returns the keys with a prefix to a time.
func restore(ctx context.Context, in *invocation) error {
	j, err := newJob(in)
	if err != nil {
		return err
	}
	hasTime := len(in.args.Own["at"]) > 0
	if _, err := parseMoment("at", in.args.Last("at"), time.Now()); hasTime && err != nil {
		return err
	}
	switch many := len(in.args.Own["prefix"]) > 0 || in.args.On("all"); {
	case many == (len(in.words) > 0), (many || j.DeleteNewer) && !hasTime, len(in.words) > 1 && hasTime:
		return usagef("write 'restore KEY [ETAG]', 'restore KEY -at TIME' or 'restore -prefix PREFIX -at TIME'")
	case !many:
		return j.restoreKey(ctx, in, in.words[0])
	}
	which, err := j.selection(in, "restores")
	if err != nil {
		return err
	}
	var at, undoAt time.Time // the latter is set once the user has agreed
	err = j.run(ctx, in, func(ctx context.Context) error {
		j.meter.mute(true)
		now, err := j.Pool.Now(ctx, j.Prefix)
		if err != nil {
			return err
		}
		if at, err = j.pastMoment(in.args.Last("at"), now); err != nil {
			return err
		}
		return j.Restore(ctx, at, func(keys int64, planned time.Time) error {
			j.matched = true
			if err := confirm(ctx, in, "restore", fmt.Sprintf("%s %s to %s", countOf(keys, "key"), which, formatMoment(at)), ""); err != nil {
				return err
			}
			undoAt = planned
			j.meter.restart()
			return nil
		})
	})
	switch {
	case err != nil && !undoAt.IsZero():
		return fmt.Errorf("stopped after restoring %d of %s, and may be run again with -at %s: %w", j.Progress.Keys.Load(), countOf(j.Progress.Total.Load(), "key"), formatMoment(at), err)
	case err != nil:
		return err
	case j.Progress.Keys.Load() == 0:
		return j.finish("no key "+which+" was restored", "problem")
	}
	return j.finish("restored "+j.meter.totals()+"; to undo it, restore -at "+formatMoment(undoAt), "problem")
}

// restoreKey needs no confirmation, because the user has named the key, and its present value is kept.
func (j *job) restoreKey(ctx context.Context, in *invocation, k string) error {
	var step archive.Step
	err := j.run(ctx, in, func(ctx context.Context) error {
		history, err := j.Pool.History(ctx, k)
		if err != nil {
			return err
		}
		switch step, err = j.chooseStep(in, k, history); {
		case err != nil:
			return fmt.Errorf("%s: %w; nothing was restored", showKey(k), err)
		case step.Key == "":
			return nil
		}
		return j.Apply(ctx, step)
	})
	line := fmt.Sprintf("restored %s to its version of %s", showKey(k), printable(step.Wanted.Written))
	switch {
	case err != nil:
		return err
	case step.Key == "" && len(in.words) == 1 && len(in.args.Own["at"]) == 0:
		line = showKey(k) + " was restored before, so nothing was changed; to go to another version, name its ETag"
	case step.Key == "":
		line = "nothing was restored; " + showKey(k) + " needed no change"
	case j.Progress.Unchanged.Load() > 0 && len(in.words) == 1 && len(in.args.Own["at"]) == 0:
		return fmt.Errorf("%s: the version before its present one has the same value; name the ETag of another ('estorajed versions' lists them); nothing was restored", showKey(k))
	case j.Progress.Keys.Load() == 0:
		line = "nothing was restored"
	case step.Wanted.ETag == "":
		line = "deleted " + showKey(k) + ", which had no value at that time"
	}
	if j.Progress.Keys.Load() > 0 && step.Current != "" {
		line += "; what it held is now the version " + printable(strings.Trim(step.Current, `"`))
	}
	return j.finish(line, "problem")
}

// chooseStep returns the step to the state at a time, or to the version with an ETag, or else to the latest earlier one.
func (j *job) chooseStep(in *invocation, k string, history client.History) (archive.Step, error) {
	switch {
	case len(history.Versions) == 0:
		return archive.Step{}, errors.New("it has no versions; for the keys of a folder, write -prefix")
	case len(in.args.Own["at"]) > 0:
		at, err := j.pastMoment(in.args.Last("at"), cmp.Or(history.Now, time.Now()))
		if err != nil {
			return archive.Step{}, err
		}
		return j.PlanAt(k, history, at)
	case len(in.words) == 1:
		if history.Now.IsZero() {
			j.Note("warning: this node runs a release before 0.5, so if the key was restored before, this undoes that restore")
		}
		return archive.StepToPrevious(history.Versions)
	}
	if v, found := findVersion(history, in.words[1]); found {
		return archive.StepToVersion(history.Versions, v)
	}
	return archive.Step{}, archive.ErrNoVersion
}

// pastMoment parses -at, which must not lie in the future, and says how it was understood. now comes from the nodes,
// because this machine's clock may be the wrong one.
func (j *job) pastMoment(text string, now time.Time) (time.Time, error) {
	at, err := parseMoment("at", text, now)
	if err != nil {
		return at, err
	}
	understood := fmt.Sprintf("%s (%s)", formatMoment(at), at.Local().Format("2006-01-02 15:04:05 MST"))
	if at.After(now.Add(archive.DateTolerance)) {
		return at, usagef("-at %s is %s, which lies in the future: it is now %s", config.Quote(text), understood, formatMoment(now))
	}
	if _, err := time.Parse(time.RFC3339, text); err != nil {
		j.Note(fmt.Sprintf("-at %s is %s, %s ago", config.Quote(text), understood, rules.SpellTime(max(now.Sub(at), 0).Round(time.Second))))
	}
	return at, nil
}

// parseMoment parses a time, or a span such as 20m, which counts back from now. A time without a zone is local, and one
// without a date is today's.
func parseMoment(flag, text string, now time.Time) (time.Time, error) {
	span := strings.TrimSpace(strings.TrimSuffix(text, "ago"))
	if ago, err := rules.ParseTTL(span); err == nil && ago > 0 && !rules.LacksUnit(span) { // a bare number may be meant as a date
		return now.Add(-ago), nil
	}
	dated := text
	if len(text) > 2 && strings.Contains(text[:3], ":") {
		dated = now.Local().Format(time.DateOnly) + " " + text
	}
	for _, layout := range []string{time.DateTime + " MST", "2006-01-02 15:04 MST"} {
		if at, err := time.ParseInLocation(layout, dated, time.Local); err == nil && at.Location() == time.Local { // other zones' names are ambiguous
			return at, nil
		}
	}
	dated = strings.NewReplacer(" UTC+", "+", " UTC-", "-", " UTC", "Z", " +", "+", " -", "-", " ", "T").Replace(dated)
	for _, layout := range []string{"T15:04:05Z07:00", "T15:04:05Z0700", "T15:04:05", "T15:04Z07:00", "T15:04Z0700", "T15:04", ""} {
		if at, err := time.ParseInLocation(time.DateOnly+layout, dated, time.Local); err == nil && !at.IsZero() {
			return at, nil
		}
	}
	return time.Time{}, usagef("-%s %s is no time: write 20m, 3h or 2d for so long ago, or a time such as %q or %s",
		flag, config.Quote(text), now.Local().Format("2006-01-02 15:04"), now.Format(time.RFC3339))
}

func formatMoment(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z07:00") }
