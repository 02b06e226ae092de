package expiry

import (
	"fmt"
	"math/rand/v2"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
)

func TestParseTTL(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"30s": 30 * time.Second, "30": 30 * time.Second, "1.5h": 90 * time.Minute, "1500ms": 1500 * time.Millisecond,
		"30d": 30 * day, "1d12h": 36 * time.Hour, "36500d": ttlMax, "never": 0,
	} {
		if got, err := ParseTTL(text); got != want || err != nil {
			t.Errorf("%q: %v, %v; want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "0", "0s", "0d", "999ms", "-5s", "1d-1h", "1w", "d", "1ds", "1d5", "5 s", "30s,5s", "36501d", "36500d1s", "213504d", "99999999999999999999"} {
		if got, err := ParseTTL(text); err == nil {
			t.Errorf("%q is taken for %v", text, got)
		}
	}
}

func TestLongestPrefixWins(t *testing.T) {
	rules, err := ParseRules("cache/=30d,renew cache/keep/=never,a%20b=c=1h\n=1d")
	if err != nil {
		t.Fatal(err)
	}
	for k, want := range map[key.Key]register.Lifetime{
		"cache/x": {TTL: 30 * day, Renew: true}, "cache/keep/x": {}, "a b=c1": {TTL: time.Hour}, "cache": {TTL: day},
	} {
		if got, found := rules.For(k); got != want || !found {
			t.Errorf("%q: %+v, want %+v", k, got, want)
		}
	}
}

func TestBadRulesNameTheCause(t *testing.T) {
	for text, want := range map[string]string{
		"30d": "PREFIX=TIME", "a=": "write a time", "a=0": "from 1s", "renew": "must follow", "a=never,renew": "must follow", "a=1h,renwe": `"renwe"`,
		"a=1h a=2h": "already", "/a/=1h": "first slash", "a/*=1h": "wildcards", "100%=1h": "%25",
	} {
		if _, err := ParseRules(text); err == nil || !strings.Contains(err.Error(), want) {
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
		text := fmt.Sprintf("%s=%dd%v", url.PathEscape(string(prefix)), want/day, want%day)
		rules, err := ParseRules(text)
		_, coversShorter := rules.For(key.Key(prefix[:len(prefix)-1]))
		if got, _ := rules.For(key.Key(prefix) + "x"); got.TTL != want || coversShorter {
			t.Fatalf("%q: %+v, %v", text, rules, err)
		}
	}
}

func FuzzParseRules(f *testing.F) {
	f.Add("cache/=30d,renew a%20=1d12h,b=never")
	f.Fuzz(func(t *testing.T, text string) {
		rules, _ := ParseRules(text)
		for _, r := range rules {
			if got, _ := rules.For(key.Key(r.prefix)); got != r.Lifetime || r.TTL > ttlMax || r.TTL < ttlMin && got != (register.Lifetime{}) {
				t.Errorf("%q: %+v gives %+v", text, r, got)
			}
		}
	})
}
