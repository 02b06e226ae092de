package token

import (
	"fmt"
	"testing"
	"time"
)

func TestOnlyTrueUsesAreLearned(t *testing.T) {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	tokens, ci, former := &Tokens{Now: func() time.Time { return now }}, &Token{Name: "ci"}, &Token{Name: "ci"}
	ci.NewSecret()
	former.NewSecret()
	tokens.Hold(&Set{Tokens: map[string]*Token{"ci": former}})
	tokens.NoteUse(former, func() string { return "former" })
	tokens.Hold(&Set{Tokens: map[string]*Token{"ci": ci}})
	use := func(of *Token, ago time.Duration, from string) Use {
		return Use{"ci", of.SHA256.Fingerprint(), now.Add(-ago), from, false}
	}
	for _, tc := range []struct {
		learned Use
		want    string
	}{
		{use(former, 0, "former"), ""},
		{use(ci, time.Hour, "first"), "first"},
		{use(ci, 2*time.Hour, "earlier"), "first"},
		{use(ci, -time.Hour, "wrong clock"), "first"},
		{use(ci, time.Second, "later"), "later"},
	} {
		tokens.LearnUses([]Use{tc.learned, {Name: "stranger", Time: now}})
		if got := tokens.Uses(); len(got) != 1 || got[0].From != tc.want {
			t.Errorf("after %s: %+v, want one from %q", tc.learned.From, got, tc.want)
		}
	}
}

func TestOnlyLastingTokensHaveSeriesUntilTheirEnd(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	set := &Set{Tokens: map[string]*Token{}}
	for name, ttl := range map[string]time.Duration{"hour": time.Hour, "day": day + time.Second, "shop": 90 * day} {
		set.Tokens[name] = &Token{Name: name, Expires: now.Add(ttl)}
	}
	start := func() *Tokens {
		tokens := &Tokens{Now: func() time.Time { return now }}
		tokens.Hold(set)
		return tokens
	}
	use := func(tokens *Tokens) {
		for _, token := range set.Tokens {
			tokens.NoteUse(token, func() string { return "" })
		}
	}
	check := func(when string, tokens *Tokens, ending int) {
		got := fmt.Sprintf("%v %s %s %s", tokens.Lasting(), tokens.LabelOf("shop"), tokens.LabelOf("day"), tokens.LabelOf("gone"))
		if want := "[shop] shop (short-lived) *"; got != want || len(tokens.Ending()) != ending {
			t.Errorf("%s: %s, and %d are ending; want %s, and %d", when, got, len(tokens.Ending()), want, ending)
		}
	}
	first := start()
	check("before any use", first, 0)
	use(first)
	check("in use", first, 1)

	now = now.Add(90*day - time.Hour)
	second := start()
	use(second)
	second.LearnUses(first.Uses())
	check("in the last hour, at a new node", second, 1)
	now = now.Add(time.Hour)
	check("after the end", second, 0)
}

func TestRefusalNamesTheTokenAndNeverASecret(t *testing.T) {
	ended, revoked := &Token{Name: "a_b", Expires: time.Unix(1, 0)}, &Token{Name: "old"}
	endedSecret, revokedSecret := ended.NewSecret(), revoked.NewSecret()
	tokens := &Tokens{Now: time.Now}
	tokens.Hold(&Set{Tokens: map[string]*Token{ended.Name: ended}, Revoked: []string{"old " + revoked.SHA256.Fingerprint()}})
	digits := revokedSecret[len(revokedSecret)-secretDigits:]
	for sent, want := range map[string]Refusal{
		endedSecret:                       {"a_b", Expired},
		revokedSecret:                     {"old", Revoked},
		(&Token{Name: "old"}).NewSecret(): {"old", Unknown},
		"esto_other_" + digits:            {"other", Unknown},
		revokedSecret + revokedSecret:     {},
		"esto_a\nb_" + digits:             {},
		"esto_" + digits:                  {},
		"password":                        {},
	} {
		if got := tokens.Refusal(sent); got != want {
			t.Errorf("%q: %v, want %v", sent, got, want)
		}
	}
}
