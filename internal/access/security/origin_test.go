package security

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func TestOriginsAreWrittenAsBrowsersSendThem(t *testing.T) {
	for text, want := range map[string]string{
		"":                                   "",
		"https://app.example.com":            "https://app.example.com",
		"HTTPS://App.Example.com:443/":       "https://app.example.com",
		"http://a:80, https://a:80 http://a": "http://a https://a:80",
		"http://127.0.0.1:08100":             "http://127.0.0.1:8100",
		"http://[0:0::1]:3000":               "http://[::1]:3000",
		"chrome-extension://abcdef":          "chrome-extension://abcdef",
	} {
		if got, err := ParseOrigins(text); err != nil || strings.Join(got, " ") != want {
			t.Errorf("ParseOrigins(%q) = %q, %v; want %q", text, got, err, want)
		}
	}
}

func TestBadOriginIsExplained(t *testing.T) {
	for text, want := range map[string]string{
		"*":                     "wildcards",
		"https://*.example.com": "wildcards",
		"null":                  "every site",
		"example.com":           "SCHEME://HOST",
		"localhost:3000":        "SCHEME://HOST",
		"file:///page.html":     "SCHEME://HOST",
		"https://a/app":         "leave out",
		"https://a?":            "leave out",
		"https://user@a":        "leave out",
		"https://bücher.de":     "xn--",
		"https://a:0":           "port",
		"https://a:65536":       "port",
		"https://a b":           `"b": an origin is`,
	} {
		if got, err := ParseOrigins(text); got != nil || err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("ParseOrigins(%q) = %q, %v; want an error with %q", text, got, err, want)
		}
	}
}

func checkOriginsAreCanonical(t *testing.T, text string) {
	origins, err := ParseOrigins(text)
	if err != nil {
		return
	}
	joined := strings.Join(origins, " ")
	if again, err := ParseOrigins(joined); err != nil || !slices.Equal(again, origins) || joined != strings.ToLower(joined) {
		t.Fatalf("%q gives %q, which gives %q, %v", text, origins, again, err)
	}
}

func TestOriginsAreCanonical(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	pick := func(parts ...string) string { return parts[random.IntN(len(parts))] }
	for range 2000 {
		checkOriginsAreCanonical(t, fmt.Sprint(pick("http", "HTTPS", "app", ""), pick("://", "://", ":"), pick("a", "A.b.", "[::A]", "1.2.3.4", "%41", ""),
			pick("", ":", ":80", ":0443", ":9"), pick("", "/", "/x", ",http://a", " ")))
	}
}

func FuzzOrigins(f *testing.F) {
	f.Add("https://a:443/,http://[::1]:1")
	f.Fuzz(checkOriginsAreCanonical)
}
