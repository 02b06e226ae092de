package config

import (
	"slices"
	"strings"
	"testing"
)

func TestAllowOriginTakesSeveralOriginsFromEachSource(t *testing.T) {
	files := fakeFiles{"list": "allow-origin:\n  - https://a\n  - http://b:81\n"}
	for _, tc := range []struct{ args, environ []string }{
		{args: splitArgs("-allow-origin https://a/ -allow-origin=http://b:81")},
		{args: splitArgs("-config list")},
		{environ: []string{"ESTORAJED_ALLOW_ORIGIN=https://a,http://b:81"}},
	} {
		if c, err := parse(tc.args, tc.environ, files.read); err != nil || !slices.Equal(c.AllowOrigins, []string{"https://a", "http://b:81"}) {
			t.Errorf("%q: %q, %v", tc, c.AllowOrigins, err)
		}
	}
	if _, err := parse(splitArgs("-allow-origin=*"), nil, files.read); err == nil || !strings.Contains(err.Error(), "-allow-origin") || !strings.Contains(err.Error(), "wildcards") {
		t.Errorf("a wildcard: %v", err)
	}
}

func TestSiteHostIsNoNameThatCommandsNeed(t *testing.T) {
	for name, ok := range map[string]bool{"docs.test": true, "H1.": false, "localhost": false, "https://docs.test": false} {
		if _, err := parse(splitArgs("-host h1 -site-host "+name), nil, fakeFiles{}.read); (err == nil) != ok {
			t.Errorf("%s: %v", name, err)
		}
	}
}
