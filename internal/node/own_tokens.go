package node

import (
	"context"
	"time"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/model/rules"
)

// This file has what a node does not get from the cluster: its own token, its token file and the rules of its flags.

// initTokens makes the node's own token. No other name begins with @. A full disk must not keep the node from starting.
func (n *Node) initTokens() {
	if n.config.Tokens == nil {
		n.config.Tokens = &token.Tokens{}
	}
	t := n.config.Tokens
	t.Now, t.IsAlwaysRequired = n.now, n.config.RequireTokens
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
		if n.config.RequireTokens && !n.policy.Held() && (n.config.Auto == nil || n.parts.Load() != nil) {
			n.logger.Warn("this node needs tokens, but has neither a policy nor a token file, so only root can use it",
				"hint", "if its data directory was lost or is not mounted, stop it; to go on with this one, run 'sudo estorajed policy adopt'; only -require-tokens=false opens it")
		}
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
			n.policy.NoteIgnoredEdit()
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
func (n *Node) SetRules(t rules.Table) (inUse bool) { return n.policy.SetOwnRules(&t) }

const ignoredEdit = "the node's token file or rules have changed, but the cluster holds the tokens and rules, so that has no effect: " +
	"use 'estorajed revoke' and 'estorajed rule'; then write {} into its token file, remove its rules, and restart it"

// tokenProblem says why an edit of the node's own tokens has had no effect, or returns "".
func (n *Node) tokenProblem() string {
	switch {
	case n.policy.IgnoresEdit():
		return ignoredEdit
	case n.config.Tokens.Refused() && !n.policy.Held():
		return "the token file has changed but cannot be loaded, so the previous tokens stay in use; the node cannot restart with this file: see the log"
	}
	return ""
}
