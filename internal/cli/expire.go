package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/cli/archive"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/rules"
)

// expire gives the keys with a prefix the deadline of today's rule, after it has said what that changes.
func expire(ctx context.Context, in *invocation) error {
	j, err := newJob(in)
	if err != nil {
		return err
	}
	which, err := j.selection(in, "changes")
	if err != nil {
		return err
	}
	if err := requireSameRules(ctx, in); err != nil {
		return err
	}
	confirmed := false
	err = j.run(ctx, in, func(ctx context.Context) error {
		j.meter.mute(true)
		return j.Expire(ctx, in.args.On("own-ttl"), func(plan archive.ExpirePlan) error {
			j.matched = j.matched || len(plan) > 0
			lines, writes := describePlan(plan)
			if _, err := fmt.Fprint(in.stdout, lines); err != nil || writes == 0 {
				return err
			}
			if err := confirm(ctx, in, "change", countOf(writes, "key")+" "+which, ""); err != nil {
				return err
			}
			confirmed = true
			j.meter.restart()
			return nil
		})
	})
	switch {
	case err != nil && confirmed:
		return fmt.Errorf("stopped after changing %d of %s, and may be run again: %w", j.Progress.Keys.Load(), countOf(j.Progress.Total.Load(), "key"), err)
	case err != nil:
		return err
	case !j.matched:
		return j.finish("no keys "+which+"; nothing was changed", "problem")
	case !confirmed:
		return j.finish("no key "+which+" needs a change", "problem")
	}
	line := "changed " + j.meter.totals()
	if others := j.Progress.Skipped.Load(); others > 0 {
		line += fmt.Sprintf("; %d had been written or deleted in the meantime", others)
	}
	return j.finish(line, "problem")
}

// requireSameRules refuses if `status` would say that the rules differ. A balancer hides the status. There the job
// compares the rules of the nodes that answer it.
func requireSameRules(ctx context.Context, in *invocation) error {
	t, err := findTarget(in)
	if err != nil {
		return err
	}
	switch o, err := fetchOverview(ctx, t, nil); {
	case err != nil:
	case o.Rules == "":
		return archive.ErrNoRules
	case o.RulesDiffer() != "":
		return errors.New("nothing was changed. " + o.RulesDiffer())
	}
	return nil
}

// describePlan returns a line for each group of keys, and how many keys would be written. Permanent keys that get a
// deadline come first.
func describePlan(plan archive.ExpirePlan) (text string, writes int64) {
	order := []apitypes.RuleEffect{apitypes.DeadlineAdded, apitypes.DeadlineReplaced, apitypes.DeadlineRemoved, apitypes.KeptCurrent, apitypes.KeptOwnTTL, apitypes.KeptLock}
	for _, effect := range order {
		var groups []string
		keys := map[string]int64{}
		for result, n := range plan {
			if result.Effect == effect {
				groups = append(groups, describeEffect(result))
				keys[describeEffect(result)] += n
			}
		}
		slices.Sort(groups)
		for _, group := range slices.Compact(groups) {
			text += fmt.Sprintf("%14s  %s\n", countOf(keys[group], "key"), group)
			if effect.Writes() {
				writes += keys[group]
			}
		}
	}
	return text, writes
}

func describeEffect(r apitypes.RuleResult) string {
	had := "another rule's deadline"
	if r.OwnTTL {
		had = "own ttl"
	}
	end := "will expire " + rules.FormatTTL(time.Duration(r.ExpireSeconds*float64(time.Second))) + " from now"
	switch r.Effect {
	case apitypes.DeadlineAdded:
		return "PERMANENT until now: " + end
	case apitypes.DeadlineReplaced:
		return had + " until now: " + end
	case apitypes.DeadlineRemoved:
		return had + " until now: will never expire"
	case apitypes.KeptOwnTTL:
		return "left alone: own ttl, such as leases (-own-ttl includes them)"
	case apitypes.KeptLock:
		return "left alone: Terraform's locks"
	}
	return "left alone: already as the rules say"
}
