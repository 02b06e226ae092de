package access

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/base/release"
	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/errcode"
)

// spreadTimeout is how long a change waits for the nodes that are up.
const spreadTimeout = 5 * time.Second

var errChanged = errors.New("the policy has changed since it was read")

// Replace makes next the policy, provided that the present one has this serial. See policy.Policy.Succeed.
func (h *Holder) Replace(ctx context.Context, by string, serial uint64, next *policy.Policy, revive bool) (apitypes.Spread, error) {
	var leftOut []string
	spread, err := h.change(ctx, by, func(held *heldPolicy, members []Member) (_ string, err error) {
		if !held.Held() || held.Serial != serial {
			return "", errChanged
		}
		if i := slices.IndexFunc(members, func(m Member) bool { return m.Level < release.Restoring }); i >= 0 && next.Restoring {
			return "", fmt.Errorf("%s runs an older release, which cannot keep clients out: upgrade it", members[i].Name)
		}
		p := *next
		if leftOut, err = p.Succeed(held.policy, revive); err != nil {
			return "", err
		}
		if now, isAgreed := h.config.Now(); isAgreed {
			return p.Fit(held.policy, now)
		}
		return p.Fit(held.policy, time.Time{}) // a wrong clock must not remove tokens
	})
	spread.LeftOut = leftOut
	return spread, err
}

// Adopt swaps equal for equal at each node, so no request fails, and nothing opens.
func (h *Holder) Adopt(ctx context.Context, by string) (apitypes.Spread, error) {
	return h.change(ctx, by, func(held *heldPolicy, members []Member) (string, error) {
		if held.Held() {
			return held.Text, nil
		}
		own := h.ownPolicy()
		if own.IsHuge() {
			return "", fmt.Errorf("the token file of %s: %w", h.config.Name, token.ErrTooLarge)
		}
		for _, t := range own.Sorted() {
			if err := t.Validate(); err != nil { // its grants were misread, and left out
				return "", fmt.Errorf("the token file of %s: %w", h.config.Name, err)
			}
		}
		if err := h.checkOwnSettings(members, h.describeOwn(), "those of "+h.config.Name); err != nil {
			return "", err
		}
		if _, err := own.Succeed(&policy.Policy{Revoked: held.Revoked}, true); err != nil {
			return "", err
		}
		text, err := own.Fit(&policy.Policy{}, time.Time{})
		if err == nil {
			_, err = policy.Parse([]byte(text)) // for its limits
		}
		return text, err
	})
}

// Drop also swaps equal for equal. A node that has not saved the drop could not be downgraded, so that is a failure.
func (h *Holder) Drop(ctx context.Context, by string) (apitypes.Spread, error) {
	return h.change(ctx, by, func(held *heldPolicy, members []Member) (string, error) {
		if !held.Held() {
			return "", nil
		}
		if held.policy.Restoring {
			return "", policy.ErrRestoring
		}
		return "", h.checkOwnSettings(members, describeSettings(held.policy, h.now()), "the policy")
	})
}

// removeExpired removes the tokens that ended long ago. Any change does that, too. This waits an hour longer, so it
// makes at most one change an hour.
func (h *Holder) removeExpired(ctx context.Context) {
	held := h.inForce.Load()
	if len(held.ends) > 0 && h.now().Sub(held.ends[0]) > policy.ExpiredKept+time.Hour {
		_, _ = h.Replace(ctx, policy.ByExpiry, held.Serial, held.policy, true) // after a failure, the next call tries again
	}
}

// checkOwnSettings returns an error unless all members are up, can hold a policy, and have the wanted settings.
func (h *Holder) checkOwnSettings(members []Member, want apitypes.OwnSettings, wanted string) error {
	settings := h.config.Cluster.OwnSettings()
	var problems []string
	for _, m := range members {
		switch own, answered := settings[m.Node]; {
		case m.Level < release.Policy:
			problems = append(problems, m.Name+" runs an older release: upgrade it")
		case !answered:
			problems = append(problems, m.Name+" does not answer: all nodes must be up")
		case own.Tokens == apitypes.TokensAwaitRestart:
			problems = append(problems, "the setting token-file of "+m.Name+" has changed since its start: restart it")
		case own.Tokens == "" && want.Tokens == "" && own.Required != want.Required:
			problems = append(problems, fmt.Sprintf("%s has require-tokens: %t, unlike %s", m.Name, own.Required, wanted))
		case own.Tokens == "" && want.Tokens != "" && own.Required:
			problems = append(problems, m.Name+" has no -token-file, so it would serve nobody, and with an older release everybody")
		case own.Tokens == "" && want.Tokens != "":
			problems = append(problems, m.Name+" has no -token-file, so it would serve everybody")
		case own.Tokens != want.Tokens:
			problems = append(problems, fmt.Sprintf("the tokens in the -token-file of %s differ from %s", m.Name, wanted))
		case own.Rules != want.Rules:
			problems = append(problems, fmt.Sprintf("the rules in the settings of %s differ from %s", m.Name, wanted))
		}
	}
	if problems != nil {
		return errors.New(strings.Join(problems, "; "))
	}
	return nil
}

// change stores the text that edit makes of the present policy, and waits until the nodes have it. If the text is the
// same, it only waits. So a client may repeat a change whose outcome it does not know.
func (h *Holder) change(ctx context.Context, by string, edit func(*heldPolicy, []Member) (string, error)) (apitypes.Spread, error) {
	var editErr error
	err := h.config.Cluster.Update(ctx, func(_ []byte, members []Member) ([]byte, error) {
		held := h.inForce.Load()
		text, err := edit(held, members)
		if editErr = err; err != nil || text == held.Text {
			return nil, err
		}
		next := held.Next(text, by, h.now())
		if !next.Held() {
			next.Revoked = held.policy.Revoked
		}
		return next.Encode(), nil
	})
	switch _, isUnknown := errors.AsType[*errcode.Error](err); {
	case err == nil:
		return h.awaitSpread(ctx)
	case errors.Is(err, errChanged):
		err = errcode.Errorf(errcode.PreconditionFailed, "%v; nothing was changed", err)
	case isUnknown:
	case editErr != nil:
		err = errcode.Errorf(errcode.CommandFailed, "%v; nothing was changed", err)
	default:
		err = errcode.Errorf(errcode.Unavailable, "%v; nothing was changed", err)
	}
	return apitypes.Spread{}, err
}

// awaitSpread waits until all nodes that are up have saved this node's policy.
func (h *Holder) awaitSpread(ctx context.Context) (apitypes.Spread, error) {
	record := h.inForce.Load().Record
	ctx, cancel := context.WithTimeout(ctx, spreadTimeout)
	defer cancel()
	for {
		spread, isFinal, err := judgeSpread(h.config.Cluster.Members(), record)
		if isFinal || sleep.For(ctx, waitInterval) != nil {
			return spread, err
		}
	}
}

// judgeSpread returns an error unless a majority has saved the record, of the members that a starting node asks. A drop
// needs all members. isFinal means that nothing is left to wait for.
func judgeSpread(members []Member, record policy.Record) (s apitypes.Spread, isFinal bool, err error) {
	asked, saved, waiting := 0, 0, false
	for _, m := range members {
		if m.InForce >= record.Serial {
			s.InForce = append(s.InForce, m.Name)
		} else {
			s.Missing = append(s.Missing, m.Name)
		}
		waiting = waiting || m.Up && m.Saved < record.Serial
		if m.Counts || !record.Held() {
			asked++
			if m.Saved >= record.Serial {
				saved++
			}
		}
	}
	slices.Sort(s.InForce)
	slices.Sort(s.Missing)
	if saved == asked || saved > asked/2 && record.Held() {
		return s, !waiting, nil
	}
	return s, false, errcode.Errorf(errcode.OutcomeUnknown, "the change is in force at %s, but only %d of %d nodes have saved it: check the nodes and their disks, and repeat the command",
		strings.Join(s.InForce, ", "), saved, asked)
}
