package rules

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

func TestRulesAreQuestionedAndEchoed(t *testing.T) {
	for _, tc := range []struct{ flag, text, doubt, meaning string }{
		{"keep", "state/=90", "state/=90s; for days, write state/=90d", "kept for 1 minute 30 seconds"},
		{"keep", "state/=3m", "minutes, not months", "kept for 3 minutes"},
		{"keep", "state/=3min a/=none", "", "kept for 3 minutes"},
		{"keep", "state/=2 weeks", "", "kept for 14 days"},
		{"expire", "c/=30,renew", "it means seconds", "after 30 seconds unless they are read"},
		{"expire", "cache=1y", `write "cache/"`, "after 365 days"},
		{"expire", "c/=30 d,renew tmp-=30m =never", "", "all keys: never expire"},
		{"expire", "logs/=6m", "minutes, not months", "after 6 minutes"},
		{"keep", "state/=1y6m", "minutes, not months", "365 days 6 minutes"},
		{"keep", "my%20docs=1h30m", "no closing slash", "1 hour 30 minutes"},
		{"quota", "f/=100Mb", "bytes, not bits", "100MB"},
		{"quota", "f/=10 GiB,evict g/=1T", "", "10GiB (10737418240 bytes), by evicting"},
		{"quota", "f/=10GB", "", "10GB (10000000000 bytes)"},
		{"quota", "f/=50000", "means 50000 bytes", "50KB"},
		{"public", "pub", `"pub" has no closing slash`, `begin with "pub": everybody`},
		{"public", "my docs/", `"my" has no closing slash`, `begin with "my": everybody`},
		{"public", "a/,my%20docs/ =", "", `begin with "my docs/"`},
		{"audit", "http://h1/state/", "is a URL", "changes are logged"},
	} {
		var table Table
		var err error
		switch tc.flag {
		case "keep":
			table.Keep, err = ParseKeep(tc.text)
		case "expire":
			table.Expire, err = ParseExpire(tc.text)
		case "quota":
			table.Quota, err = ParseQuota(tc.text)
		default:
			table.Public, err = ParsePrefixes(tc.text)
			table.Audit = table.Public
		}
		doubts, meanings := strings.Join(DoubtRules(tc.flag, tc.text), "\n"), strings.Join(table.Describe(tc.flag), "\n")
		if err != nil || !strings.Contains(doubts, tc.doubt) || (doubts == "") != (tc.doubt == "") || !strings.Contains(meanings, tc.meaning) {
			t.Errorf("-%s %s: %v\n%s\n%s", tc.flag, tc.text, err, doubts, meanings)
		}
	}
}

func TestLiteralPrefixesAreQuestioned(t *testing.T) {
	for prefix, want := range map[string]string{
		"": "", "a/": "", "größe/": "", "job-": "", "100%/": "", "a/,b/": "one prefix", "a/ b/": "one prefix", "team": "closing slash", "photos (2026)": "closing slash", "cafe\u0301": "closing slash",
		"./a/": "path of a file", `a\`: "path of a file", "a/ ": "one prefix", "'a/'": "quote", "my%20docs/": `not as "my docs/"`, "a/*": "wildcards",
	} {
		if got := DoubtFolder(prefix); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%q: %q, want %q", prefix, got, want)
		}
	}
}

// checkEcho requires that what is echoed reads as the same value, and that Go's own times keep their meaning.
func checkEcho(t *testing.T, text string) {
	if n, err := ParseSize(text); err == nil {
		if again, err := ParseSize(strings.TrimSuffix(FormatSize(n), " bytes")); err != nil || again != n {
			t.Fatalf("%q is %d bytes, but is echoed as %s", text, n, FormatSize(n))
		}
	}
	d, err := ParseDuration(text)
	if again, _ := ParseDuration(SpellTime(d)); err == nil && (again-d).Abs() > time.Nanosecond {
		t.Fatalf("%q is %v, but is echoed as %s", text, d, SpellTime(d))
	}
	if want, goErr := time.ParseDuration(text); goErr == nil && text[0] != '-' && (err != nil || (d-want).Abs() > time.Microsecond) {
		t.Fatalf("%q is %v, %v; want %v", text, d, err, want)
	}
}

func TestSizesAndTimesAreEchoedExactly(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	units := []string{"", "B", "K", "kB", "MiB", "Gi", "GB", "TB", "ms", "us", "s", "m", "h", "d", "w", "y", "min", "days", "h30m", "d12h"}
	for range 5000 {
		checkEcho(t, fmt.Sprint(random.IntN(5000))+[]string{"", "", ".5", ".001"}[random.IntN(4)]+[]string{"", " "}[random.IntN(2)]+units[random.IntN(len(units))])
	}
}

func FuzzSizesAndTimes(f *testing.F) {
	f.Add("1.5 GB")
	f.Add("1y2w 3 days4.5s")
	f.Fuzz(checkEcho)
}
