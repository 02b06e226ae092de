package node

import (
	"context"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/api/apitypes"
	"github.com/estorajed/estorajed/internal/rules"
)

// This file has what a node does not get from the cluster: its own token, its token file and the rules of its flags.

// initTokens makes the node's own token. No other name begins with @. A full disk must not keep the node from starting.
func (n *Node) initTokens() {
	if n.config.Tokens == nil {
		n.config.Tokens = &token.Tokens{}
	}
	t := n.config.Tokens
	t.Now = n.now
	t.Node = &token.Token{Name: "@" + n.identity.Name, Read: token.Prefixes{""}, Write: token.Prefixes{""}, Metrics: true, Admin: true}
	if err := n.config.Directory.SaveToken(n.config.LocalAddresses, t.Node.NewSecret()); err != nil {
		n.logger.Warn("commands on this machine need a token until the next start", "error", err)
	}
}

// now returns the time by the median of the nodes' clocks, as far as it is known.
func (n *Node) now() time.Time {
	now, _ := n.clock.Now()
	return now
}

// watchTokenFile reloads the token file, if there is one, until ctx ends.
func (n *Node) watchTokenFile(ctx context.Context) error {
	tokens := n.config.Tokens
	if tokens.OfFile() == nil {
		return nil
	}
	advise := func() {
		for _, advice := range tokens.Advice() {
			n.logger.Warn("a prefix in the token file may be a mistake", "advice", advice)
		}
	}
	if advise(); tokens.Count() == 0 && !n.policy.Held() {
		n.logger.Warn("the token file has no tokens, so no client can use this node: make one with 'estorajed token'")
	}
	tokens.Watch(ctx, func(count int, err error) {
		switch {
		case n.policy.Held():
			n.noteIgnoredEdit()
		case err != nil:
			n.logger.Error("the token file has changed but cannot be loaded; the previous tokens stay in use", "error", err)
		default:
			n.server.Regrant()
			n.logger.Info("the token file was read again", "tokens", count)
			advise()
		}
	})
	return nil
}

// SetRules changes the node's own rules for prefixes; see Config.Rules. It reports whether they are in use.
func (n *Node) SetRules(t rules.Table) (inUse bool) {
	h := &n.policy
	h.mu.Lock()
	defer h.mu.Unlock()
	if old := h.ownRules.Swap(&t); !h.Held() {
		h.obey(h.inForce.Load())
	} else if old.Digest() != t.Digest() && len(t.Prefixes()) > 0 {
		n.noteIgnoredEdit()
	}
	return !h.Held()
}

const ignoredEdit = "the node's token file or rules have changed, but the cluster holds the tokens and rules, so that has no effect: " +
	"use 'estorajed revoke' and 'estorajed rule'; then write {} into its token file, remove its rules, and restart it"

func (n *Node) noteIgnoredEdit() {
	n.policy.ownEdit.Store(true)
	n.logger.Warn(ignoredEdit)
}

// tokenProblem says why an edit of the node's own tokens has had no effect, or returns "".
func (n *Node) tokenProblem() string {
	switch {
	case n.policy.ownEdit.Load():
		return ignoredEdit
	case n.config.Tokens.Refused() && !n.policy.Held():
		return "the token file has changed but cannot be loaded, so the previous tokens stay in use; the node cannot restart with this file: see the log"
	}
	return ""
}

// ownPolicy returns the node's own tokens and rules as a policy.
func (n *Node) ownPolicy() *policy.Policy {
	p := &policy.Policy{Open: true, Rules: *n.policy.ownRules.Load()}
	if file := n.config.Tokens.OfFile(); file != nil {
		p.Open, p.Tokens = false, file.Tokens
	}
	return p
}

// ownSettings describes ownPolicy for the other nodes. The result is cached, because each status has it.
func (n *Node) ownSettings() apitypes.OwnSettings {
	file, table := n.config.Tokens.OfFile(), n.policy.ownRules.Load()
	c := n.ownSettingsCache.Load()
	if c == nil || c.file != file || c.rules != table {
		c = &ownSettingsCache{file, table, describeSettings(n.ownPolicy(), time.Time{})}
		n.ownSettingsCache.Store(c)
	}
	switch {
	case n.policy.ownGone.Load():
		return apitypes.OwnSettings{Tokens: apitypes.TokensAwaitRestart, Rules: c.Rules}
	case n.config.Tokens.Refused():
		return apitypes.OwnSettings{Tokens: "invalid at " + n.identity.Name, Rules: c.Rules}
	}
	return c.OwnSettings
}

type ownSettingsCache struct {
	file  *token.Set
	rules *rules.Table
	apitypes.OwnSettings
}

// describeSettings returns what a node reports whose own settings grant what p grants now.
func describeSettings(p *policy.Policy, now time.Time) (s apitypes.OwnSettings) {
	switch file := p.TokenFile(now); {
	case p.Open:
	case file == new(policy.Policy).TokenFile(now):
		s.Tokens = apitypes.NoTokens
	default:
		s.Tokens = fmt.Sprintf("%.8x", sha256.Sum256([]byte(file)))
	}
	if len(p.Rules.Prefixes()) > 0 {
		s.Rules = p.Rules.Digest()
	}
	return s
}
