package policy

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/rules"
)

func mustParse(t *testing.T, text string) *Policy {
	t.Helper()
	p, err := Parse([]byte(text))
	if err != nil {
		t.Fatalf("%v:\n%s", err, text)
	}
	return p
}

func randomPrefix(rng *rand.Rand) (prefix string) {
	parts := []string{"a", "b/", "ü", " ", "=", ",", "%", "#", ": ", "'", `"`, "- ", "null", "0"}
	for range 1 + rng.IntN(3) {
		prefix += parts[rng.IntN(len(parts))]
	}
	return "x" + prefix + "/"
}

func randomPolicy(t *testing.T, rng *rand.Rand) *Policy {
	p := &Policy{Open: rng.IntN(4) == 0, Tokens: map[string]*token.Token{}}
	for i := range rng.IntN(4) {
		token := &token.Token{Name: fmt.Sprint("t", i), Read: []string{randomPrefix(rng)}, Admin: rng.IntN(2) == 0}
		if token.NewSecret(); rng.IntN(2) == 0 {
			token.Expires = time.Unix(rng.Int64N(1<<32), 0).UTC()
		}
		p.Tokens[token.Name] = token
	}
	for kind, value := range map[string]string{"expire": "=90m,renew", "quota": "=3GiB", "public": ""} {
		texts := map[string]bool{}
		var list []string
		for range rng.IntN(4) {
			if text := rules.Escape(randomPrefix(rng)) + value; !texts[text] {
				texts[text], list = true, append(list, text)
			}
		}
		if err := p.Rules.Set(kind, strings.Join(list, " ")); err != nil {
			t.Fatal(err)
		}
	}
	return p
}

func TestTextIsReadBackHoweverItIsSaved(t *testing.T) {
	for seed := range uint64(300) {
		p := randomPolicy(t, rand.New(rand.NewPCG(seed, 0)))
		text, wide := p.Text(), "\xff\xfe"
		for _, unit := range utf16.Encode([]rune(text)) {
			wide += string([]byte{byte(unit), byte(unit >> 8)})
		}
		for _, saved := range []string{text, "\uFEFF" + strings.ReplaceAll(text, "\n", "\r\n"), wide, strings.TrimSpace(text)} {
			if got := mustParse(t, saved); got.Text() != text || Diff(p, got) != nil || Risks(p, got) != nil {
				t.Fatalf("seed %d: %q is read as %q", seed, saved, got.Text())
			}
		}
	}
}

func TestNoCutTextIsAccepted(t *testing.T) {
	text := randomPolicy(t, rand.New(rand.NewPCG(1, 0))).Text()
	for n := range len(text) - 1 {
		if _, err := Parse([]byte(text[:n])); err == nil {
			t.Errorf("%q is accepted", text[:n])
		}
	}
}

func TestLongestPrefixWinsAmongManyRules(t *testing.T) {
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, 0))
		word := func() string { return fmt.Sprintf("%b", rng.IntN(64)+64)[:1+rng.IntN(7)] }
		var prefixes []string
		for range 20 {
			prefixes = append(prefixes, word())
		}
		prefixes = slices.Compact(slices.Sorted(slices.Values(prefixes)))
		p, k, want := mustParse(t, fmt.Sprintf("public: %q", strings.Join(prefixes, " "))), word(), ""
		for _, prefix := range prefixes {
			if strings.HasPrefix(k, prefix) {
				want = prefix
			}
		}
		if got, _ := p.Rules.Public.For(key.Key(k)); got.Prefix != want {
			t.Fatalf("seed %d: %s gets the rule of %q, want %q", seed, k, got.Prefix, want)
		}
	}
}

func TestRisks(t *testing.T) {
	for _, tc := range []struct{ old, next, want string }{
		{"tokens: {}", "open: true", "without a token"},
		{"expire: a/=2h", "expire: a/=1h", "expire after 1 hour"},
		{"expire: a/=1h", "expire: a/=2h", ""},
		{"expire: a/=1h,renew", "expire: a/=1h", "even if they are read"},
		{"expire: [a/=1h, a/b/=9h]", "expire: a/=1h", `"a/b/" then expire after 1 hour`},
		{"{expire: a/=1h, quota: a/=1GiB}", `{expire: a/=1h, quota: "a/=1GiB,evict"}`, "evicted beyond 1 GiB"},
		{"quota: a/=2GiB", "quota: a/=1GiB", ""},
		{"keep: a/=2d", "tokens: {}", "kept for no time, not 2d"},
		{"public: a/b/", "public: a/", `Everybody may then read keys that begin with "a/"`},
		{"public: a/", "public: a/b/", ""},
	} {
		if got := strings.Join(Risks(mustParse(t, tc.old), mustParse(t, tc.next)), " "); !strings.Contains(got, tc.want) || tc.want == "" && got != "" {
			t.Errorf("from %s to %s: %q, want %q", tc.old, tc.next, got, tc.want)
		}
	}
}

func TestRevokedTokenComesBackOnlyIfRevived(t *testing.T) {
	old := "tokens: {ci: {sha256: " + strings.Repeat("ab", 32) + ", read: ci/}}"
	revoked := mustParse(t, "tokens: {}")
	if _, err := revoked.Succeed(mustParse(t, old), false); err != nil || !revoked.WasRevoked("ci") {
		t.Fatalf("%v: %s", err, revoked.Text())
	}
	for _, revive := range []bool{false, true} {
		renamed := mustParse(t, strings.Replace(old, "ci:", "other:", 1))
		if leftOut, err := renamed.Succeed(revoked, revive); err != nil || (leftOut == nil) != revive || (len(renamed.Tokens) == 1) != revive || renamed.WasRevoked("ci") == revive {
			t.Errorf("revive %v: left out %v, %v: %s", revive, leftOut, err, renamed.Text())
		}
	}
}

func TestChangeBeyondTheLimitsIsRefused(t *testing.T) {
	large, many := &Policy{Tokens: map[string]*token.Token{}}, ""
	for i := range BytesMax / 64 {
		token := &token.Token{Name: fmt.Sprint("t", i), Metrics: true}
		token.NewSecret()
		if large.Tokens[token.Name] = token; i <= prefixesMax {
			many += " " + token.Name
		}
	}
	if _, err := large.Succeed(&Policy{}, false); err == nil || !strings.Contains(err.Error(), "at most 512") {
		t.Errorf("too many tokens: %v", err)
	}
	if _, err := Parse([]byte("public:" + many)); err == nil || !strings.Contains(err.Error(), "at most 2000") {
		t.Errorf("too many rules: %v", err)
	}
}

func FuzzParse(f *testing.F) {
	f.Add("tokens: {ci: {sha256: " + strings.Repeat("ab", 32) + ", read: [ci/], expires: 2030-01-02T03:04:05Z}}\nexpire: ci/=1h,renew\nrevoked: [a 00]")
	f.Add("open: true\npublic: [a%20b/, '=']\nkeep: a/=1d\naudit: a/")
	f.Fuzz(func(t *testing.T, text string) {
		if p, err := Parse([]byte(text)); err == nil && mustParse(t, p.Text()).Text() != p.Text() {
			t.Errorf("%q changes when it is read again", p.Text())
		}
	})
}
