package token

import (
	"maps"
	"slices"
	"time"
)

// A Use is the latest use of a token. Nodes store and exchange its JSON.
type Use struct {
	Name        string    `json:"name"`
	Fingerprint string    `json:"fingerprint"`
	Time        time.Time `json:"time"` // zero if none is known
	From        string    `json:"from"`
}

// NoteUse notes that a token was accepted. It does so at most once a second, and only then calls from.
func (t *Tokens) NoteUse(token *Token, from func() string) {
	now := t.now()
	if last, used := t.uses.Load(token.Name); !used || now.Sub(last.(Use).Time).Abs() >= time.Second {
		t.uses.Store(token.Name, Use{token.Name, token.SHA256.Fingerprint(), now.UTC(), from()})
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
		if token := tokens[u.Name]; token != nil {
			if known := t.useOf(token); u.Fingerprint == known.Fingerprint && u.Time.After(known.Time) && u.Time.Before(limit) {
				t.uses.Store(u.Name, u)
			}
		}
	}
}

// inUseFor is how long a token counts as in use after a request.
const inUseFor = 24 * time.Hour

// Ending returns the tokens that have an end, and are in use.
func (t *Tokens) Ending() (list []*Token) {
	for _, token := range t.inUse().Tokens {
		if !token.Expires.IsZero() && t.now().Sub(t.useOf(token).Time) < inUseFor {
			list = append(list, token)
		}
	}
	return list
}
