package token

import (
	"maps"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/usage"
)

// A Use is the latest use of a token. Nodes store and exchange its JSON.
type Use struct {
	Name        string    `json:"name"`
	Fingerprint string    `json:"fingerprint"`
	Time        time.Time `json:"time"` // zero if none is known
	From        string    `json:"from"`
	// Lasting means that the token is known to be more than short-lived. Releases up to 0.6 ignore it.
	Lasting bool `json:"lasting,omitempty"`
}

// NoteUse notes that a token was accepted. It does so at most once a second, and only then calls from.
func (t *Tokens) NoteUse(token *Token, from func() string) {
	now := t.now()
	if last, used := t.uses.Load(token.Name); !used || now.Sub(last.(Use).Time).Abs() >= time.Second {
		t.uses.Store(token.Name, Use{token.Name, token.SHA256.Fingerprint(), now.UTC(), from(), t.isLasting(token)})
	}
}

func (t *Tokens) now() time.Time {
	if t.Now == nil {
		return time.Now()
	}
	return t.Now()
}

// useOf ignores the uses of an earlier token with the same name.
func (t *Tokens) useOf(token *Token) Use {
	none := Use{Name: token.Name, Fingerprint: token.SHA256.Fingerprint()}
	if last, used := t.uses.Load(token.Name); used && last.(Use).Fingerprint == none.Fingerprint {
		return last.(Use)
	}
	return none
}

// Uses returns an element for each token, sorted by name.
func (t *Tokens) Uses() (uses []Use) {
	tokens := t.inUse().Tokens
	for _, name := range slices.Sorted(maps.Keys(tokens)) {
		uses = append(uses, t.useOf(tokens[name]))
	}
	return uses
}

// LearnUses takes the later ones of the uses from disk or from another node. A time from a wrong clock would hide all
// real uses, so none may lie in the future.
func (t *Tokens) LearnUses(uses []Use) {
	tokens, limit := t.inUse().Tokens, t.now().Add(time.Minute)
	for _, u := range uses {
		token := tokens[u.Name]
		if token == nil || u.Fingerprint != token.SHA256.Fingerprint() || !u.Time.Before(limit) {
			continue
		}
		known := t.useOf(token)
		merged := known
		if u.Time.After(known.Time) {
			merged = u
		}
		merged.Lasting = known.Lasting || u.Lasting
		if merged != known {
			t.uses.Store(u.Name, merged)
		}
	}
}

// shortLife is the longest TTL of a short-lived token: a day, and an hour for the clock of the machine that made it.
const shortLife = 25 * time.Hour

// isLasting tells a service's token from a job's. The policy does not say when a token was made. So a token near its
// end is short-lived, unless it was used while the end was far.
func (t *Tokens) isLasting(token *Token) bool {
	return token.Expires.IsZero() || token.Expires.Sub(t.now()) > shortLife || t.useOf(token).Lasting
}

// Lasting returns the names of the tokens that are not short-lived, sorted. t may be nil.
func (t *Tokens) Lasting() (names []string) {
	for name, token := range t.inUse().Tokens {
		if t.isLasting(token) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// LabelOf implements usage.Meter.LabelOf. t may be nil.
func (t *Tokens) LabelOf(name string) string {
	switch token := t.inUse().Tokens[name]; {
	case t != nil && t.Node != nil && t.Node.Name == name:
		return name
	case token == nil:
		return usage.OtherTokens
	case !t.isLasting(token):
		return usage.ShortLived
	}
	return name
}

// inUseFor is how long a token counts as in use after a request.
const inUseFor = 24 * time.Hour

// Ending returns the tokens that need a successor: they are in use, have an end ahead, and are not short-lived.
func (t *Tokens) Ending() (list []*Token) {
	for _, token := range t.inUse().Tokens {
		isInUse := t.now().Sub(t.useOf(token).Time) < inUseFor
		if isInUse && token.Expires.After(t.now()) && t.isLasting(token) {
			list = append(list, token)
		}
	}
	return list
}
