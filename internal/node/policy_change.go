package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/api/apitypes"
	"github.com/estorajed/estorajed/internal/api/errcode"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/release"
	"github.com/estorajed/estorajed/internal/sleep"
)

// spreadTimeout is how long a change waits for the nodes that are up.
const spreadTimeout = 5 * time.Second

var errChanged = errors.New("the policy has changed since it was read")

func (h *policyHolder) Replace(ctx context.Context, by string, serial uint64, next *policy.Policy, revive bool) (apitypes.Spread, error) {
	var leftOut []string
	spread, err := h.change(ctx, by, func(held *heldPolicy, _ []cluster.Member) (_ string, err error) {
		if !held.Held() || held.Serial != serial {
			return "", errChanged
		}
		p := *next
		leftOut, err = p.Succeed(held.policy, revive)
		return p.Text(), err
	})
	spread.LeftOut = leftOut
	return spread, err
}

// Adopt swaps equal for equal at each node, so no request fails, and nothing opens.
func (h *policyHolder) Adopt(ctx context.Context, by string) (apitypes.Spread, error) {
	return h.change(ctx, by, func(held *heldPolicy, members []cluster.Member) (string, error) {
		if held.Held() {
			return held.Text, nil
		}
		own := h.node.ownPolicy()
		if err := h.checkOwnSettings(members, describeSettings(own, time.Time{}), "those of "+h.node.identity.Name); err != nil {
			return "", err
		}
		if _, err := own.Succeed(&policy.Policy{Revoked: held.Revoked}, true); err != nil {
			return "", err
		}
		_, err := policy.Parse([]byte(own.Text())) // for its limits
		return own.Text(), err
	})
}

// Drop also swaps equal for equal. A node that has not saved the drop could not be downgraded, so that is a failure.
func (h *policyHolder) Drop(ctx context.Context, by string) (apitypes.Spread, error) {
	return h.change(ctx, by, func(held *heldPolicy, members []cluster.Member) (string, error) {
		if !held.Held() {
			return "", nil
		}
		return "", h.checkOwnSettings(members, describeSettings(held.policy, h.node.now()), "the policy")
	})
}

// checkOwnSettings returns an error unless all members are up, can hold a policy, and have the wanted settings.
func (h *policyHolder) checkOwnSettings(members []cluster.Member, want apitypes.OwnSettings, wanted string) error {
	n := h.node
	reports := n.askForReports()
	reports[n.identity.Node] = n.selfReport(n.status())
	var problems []string
	for _, m := range members {
		r, answered := reports[m.Node]
		switch own := r.Status.Own; {
		case m.Level < release.Policy:
			problems = append(problems, m.Name+" runs an older release: upgrade it")
		case !answered:
			problems = append(problems, m.Name+" does not answer: all nodes must be up")
		case own.Tokens == apitypes.TokensAwaitRestart:
			problems = append(problems, "the setting token-file of "+m.Name+" has changed since its start: restart it")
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
func (h *policyHolder) change(ctx context.Context, by string, edit func(*heldPolicy, []cluster.Member) (string, error)) (apitypes.Spread, error) {
	var editErr error
	err := h.node.cluster.UpdatePolicy(ctx, func(_ []byte, members []cluster.Member) ([]byte, error) {
		held, text := h.inForce.Load(), ""
		if text, editErr = edit(held, members); editErr != nil || text == held.Text {
			return nil, editErr
		}
		next := held.Next(text, by, h.node.now())
		if !next.Held() {
			next.Revoked = held.policy.Revoked
		}
		return next.Encode(), nil
	})
	switch {
	case err == nil:
		return h.awaitSpread(ctx)
	case errors.Is(err, errChanged):
		err = errcode.Errorf(errcode.PreconditionFailed, "%v; nothing was changed", err)
	case errors.Is(err, cluster.ErrUnconfirmed):
		err = errcode.Errorf(errcode.OutcomeUnknown, "%v", err)
	case editErr != nil:
		err = errcode.Errorf(errcode.CommandFailed, "%v; nothing was changed", err)
	default:
		err = errcode.Errorf(errcode.Unavailable, "%v; nothing was changed", err)
	}
	return apitypes.Spread{}, err
}

// awaitSpread waits until all nodes that are up have saved this node's policy. It fails unless a majority has, of those
// that a starting node asks.
func (h *policyHolder) awaitSpread(ctx context.Context) (s apitypes.Spread, err error) {
	n, held := h.node, h.inForce.Load()
	ctx, cancel := context.WithTimeout(ctx, spreadTimeout)
	defer cancel()
	for {
		view := n.view.Load()
		reports, asked, saved, waiting := n.reports(view), 0, 0, false
		s = apitypes.Spread{}
		for _, m := range slices.SortedFunc(slices.Values(view.Members), func(a, b cluster.Member) int { return strings.Compare(a.Name, b.Name) }) {
			r, isUp := reports[m.Node]
			if waiting = waiting || isUp && r.SavedPolicy < held.Serial; r.Policy >= held.Serial {
				s.InForce = append(s.InForce, m.Name)
			} else {
				s.Missing = append(s.Missing, m.Name)
			}
			if view.Counts(m) || !held.Held() {
				if asked++; r.SavedPolicy >= held.Serial {
					saved++
				}
			}
		}
		enough := saved == asked || saved > asked/2 && held.Held()
		if enough && !waiting || sleep.For(ctx, peerPollInterval) != nil {
			if !enough {
				err = errcode.Errorf(errcode.OutcomeUnknown, "the change is in force at %s, but only %d of %d nodes have saved it: check the nodes and their disks, and repeat the command",
					strings.Join(s.InForce, ", "), saved, asked)
			}
			return s, err
		}
	}
}
