package policy

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"go.yaml.in/yaml/v3"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/rules"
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
	if rng.IntN(4) == 0 {
		return []string{"", "=", "<<", "true", "no", "1e3", "!x", "2024-01-01", "\xff", "a\nb"}[rng.IntN(10)]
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
			if text := cmp.Or(rules.Escape(randomPrefix(rng))+value, "="); !texts[text] {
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
		var data any
		if err := yaml.Unmarshal([]byte(text), &data); err != nil {
			t.Fatal(err)
		}
		byLibrary, _ := yaml.Marshal(data)
		for _, saved := range []string{text, string(byLibrary), "\uFEFF" + strings.ReplaceAll(text, "\n", "\r\n"), wide, strings.TrimSpace(text)} {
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
		p, k, want := mustParse(t, "public: ["+strings.Join(prefixes, ", ")+"]"), word(), ""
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

func withToken(fields string) string {
	return "tokens: {ci: {sha256: " + strings.Repeat("ab", 32) + ", " + fields + "}}"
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
		{withToken("write: ci/"), withToken("write: [ci/, '']"), "The token ci may then write and delete all keys."},
		{"tokens: {}", withToken("read: '', admin: true"), "may then read all keys, and make any token."},
		{withToken("read: ''"), withToken("read: '', write: ci/"), ""},
	} {
		if got := strings.Join(Risks(mustParse(t, tc.old), mustParse(t, tc.next)), " "); !strings.Contains(got, tc.want) || tc.want == "" && got != "" {
			t.Errorf("from %s to %s: %q, want %q", tc.old, tc.next, got, tc.want)
		}
	}
}

func TestChanges(t *testing.T) {
	for _, tc := range []struct{ old, next, want string }{
		{"tokens: {}", withToken("read: a/"), "token ci added"},
		{withToken("read: a/"), withToken("read: b/"), "token ci changed"},
		{withToken("read: a/"), "open: true", "'open: true' added; token ci removed"},
		{"{expire: a/=1h, public: b/}", "{expire: a/=2h, public: b/, keep: a%00/=1d}", `rule -keep for "a\x00/" added; rule -expire for "a/" changed`},
	} {
		if got := strings.Join(Changes(mustParse(t, tc.old), mustParse(t, tc.next)), "; "); got != tc.want {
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
			many += "\n- " + token.Name
		}
	}
	if _, err := large.Fit(&Policy{}, time.Now()); err == nil || !strings.Contains(err.Error(), "at most 512") {
		t.Errorf("too many tokens: %v", err)
	}
	if _, err := Parse([]byte("public:" + many)); err == nil || !strings.Contains(err.Error(), "at most 2000") {
		t.Errorf("too many rules: %v", err)
	}
}

func TestNoTwoTokensGetOneSecret(t *testing.T) {
	twins := func() *Policy {
		p := mustParse(t, withToken("read: ci/"))
		p.Tokens["twin"] = new(*p.Tokens["ci"])
		p.Tokens["twin"].Name = "twin"
		return mustParse(t, p.Text()) // a stored policy may have them
	}
	if _, err := twins().Succeed(mustParse(t, withToken("read: ci/")), false); err == nil || !strings.Contains(err.Error(), "ci and twin have the same sha256") {
		t.Errorf("a new twin: %v", err)
	}
	for _, old := range []*Policy{twins(), {}} {
		if _, err := twins().Succeed(old, false); err != nil {
			t.Errorf("twins of an earlier release block a change, or a restore: %v", err)
		}
	}
}

func TestTokenForEachJobNeverFillsThePolicy(t *testing.T) {
	p, now := mustParse(t, withToken("read: ci/")), time.Unix(1<<31, 0)
	add := func(name string, end time.Time) {
		p.Tokens[name] = &token.Token{Name: name, Metrics: true, Expires: end}
		p.Tokens[name].NewSecret()
	}
	add("old", now.Add(-ExpiredKept))
	add("recent", now.Add(-time.Hour))
	add("running", now.Add(time.Hour))
	if _, err := p.Fit(&Policy{}, now); err != nil || len(p.Tokens) != 3 || p.Tokens["old"] != nil {
		t.Errorf("with room: %v:\n%s", err, p.Text())
	}
	for i := range ExpiredMax {
		add(fmt.Sprint("job", i), now)
		p.Tokens[fmt.Sprint("job", i)].Read = slices.Repeat([]string{strings.Repeat("p", 1000)}, 3)
	}
	if _, err := p.Fit(&Policy{}, now); err != nil || len(p.Tokens) != 2 || p.Tokens["running"] == nil || p.Revoked != nil {
		t.Errorf("without room: %v; %d tokens are left, and %d count as revoked", err, len(p.Tokens), len(p.Revoked))
	}
}

func TestThousandTokensAnHourKeepThePolicySmall(t *testing.T) {
	p, now := mustParse(t, withToken("read: ci/")), time.Unix(1<<31, 0)
	for hour := range 4 {
		now = now.Add(time.Hour)
		for i := range 1000 {
			job := &token.Token{Name: fmt.Sprintf("job-%d-%d", hour, i), Read: []string{"ci/"}, Write: []string{"ci/"}}
			job.Expires = now.Add(time.Duration(i+1) * time.Hour / 1000).Round(time.Second)
			job.NewSecret()
			p.Tokens[job.Name] = job
		}
		if text, err := p.Fit(&Policy{}, now); err != nil || len(text) > BytesMax/2 {
			t.Fatalf("in hour %d the policy has %d bytes: %v", hour, len(text), err)
		}
	}
	if len(p.Tokens) != 1+1000+ExpiredMax || p.Tokens["job-2-999"] == nil || p.Tokens["job-3-0"] == nil {
		t.Errorf("%d tokens are left; want those that work, and the latest that have expired", len(p.Tokens))
	}
}

func TestRevokedJobTokensPushOutNoRevocationThatMatters(t *testing.T) {
	old, now := mustParse(t, withToken("read: ci/")), time.Unix(1<<31, 0)
	for i := range revokedMax + 1 {
		job := &token.Token{Name: fmt.Sprint("job", i), Metrics: true, Expires: now}
		job.NewSecret()
		old.Tokens[job.Name] = job
	}
	next := &Policy{}
	if _, err := next.Succeed(old, false); err != nil {
		t.Fatal(err)
	}
	if text, err := next.Fit(old, now); err != nil || len(next.Revoked) != revokedMax || !mustParse(t, text).WasRevoked("ci") {
		t.Errorf("%v; %d revocations are remembered, from %s on", err, len(next.Revoked), next.Revoked[0])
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
