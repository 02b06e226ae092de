package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/rules"

	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
)

const (
	editPatience    = time.Minute // how long a command repeats a change that others have overtaken
	unknownAttempts = 3           // how often it sends one whose outcome stays unknown
)

// editPolicy changes the cluster's policy. edit may run several times, each time on the present policy, which may have
// the change already.
func editPolicy(ctx context.Context, in *invocation, t *target, edit func(*policy.Policy) error) error {
	t.node.Timeout = changeTimeout
	var unknown []error
	r := review{in: in}
	turns := len(t.named) - 1
	hasTurned := func(err error) bool { // after a failure that is this node's own
		if _, isLost := errors.AsType[*client.ConnectionError](err); turns <= 0 || !isLost && client.StatusOf(err) < http.StatusBadGateway {
			return false
		}
		turns--
		return t.turn(ctx)
	}
	for deadline := time.Now().Add(editPatience); ; {
		old, etag, err := fetchPolicy(ctx, t)
		if hasTurned(err) {
			continue
		} else if err != nil {
			return firstOf(unknown, err)
		}
		next := *old
		next.Tokens = maps.Clone(old.Tokens)
		if err := edit(&next); err != nil {
			return firstOf(unknown, err)
		}
		if err := r.approve(ctx, old, &next); err != nil || in.args.On("dry-run") {
			return err
		}
		spread, err := t.node.ReplacePolicy(ctx, next.ChangeText(), etag, in.args.On("revive"))
		lost, isLost := errors.AsType[*client.ConnectionError](err)
		switch status := client.StatusOf(err); {
		case err == nil:
			printSpread(in, spread)
			if commands := rules.ExpireCommands(&old.Rules, &next.Rules); commands != "" {
				in.note("keys that exist keep their deadline, or have none; to apply the new -expire to them: " + commands)
			}
			return nil
		case isLost && !lost.NotSent(), status == http.StatusBadGateway, status == http.StatusGatewayTimeout:
			if unknown = append(unknown, err); len(unknown) == unknownAttempts {
				return firstOf(unknown, err)
			}
			hasTurned(err)
		case hasTurned(err):
		case status == http.StatusServiceUnavailable && t.isNodeToken:
			return firstOf(unknown, fmt.Errorf("%w; sudo asks only this node: if it is cut off, run the command on another", err))
		case status != http.StatusPreconditionFailed || time.Now().After(deadline):
			return firstOf(unknown, err)
		}
		if err := sleep.For(ctx, rand.N(300*time.Millisecond)); err != nil {
			return firstOf(unknown, err)
		}
	}
}

// An unknownChange is the error of a change that may have taken effect.
type unknownChange struct{ error }

// firstOf returns the error of an edit. If an earlier attempt has an unknown outcome, later failures prove nothing.
func firstOf(unknown []error, last error) error {
	if len(unknown) > 0 {
		return unknownChange{fmt.Errorf("%w; the change may have taken effect: check with 'estorajed policy'", unknown[0])}
	}
	return last
}

// A review shows a change, and asks for the user's consent. It does not repeat itself.
type review struct {
	in       *invocation
	shown    bool
	accepted []string // risks
}

// approve completes next as the successor of old, and returns an error unless the change may be made.
func (r *review) approve(ctx context.Context, old, next *policy.Policy) error {
	in, isApply := r.in, r.in.command.name == "policy"
	leftOut, err := next.Succeed(old, in.args.On("revive"))
	if err == nil {
		err = checkLimits(old, *next)
	}
	if err != nil {
		return usagef("%w; nothing was changed", err)
	}
	diff, risks := policy.Diff(old, next), policy.Risks(old, next)
	if r.shown && slices.Equal(risks, r.accepted) {
		return nil
	}
	r.shown, r.accepted = true, risks
	for _, name := range leftOut {
		in.note("the token " + name + " was revoked since this file was written, so it is left out; -revive brings it back")
	}
	if isApply || in.command.name == "rule" {
		fmt.Fprintln(in.stdout, cmp.Or(strings.Join(diff, "\n"), "No change."))
	}
	for _, t := range next.Sorted() {
		if was := old.Tokens[t.Name]; isApply && (was == nil || !slices.Equal(policy.Grants(was), policy.Grants(t))) {
			for _, advice := range t.Advice() {
				in.note(advice)
			}
		}
	}
	for _, risk := range risks {
		fmt.Fprintln(in.stderr, risk)
	}
	if isApply && old.Restoring && next.Restoring {
		in.note("clients still get 503, until 'estorajed recover' has loaded a backup, or a policy says 'restoring: false'")
	}
	if next.Open && in.command.name == "revoke" {
		in.note("the policy has 'open: true', so clients need no token, and its holder keeps access to all keys")
	}
	if hasAdmin(old) && !hasAdmin(next) {
		in.note("no admin token is left; 'sudo estorajed token NAME -admin' on a node makes one")
	}
	if in.args.On("dry-run") || len(risks) == 0 && (!isApply || len(diff) == 0) || !isApply && in.command.name != "rule" { // who makes a token has typed its grants
		return nil
	}
	return confirm(ctx, in, "change", "the cluster's policy", "")
}

// checkLimits works on a copy. Only a node removes expired tokens, as this machine's clock may be wrong.
func checkLimits(old *policy.Policy, next policy.Policy) error {
	text, err := next.Fit(old, time.Now())
	if err == nil {
		_, err = policy.Parse([]byte(text))
	}
	return err
}

func hasAdmin(p *policy.Policy) bool {
	return slices.ContainsFunc(p.Sorted(), func(t *token.Token) bool { return t.Admin && !t.Ended(time.Now()) })
}

func printSpread(in *invocation, s apitypes.Spread) {
	text := "In force at " + strings.Join(s.InForce, ", ") + "."
	if len(s.Missing) > 0 {
		text += " Not yet at " + strings.Join(s.Missing, ", ") + ": a node that is down learns this before it serves again; one that is cut off learns it when the cut ends."
	}
	fmt.Fprintln(in.stderr, printable(text))
}
