package access

import (
	"crypto/sha256"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/rules"
)

// own holds what a node does not get from the cluster: the rules of its settings, and the state of its token file.
type own struct {
	rules    atomic.Pointer[rules.Table]
	edited   atomic.Bool // the tokens or rules were changed, although the node ignores them
	fileGone atomic.Bool // the node's next start would have another token file, or none
	cache    atomic.Pointer[ownSettingsCache]
}

// SetOwnRules replaces Config.Rules. It reports whether they are in use.
func (h *Holder) SetOwnRules(t *rules.Table) (inUse bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if old := h.own.rules.Swap(t); !h.Held() {
		h.obey(h.inForce.Load())
	} else if old.Digest() != t.Digest() && len(t.Prefixes()) > 0 {
		h.NoteIgnoredEdit()
	}
	return !h.Held()
}

// NoteIgnoredEdit notes that the node's own tokens or rules have changed, while it obeys the cluster's.
func (h *Holder) NoteIgnoredEdit() {
	h.own.edited.Store(true)
	h.config.Events.IgnoredEdit()
}

// IgnoresEdit reports whether there was such a change.
func (h *Holder) IgnoresEdit() bool { return h.own.edited.Load() }

// ownPolicy returns the node's own tokens and rules as a policy.
func (h *Holder) ownPolicy() *policy.Policy {
	p := &policy.Policy{Open: !h.config.Tokens.IsAlwaysRequired, Rules: *h.own.rules.Load()}
	if file := h.config.Tokens.OfFile(); file != nil {
		p.Open, p.Tokens = false, file.Tokens
	}
	return p
}

// OwnSettings describes ownPolicy for the other nodes. The result is cached, because each status has it.
func (h *Holder) OwnSettings() apitypes.OwnSettings {
	file, table := h.config.Tokens.OfFile(), h.own.rules.Load()
	c := h.own.cache.Load()
	if c == nil || c.file != file || c.rules != table {
		c = &ownSettingsCache{file, table, h.describeOwn()}
		h.own.cache.Store(c)
	}
	switch {
	case h.own.fileGone.Load():
		return apitypes.OwnSettings{Tokens: apitypes.TokensAwaitRestart, Rules: c.Rules}
	case h.config.Tokens.Refused():
		return apitypes.OwnSettings{Tokens: "invalid at " + h.config.Name, Rules: c.Rules}
	}
	return c.OwnSettings
}

func (h *Holder) describeOwn() apitypes.OwnSettings {
	s := describeSettings(h.ownPolicy(), time.Time{})
	if h.config.Tokens.OfFile() == nil { // older releases take any other value for a file
		s.Tokens, s.Required = "", h.config.Tokens.IsAlwaysRequired
	}
	return s
}

type ownSettingsCache struct {
	file  *token.Set
	rules *rules.Table
	apitypes.OwnSettings
}

// describeSettings returns what a node reports whose own settings grant what p grants now.
func describeSettings(p *policy.Policy, now time.Time) (s apitypes.OwnSettings) {
	switch {
	case p.Open:
	case p.IsHuge():
		s.Tokens = "huge"
	default:
		file := p.TokenFile(now)
		s.Tokens = fmt.Sprintf("%.8x", sha256.Sum256([]byte(file)))
		if file == new(policy.Policy).TokenFile(now) {
			s.Tokens = apitypes.NoTokens
		}
	}
	if len(p.Rules.Prefixes()) > 0 {
		s.Rules = p.Rules.Digest()
	}
	return s
}
