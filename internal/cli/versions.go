package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/rules"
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
	out, count, destroyed, isApproximate := bufio.NewWriter(in.stdout), 0, int64(0), false
	show := func(v apitypes.Version) error {
		if v.Destroyed {
			destroyed++
			return nil
		}
		isApproximate = isApproximate || v.WrittenApproximate || v.ReplacedApproximate
		if count++; count == 1 {
			fmt.Fprintf(out, columns, "ETAG", "WRITTEN", "SIZE", "BY", "THEN", "KEY")
		}
		_, err := fmt.Fprintf(out, columns, printable(strings.Trim(v.ETag, `"`)), printable(v.Written), v.Size, printable(cmp.Or(v.Writer, "-")), printable(fateOf(v)), showKey(v.Key))
		return err
	}
	var notes client.VersionNotes
	prefix, isPrefix := in.args.Last("prefix"), len(in.words) == 0
	if !isPrefix {
		var history client.History
		history, err = pool.History(ctx, in.words[0])
		for _, v := range history.Versions {
			show(v) // its error comes back from Flush
		}
		// A name is a folder if it ends with a slash, or if no key has it.
		prefix = strings.TrimSuffix(in.words[0], "/") + "/"
		isPrefix = err == nil && (count == 0 || prefix == in.words[0])
	}
	if isPrefix {
		notes, err = pool.Versions(ctx, prefix, func(v apitypes.Version) error {
			if len(in.words) > 0 && v.Key == in.words[0] { // it was shown above
				return nil
			}
			return show(v)
		})
	}
	out.Flush() // its error comes back from endList
	if destroyed > 0 {
		in.note("an admin has destroyed " + countOf(destroyed, "further version"))
	} else if count == 0 && err == nil {
		in.advise(prefix)
		in.note("there are no versions; only the keys under a rule of -keep have earlier ones")
	}
	if isApproximate {
		in.note(fmt.Sprintf("some dates come from a release before 0.5, and may be up to %v late", apitypes.ApproximateBy))
	}
	return endList(ctx, out, notes.ListNotes, err)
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

// destroy removes one version for good, or the earlier versions of the keys with a prefix.
func destroy(ctx context.Context, in *invocation) error {
	j, err := newJob(in)
	if err != nil {
		return err
	}
	if len(in.words) > 0 {
		if len(in.words) < 2 || len(in.args.Own["prefix"]) > 0 || in.args.On("all") || in.args.On("markers") {
			return usagef("write 'destroy KEY ETAG' or 'destroy -prefix PREFIX'")
		}
		return j.destroyVersion(ctx, in, in.words[0], in.words[1])
	}
	which, err := j.selection(in, "covers")
	if err != nil {
		return err
	}
	describe := func(count, bytes int64) string {
		if in.args.On("markers") {
			return countOf(count, "marker")
		}
		return fmt.Sprintf("%s (%s)", countOf(count, "earlier version"), rules.FormatBytes(bytes))
	}
	err = j.run(ctx, in, func(ctx context.Context) error {
		j.meter.mute(true)
		return j.Destroy(ctx, in.args.On("markers"), func(count, bytes int64) error {
			j.matched = true
			if in.args.On("markers") {
				j.Note("without the markers, a restore to an earlier time cannot tell that versions were destroyed")
			}
			return confirm(ctx, in, "destroy", describe(count, bytes)+" "+which, noUndo)
		})
	})
	if err != nil {
		return err
	}
	return j.finish("destroyed "+describe(j.Progress.Keys.Load(), j.Progress.Bytes.Load()), "problem")
}

const noUndo = "This cannot be undone. "

func (j *job) destroyVersion(ctx context.Context, in *invocation, k, etag string) error {
	what := fmt.Sprintf("the version %s of %s", printable(etag), showKey(k))
	err := j.run(ctx, in, func(ctx context.Context) error {
		j.meter.mute(true)
		history, err := j.Pool.History(ctx, k)
		v, found := findVersion(history, etag)
		switch {
		case err != nil: // an admin's token need not read the key, and a full disk may fail the read
			what += ", even if that is its present value"
		case !found:
			return errors.New("there is no such version; nothing was destroyed")
		case v.Destroyed:
			return errors.New("that version was destroyed before; nothing was destroyed now")
		case v.Current:
			what += ", which is its present value"
		}
		if err := confirm(ctx, in, "destroy", what, noUndo); err != nil {
			return err
		}
		if err := j.DestroyVersion(ctx, k, etag); err != nil || !found {
			return err
		}
		for _, other := range history.Versions {
			isRenewal := other.Written == v.Written && other.Follows == v.Follows
			isRestore := other.Restores == v.ETag || v.Restores != "" && (v.Restores == other.ETag || v.Restores == other.Restores)
			if other.ETag != v.ETag && !other.Destroyed && (isRenewal || isRestore) {
				j.Note(fmt.Sprintf("warning: the version %s (%s) has the same value, by a restore or a renewal; it stays unless you destroy it too", strings.Trim(other.ETag, `"`), fateOf(other)))
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return j.finish("destroyed "+what, "problem")
}

func findVersion(h client.History, etag string) (v apitypes.Version, found bool) {
	for _, v := range h.Versions {
		if strings.Trim(v.ETag, `"`) == strings.Trim(etag, `"`) {
			return v, true
		}
	}
	return v, false
}
