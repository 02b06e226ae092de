package archive

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
)

// ErrNoRules says that a node's release cannot apply its rules to the keys that exist.
var ErrNoRules = errors.New("a node's release cannot apply rules to existing keys: upgrade all nodes")

// An ExpirePlan counts keys by what the rules would do to them.
type ExpirePlan map[apitypes.RuleResult]int64

// Expire asks the nodes what today's rules would do to each key, and has it done if confirm returns nil. It changes only
// the versions that it has counted, and only by the same rules. own includes the keys that have a ttl of their own.
func (j *Job) Expire(ctx context.Context, own bool, confirm func(ExpirePlan) error) error {
	keys := newSorter(func(d *counted) string { return d.Key })
	defer keys.close()
	e := &expiration{Job: j, own: own, plan: ExpirePlan{}, add: keys.add}
	asks := newCrew(ctx)
	notes, err := j.Pool.List(asks.ctx, client.ListQuery{Prefix: j.Prefix}, func(entry apitypes.ListEntry) error {
		if !strings.HasPrefix(entry.Key, j.Prefix) { // a proxy may have dropped the query
			return fmt.Errorf("the server listed %.200q, which lacks the prefix", entry.Key)
		}
		j.noteMatch(entry.Key)
		return asks.start(entry.Key, func(ctx context.Context) error { return e.count(ctx, counted{Key: entry.Key, Size: sizeOf(entry)}) })
	})
	if err := asks.wait(err); err != nil {
		return fmt.Errorf("%w; no key was changed", err)
	}
	j.reportNotes(notes, "changed")
	if err := confirm(e.plan); err != nil {
		return err
	}
	j.Progress.Total.Store(e.writes)
	writes := newCrew(ctx)
	return writes.wait(keys.sorted().each(func(d *counted) error {
		return writes.start(d.Key, func(ctx context.Context) error { return e.apply(ctx, d) })
	}))
}

// An expiration is one run of Expire.
type expiration struct {
	*Job
	own bool

	mu     sync.Mutex // guards the fields below while the keys are counted
	plan   ExpirePlan
	rules  string // the digest that all answers have named
	writes int64
	add    func(counted) error
}

func (e *expiration) count(ctx context.Context, d counted) error {
	result, err := e.patch(ctx, &d, true)
	switch status := client.StatusOf(err); {
	case status == http.StatusNotFound:
		return nil
	case status == http.StatusBadRequest || status == http.StatusMethodNotAllowed:
		return ErrNoRules
	case isUnfit(err):
		e.problem(d.Key, "not changed: it is damaged")
		return nil
	case err != nil:
		return fmt.Errorf("%.200q: %w", d.Key, err)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.rules != "" && e.rules != result.Rules {
		return errors.New("the rules for prefixes have just changed, or differ between the nodes")
	}
	e.rules = result.Rules
	switch e.plan[result]++; result.Effect {
	case apitypes.KeptOwnTTL:
		e.remark(d.Key, "left alone: it has a ttl of its own")
	case apitypes.KeptLock:
		e.remark(d.Key, "left alone: it is a lock of Terraform")
	}
	if !result.Effect.Writes() {
		return nil
	}
	e.writes++
	return e.add(d)
}

func (e *expiration) apply(ctx context.Context, d *counted) error {
	defer e.Progress.Done.Add(1)
	result, err := e.patch(ctx, d, false)
	if err == nil {
		e.Job.count(d.Size)
		return nil
	}
	if client.StatusOf(err) == http.StatusPreconditionFailed { // a client's write has the rule, but a renewal keeps the old one
		result, err = e.patch(ctx, d, true)
	}
	switch {
	case client.StatusOf(err) == http.StatusNotFound, err == nil && !result.Effect.Writes():
		e.Progress.Skipped.Add(1)
	case err == nil:
		e.problem(d.Key, "not changed: it was written or renewed after the keys were counted; run the command again")
	case isUnfit(err):
		e.problem(d.Key, "not changed: it is damaged")
	default:
		return fmt.Errorf("%.200q: %w", d.Key, err)
	}
	return nil
}

// patch applies the rule to the version in d. A dry run instead sets that version to the one that the node has judged.
func (e *expiration) patch(ctx context.Context, d *counted, dryRun bool) (result apitypes.RuleResult, err error) {
	change := client.RuleChange{Own: e.own, DryRun: dryRun}
	if !dryRun {
		change.Rules, change.IfMatch = e.rules, d.ETag
	}
	_, err = e.send(ctx, func(c client.Client) (err error) {
		var etag string
		if result, etag, err = c.ApplyRule(ctx, d.Key, change); err == nil {
			d.ETag = etag
		}
		return err
	})
	if _, unknown := errors.AsType[*client.ProtocolError](err); unknown {
		err = ErrNoRules
	}
	return result, err
}
