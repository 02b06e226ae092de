package rules

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

func TestParseTTL(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"30s": 30 * time.Second, "30": 30 * time.Second, "1.5h": 90 * time.Minute, "1500ms": 1500 * time.Millisecond,
		"30d": 30 * day, "1d12h": 36 * time.Hour, "36500d": ttlMax, "never": 0,
		"1w": 7 * day, "1y": 365 * day, "1y2w3d": 382 * day, "1.5d": 36 * time.Hour, "90 days": 90 * day, "5 s": 5 * time.Second, "3min": 3 * time.Minute,
	} {
		if got, err := ParseTTL(text); got != want || err != nil {
			t.Errorf("%q: %v, %v; want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "0", "0s", "0d", "999ms", "-5s", "1d-1h", "1mo", "3 months", "1M", "+5s", "d", "1ds", "1d5", "30s,5s", "36501d", "36500d1s", "213504d", "99999999999999999999"} {
		if got, err := ParseTTL(text); err == nil {
			t.Errorf("%q is taken for %v", text, got)
		}
	}
}

func TestLongestPrefixWins(t *testing.T) {
	rules, err := ParseExpire("cache/=30d,renew cache/keep/=never,a%20b=c=1h\n=1d")
	if err != nil {
		t.Fatal(err)
	}
	for k, want := range map[key.Key]register.Lifetime{
		"cache/x": {TTL: 30 * day, Renew: true, ByRule: true}, "cache/keep/x": {}, "a b=c1": {TTL: time.Hour, ByRule: true}, "cache": {TTL: day, ByRule: true},
	} {
		if got, found := rules.For(k); got.Value != want || !found {
			t.Errorf("%q: %+v, want %+v", k, got, want)
		}
	}
}

func TestBadRulesNameTheCause(t *testing.T) {
	for text, want := range map[string]string{
		"30d": "PREFIX=TIME", "a=": "write a time", "a=0": "from 1s", "renew": "must follow", "a=never,renew": "must follow", "a=1h,renwe": `"renwe"`,
		"a=1h a=2h": "already", "/a/=1h": "leading slash", "a/*=1h": "wildcards", "100%=1h": "%25",
	} {
		if _, err := ParseExpire(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

func TestAnyPrefixAndTTLCanBeWritten(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for range 2000 {
		prefix := make([]byte, 1+rng.IntN(8))
		for i := range prefix {
			prefix[i] = byte(rng.Uint32())
		}
		want := ttlMin + time.Duration(rng.Int64N(int64(ttlMax-ttlMin)))
		text := fmt.Sprintf("%s=%dd%v", Escape(string(prefix)), want/day, want%day)
		rules, err := ParseExpire(text)
		_, coversShorter := rules.For(key.Key(prefix[:len(prefix)-1]))
		if got, _ := rules.For(key.Key(prefix) + "x"); got.Value.TTL != want || coversShorter {
			t.Fatalf("%q: %+v, %v", text, rules, err)
		}
	}
}

func TestKeepRules(t *testing.T) {
	table := Table{}
	table.Keep, _ = ParseKeep("=1d c/=none")
	for k, want := range map[key.Key]time.Duration{"a": day, "c/a": 0, key.Key("a").Version("1"): 0} {
		if got := table.KeepFor(k); got != want {
			t.Errorf("%q is kept for %v, want %v", k, got, want)
		}
	}
	for _, text := range []string{"a/", "a/=never", "a/=0", "a/=1d,renew"} {
		if _, err := ParseKeep(text); err == nil {
			t.Errorf("%s is accepted", text)
		}
	}
	for cache, allowed := range map[string]bool{"c/": true, "d/": false} {
		table.Expire, _ = ParseExpire(cache + "=1d")
		table.Quota, _ = ParseQuota(cache + "=1M,evict")
		if err := table.Check(); (err == nil) != allowed {
			t.Errorf("a cache at %s: %v", cache, err)
		}
	}
}

func FuzzParseRules(f *testing.F) {
	f.Add("cache/=30d,renew a%20=1d12h,b=never")
	f.Add("cache/=1GiB,evict =none")
	f.Fuzz(func(t *testing.T, text string) {
		expire, _ := ParseExpire(text)
		for _, r := range expire {
			l := r.Value
			if got, _ := expire.For(key.Key(r.Prefix)); got != r || l.TTL > ttlMax || l.TTL < ttlMin && l != (register.Lifetime{}) {
				t.Errorf("%q: %+v gives %+v", text, r, got)
			}
		}
		quotas, _ := ParseQuota(text)
		for _, r := range quotas {
			if r.Value.Bytes < quotaMin && r.Value != (Quota{}) {
				t.Errorf("%q gives %+v", text, r)
			}
		}
		public, _ := ParsePrefixes(text)
		if _, all := public.For(""); all && !strings.Contains(text, "=") {
			t.Errorf("%q makes all keys public", text)
		}
	})
}

func tableOf(expire, quota, public string) (*Table, error) {
	var t Table
	var errs [3]error
	t.Expire, errs[0] = ParseExpire(expire)
	t.Quota, errs[1] = ParseQuota(quota)
	t.Public, errs[2] = ParsePrefixes(public)
	return &t, cmp.Or(errors.Join(errs[:]...), t.Check())
}

func TestTableIsChecked(t *testing.T) {
	for _, tc := range []struct{ expire, quota, public, want string }{
		{"c/=1d", "c/=1GiB,evict c/x/=none =1T", "docs/ a%3Db =", ""},
		{"b/ac/=1d", "b/=1G,evict", "", ""},
		{"=1d", "b/=1G,evict", "", ""},
		{"=1d b/=never", "b/=1G,evict", "", "-expire b/=30d"},
		{"c/=1d", "b/=1G,evict", "", "-expire b/=30d"},
		{"=1d", "=1G,evict", "", "a prefix and a size"},
		{"", "b/=none,evict", "", "a prefix and a size"},
		{"", "b/=200", "", "at least 16KiB"},
		{"", "b/=1Gbit", "", "write a size"},
		{"", "b/", "", "PREFIX=SIZE"},
		{"", "/b/=1G", "", `leading slash: write the prefix as "b/"`},
		{"", "", "/", "leading slash"},
		{"", "", "docs/*.md", `wildcards: write it as "docs/"`},
		{"", "", "docs/=read", "%3D"},
	} {
		if _, err := tableOf(tc.expire, tc.quota, tc.public); (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%+v: %v", tc, err)
		}
	}
}

func TestDigestIgnoresOnlyTheSpelling(t *testing.T) {
	seen := map[string]int{}
	for i, r := range [][3]string{
		{"a/=1d b/=1h", "a/=1G", "p/"},
		{"b/=60m,%61/=24h", "a/=1024MiB", "p/"},
		{"a/=1d,renew b/=1h", "a/=1G", "p/"},
		{"a/=1d b/=1h", "a/=1G,evict", "p/"},
		{"a/=1d b/=1h", "a/=2G", "p/"},
		{"a/=1d b/=1h", "a/=1G", ""},
	} {
		table, err := tableOf(r[0], r[1], r[2])
		if _, known := seen[table.Digest()]; err != nil || known != (i == 1) {
			t.Errorf("%q: %v, and its digest is known: %v", r, err, known)
		}
		seen[table.Digest()] = i
	}
}

func TestFormattedTTLIsParsedBack(t *testing.T) {
	for _, text := range []string{"1s", "1.5s", "1m500ms", "1h30m", "1d12h", "30d", "36500d"} {
		if ttl, err := ParseTTL(text); err != nil || FormatTTL(ttl) != text {
			t.Errorf("%s comes back as %s: %v", text, FormatTTL(ttl), err)
		}
	}
}
