package policy

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/access/token"
)

func TestAmbiguousPolicyIsRefusedWithLineAndSpelling(t *testing.T) {
	ci := "tokens:\n  ci:\n    sha256: " + strings.Repeat("ab", 32) + "\n    "
	for text, want := range map[string]string{
		ci + "write:\n    - ci/\n    - !ci/release/":              "line 6: ! excludes nothing",
		ci + "write:\n    - ci/\n    - ! ci/release/":             "line 6: ! excludes nothing",
		ci + "write: [ci/, !ci/release/]":                         "line 4 has a !, but a prefix has no wildcards and no exclusions",
		ci + "write: !terraform/":                                 "line 4: ! excludes nothing",
		ci + "write: !not [terraform/]":                           "line 4: ! excludes nothing",
		ci + "write: >":                                           `line 4: a prefix is missing: write "" for all keys`,
		ci + "write: no":                                          "line 4: no would be a prefix here: write [] for no keys",
		ci + "write: *":                                           "line 4 has a *",
		ci + "write: {ci/: true}":                                 "line 4: write a list of prefixes",
		ci + "admin: maybe":                                       "line 4: write 'admin: true' or 'admin: false'",
		ci + "admin: true\n    expires: 90d":                      "line 5: write 'expires' as a date, such as 2027-03-28",
		ci + "admin: true\n    expires: 2027-03-28 12:00:00 XYZT": "line 5: write 'expires' as a date",
		ci + "admin: true\n    expires: 0001-01-01":               "line 5: write 'expires' as a date",
		ci + "read: /ci/":                                         `line 2: the token ci has the prefix "/ci/", but keys have no leading slash`,
		"tokens: [ci]":                                            "line 1: write each token as 'NAME:'",
		"tokens: &a {<<: *a}":                                     "line 1: write each token as 'NAME:'",
		"- tokens":                                                "line 1: write a policy as",
		"open: 1":                                                 "line 1: write 'open: true'",
		"public:\n- \"reports/Press kits/\"":                      `line 2: "reports/Press kits/" would be split at its space or comma: for one prefix, write "reports/Press%20kits/"`,
		"public: a/,b/":                                           `write "a/%2Cb/"; for several, write one item for each`,
		"public: ['Press ']":                                      `write "Press%20"`,
		"audit: a\u00a0b/":                                        `write "a%C2%A0b/"`,
		"public:\n- docs/\n- !docs/private/":                      "line 3: ! excludes nothing",
		"public:\n- docs/\n- '!docs/private/'":                    "line 3: ! excludes nothing",
		"public:\n- reports/Press #1/":                            `line 2: # begins a comment, so the prefix would be only "reports/Press"`,
		"public:\n- reports/Press #1":                             "line 2: # begins a comment",
		"public: false":                                           "line 1: false would be a prefix here",
		"public: ['']":                                            `line 1: a prefix is missing: write "=" for all keys`,
		"public:\n- a/\n- a/":                                     "line 3: public: the prefix \"a/\" has a rule already, at line 2",
		"quota:\n- my files/=1GiB":                                `write "my%20files/=1GiB"`,
		"keep:\n  config/: 30d":                                   `line 2: write each rule as one item of a list: "- config/=30d"`,
		"keep:\n- a/=1d\n- config/=30":                            "line 3: keep: \"config/=30\": a time needs a unit",
	} {
		if _, err := Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s\ngives %v\nwant  %s", text, err, want)
		}
	}
}

func TestEachSpellingOfADateIsRead(t *testing.T) {
	want := time.Date(2027, 3, 28, 0, 0, 0, 0, time.UTC)
	for _, text := range []string{
		"2027-03-28", "2027-3-28 0:00", "2027-03-28T00:00:00Z", "2027-03-28 00:00:00 UTC", "2027-03-28 02:00:00+02:00", "2027-03-28 00:00:00.000000000 Z",
		"2027-03-28T00:00:00.000Z", "! '2027-03-28 00:00:00+00:00'", "!!timestamp '2027-03-28 00:00:00'", "2027-03-28 05:30:00 +0530", "2027-03-27 21:00:00 -03",
		want.Local().Format(token.EndLayout),
	} {
		if got := mustParse(t, withToken("admin: true, expires: "+text)).Tokens["ci"].Expires; !got.Equal(want) {
			t.Errorf("%s is read as %v", text, got)
		}
	}
	if got := mustParse(t, withToken("admin: true, expires: never")).Tokens["ci"].Expires; !got.IsZero() {
		t.Errorf("never is read as %v", got)
	}
}

func TestEarlierSpellingsKeepTheirMeaning(t *testing.T) {
	hash := func(digits string) string { return "sha256: " + strings.Repeat(digits, 32) }
	for old, want := range map[string]string{
		"public:\n  - =":                    `public: ["="]`,
		"expire: [a/=1h,renew, b/=2h]":      "expire: ['a/=1h,renew', b/=2h]",
		"quota: a/=1 GiB b/=2GiB":           "quota: [a/=1GiB, b/=2GiB]",
		withToken("read: [Press kits/, =]"): withToken(`read: ["Press kits/", "="]`),
		"tokens:\n  a: &a {" + hash("aa") + ", read: a/}\n  b: {<<: *a, " + hash("bb") + "}": "tokens: {a: {" + hash("aa") + ", read: a/}, b: {" + hash("bb") + ", read: a/}}",
	} {
		if got, want := mustParse(t, old).Text(), mustParse(t, want).Text(); got != want {
			t.Errorf("%s is read as\n%s", old, got)
		}
	}
	if text := mustParse(t, "public: [=]").Text(); !strings.Contains(text, `- "="`) {
		t.Errorf("libraries of YAML 1.1 cannot load a bare =:\n%s", text)
	}
}

func TestSmallFileTakesLittleMemory(t *testing.T) {
	var lists strings.Builder
	lists.WriteString("tokens:\n  first: {sha256: " + strings.Repeat("ab", 32) + ", read: &shared [" + strings.Repeat("p/, ", 2000) + "]}\n")
	var merges strings.Builder
	merges.WriteString("tokens:\n  <<:\n  - &m0 {}\n")
	for i := range 1500 {
		fmt.Fprintf(&lists, "  t%d: {sha256: %064x, read: *shared}\n", i, i+1)
		fmt.Fprintf(&merges, "  - &m%d {<<: [*m%d, *m%[2]d]}\n", i+1, i)
	}
	for _, text := range []string{lists.String(), merges.String()} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := Parse([]byte(text))
		runtime.ReadMemStats(&after)
		if used := after.TotalAlloc - before.TotalAlloc; !errors.Is(err, token.ErrTooLarge) || used > 32<<20 {
			t.Errorf("%d bytes take %d MiB, and give %v", len(text), used>>20, err)
		}
	}
}
