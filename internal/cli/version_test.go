package cli

import "testing"

func TestVersionShowsRevision(t *testing.T) {
	for version, want := range map[string]string{
		"v1.2.3":                               "v1.2.3",
		"v1.2.3-rc1":                           "v1.2.3-rc1",
		"v0.0.0-20260102030405-0123456789ab":   "0123456789ab",
		"v1.2.4-0.20260102030405-0123456789ab": "0123456789ab",
		"(devel)":                              "",
		"":                                     "",
	} {
		if got := revisionOf(version); got != want {
			t.Errorf("version %q names revision %q, want %q", version, got, want)
		}
	}
}
