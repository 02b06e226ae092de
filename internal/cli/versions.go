package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/api/apitypes"
	"github.com/estorajed/estorajed/internal/archive"
	"github.com/estorajed/estorajed/internal/client"
	"github.com/estorajed/estorajed/internal/config"
	"github.com/estorajed/estorajed/internal/rules"
)

// listVersions prints the versions of a key, or the earlier versions of the keys with a prefix.
func listVersions(ctx context.Context, in *invocation) error {
	if (len(in.words) == 0) == (len(in.args.Own["prefix"]) == 0) {
		return usagef("versions needs either a key or -prefix; for example: estorajed %s", in.command.example)
	}
	t, err := findTarget(in)
	if err != nil {
		return err
	}
	pool := t.pool(ctx)
	defer pool.Close()
	const columns = "%-22s  %-24s  %10v  %-12s  %-56s  %s\n"
	out, count := bufio.NewWriter(in.stdout), 0
	show := func(v apitypes.Version) error {
		if count++; count == 1 {
			fmt.Fprintf(out, columns, "ETAG", "WRITTEN", "SIZE", "BY", "THEN", "KEY")
		}
		_, err := fmt.Fprintf(out, columns, printable(strings.Trim(v.ETag, `"`)), printable(v.Written), v.Size, printable(cmp.Or(v.Writer, "-")), printable(fateOf(v)), showKey(v.Key))
		return err
	}
	var notes client.ListNotes
	if len(in.words) == 0 {
		notes, err = pool.Versions(ctx, in.args.Last("prefix"), show)
	} else {
		var history []apitypes.Version
		history, err = pool.History(ctx, in.words[0])
		for _, v := range history {
			show(v) // its error comes back from Flush
		}
	}
	if count == 0 && err == nil {
		in.note("there are no versions; only the keys under a rule of -keep have earlier ones")
	}
	return endList(ctx, out, notes, err)
}

func fateOf(v apitypes.Version) string {
	fate := "replaced " + v.Replaced
	switch {
	case v.Current:
		return "current"
	case v.Damaged:
		return "damaged"
	case v.Deleted:
		fate = "deleted " + v.Replaced
	}
	if v.ReplacedBy != "" {
		fate += " by " + v.ReplacedBy
	}
	return fate
}

// restore puts back an earlier version of one key, or returns the keys with a prefix to a time.
func restore(ctx context.Context, in *invocation) error {
	j, err := newJob(in)
	if err != nil {
		return err
	}
	var at time.Time
	if len(in.args.Own["at"]) > 0 {
		if at, err = parseMoment(in.args.Last("at"), time.Now()); err != nil {
			return err
		}
	}
	switch many := len(in.args.Own["prefix"]) > 0 || in.args.On("all"); {
	case many == (len(in.words) > 0), many && at.IsZero(), len(in.words) > 1 && !at.IsZero():
		return usagef("write 'restore KEY [ETAG]', 'restore KEY -at TIME' or 'restore -prefix PREFIX -at TIME'")
	case !many:
		return j.restoreKey(ctx, in, at)
	}
	which, err := j.selection(in, "restores")
	if err != nil {
		return err
	}
	undoAt := "" // set once the user has agreed
	err = j.run(ctx, in, func(ctx context.Context) error {
		j.meter.mute(true)
		return j.Restore(ctx, at, func(keys int64, latest string) error {
			j.matched = true
			if err := confirm(ctx, in, "restore", fmt.Sprintf("%s %s to %s", countOf(keys, "key"), which, formatMoment(at)), ""); err != nil {
				return err
			}
			undoAt = latest
			j.meter.restart()
			return nil
		})
	})
	switch {
	case err != nil && undoAt != "":
		return fmt.Errorf("stopped after restoring %d of %s, and may be run again with -at %s: %w", j.Progress.Keys.Load(), countOf(j.Progress.Total.Load(), "key"), formatMoment(at), err)
	case err != nil:
		return err
	case undoAt == "":
		return j.finish("no key "+which+" was restored", "problem")
	}
	return j.finish("restored "+j.meter.totals()+"; to undo it, restore -at "+printable(undoAt), "problem")
}

// restoreKey needs no confirmation, because the user has named the key, and its present value is kept.
func (j *job) restoreKey(ctx context.Context, in *invocation, at time.Time) error {
	var step archive.Step
	needed := false
	err := j.run(ctx, in, func(ctx context.Context) error {
		history, err := j.Pool.History(ctx, in.words[0])
		if err != nil {
			return err
		}
		if step, needed, err = chooseStep(history, in.words[1:], at); err != nil {
			return fmt.Errorf("%s: %w; nothing was restored", showKey(in.words[0]), err)
		} else if !needed {
			return nil
		}
		return j.Apply(ctx, step)
	})
	line := fmt.Sprintf("restored %s to its version of %s", showKey(step.Key), printable(step.Wanted.Written))
	switch {
	case err != nil:
		return err
	case !needed || j.Progress.Keys.Load() == 0:
		line = "nothing was restored"
	case step.Wanted.ETag == "":
		line = "deleted " + showKey(step.Key) + ", which had no value at that time"
	}
	if j.Progress.Keys.Load() > 0 && step.Current != "" {
		line += "; what it held is now the version " + printable(strings.Trim(step.Current, `"`))
	}
	return j.finish(line, "problem")
}

// chooseStep returns the step to the state at a time, or to the version with an ETag, or else to the latest earlier one.
func chooseStep(history []apitypes.Version, etag []string, at time.Time) (s archive.Step, needed bool, err error) {
	if len(history) == 0 {
		return s, false, errors.New("it has no versions")
	}
	if !at.IsZero() {
		return archive.StepTo(history, at)
	}
	i := len(history) - 1
	if s.Key = history[i].Key; history[i].Current {
		s.Current, i = history[i].ETag, i-1
	}
	if len(etag) > 0 {
		i = indexOfVersion(history, etag[0])
	}
	if i < 0 {
		return s, false, errors.New("it has no such earlier version ('estorajed versions' lists them; only keys under -keep have any)")
	}
	s.Wanted = history[i]
	return s, !s.Wanted.Current, nil
}

func indexOfVersion(history []apitypes.Version, etag string) int {
	return slices.IndexFunc(history, func(v apitypes.Version) bool { return strings.Trim(v.ETag, `"`) == strings.Trim(etag, `"`) })
}

// parseMoment parses a time of RFC 3339, or a span such as 20m, which counts back from now.
func parseMoment(text string, now time.Time) (time.Time, error) {
	span := strings.TrimSpace(strings.TrimSuffix(text, "ago"))
	if ago, err := rules.ParseTTL(span); err == nil && ago > 0 && strings.Trim(span, "0123456789.") != "" { // a bare number may be meant as a date
		return now.Add(-ago), nil
	}
	at, err := time.Parse(time.RFC3339, strings.Replace(text, " ", "T", 1))
	switch {
	case err != nil || at.IsZero():
		return at, usagef("-at %s is no time: write 20m, 3h or 2d for so long ago, or a time with its zone, such as %s", config.Quote(text), now.Format(time.RFC3339))
	case at.After(now):
		return at, usagef("-at %s lies in the future: it is now %s", config.Quote(text), formatMoment(now))
	}
	return at, nil
}

func formatMoment(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z07:00") }

// destroy removes one version for good, or the earlier versions of the keys with a prefix.
func destroy(ctx context.Context, in *invocation) error {
	j, err := newJob(in)
	if err != nil {
		return err
	}
	const warning = "This cannot be undone. "
	if len(in.words) > 0 {
		if len(in.words) < 2 || len(in.args.Own["prefix"]) > 0 || in.args.On("all") {
			return usagef("write 'destroy KEY ETAG' or 'destroy -prefix PREFIX'")
		}
		what := fmt.Sprintf("the version %s of %s", printable(in.words[1]), showKey(in.words[0]))
		err := j.run(ctx, in, func(ctx context.Context) error {
			j.meter.mute(true)
			history, err := j.Pool.History(ctx, in.words[0])
			i := indexOfVersion(history, in.words[1])
			switch {
			case err == nil && i < 0:
				return errors.New("there is no such version; nothing was destroyed")
			case err != nil: // an admin's token need not read the key, and a full disk may fail the read
				what += ", even if that is its present value"
			case history[i].Current:
				what += ", which is its present value"
			}
			if err := confirm(ctx, in, "destroy", what, warning); err != nil {
				return err
			}
			return j.DestroyVersion(ctx, in.words[0], in.words[1], true)
		})
		if err != nil {
			return err
		}
		return j.finish("destroyed "+what, "problem")
	}
	which, err := j.selection(in, "covers")
	if err != nil {
		return err
	}
	err = j.run(ctx, in, func(ctx context.Context) error {
		j.meter.mute(true)
		return j.Destroy(ctx, func(versions, bytes int64) error {
			j.matched = true
			return confirm(ctx, in, "destroy", fmt.Sprintf("%s (%s) %s", countOf(versions, "earlier version"), rules.FormatBytes(bytes), which), warning)
		})
	})
	if err != nil {
		return err
	}
	return j.finish(fmt.Sprintf("destroyed %s (%s)", countOf(j.Progress.Keys.Load(), "earlier version"), rules.FormatBytes(j.Progress.Bytes.Load())), "problem")
}
