//go:build !portable

package disk

import "testing"

func TestSyncfsIsTrustedWhereItReportsAllErrors(t *testing.T) {
	for release, want := range map[string]bool{
		"4.19.0-27-amd64": false, "5.4.0": false, "5.10.0-33-amd64": false, "5.16.20": false,
		"5.17.0": true, "5.19.0-50-generic": true, "6.1.0-37-amd64": true, "6.18.44": true, "10.0": true,
		"": false, "six": false, "6": false,
	} {
		if got := syncfsReportsErrors(release); got != want {
			t.Errorf("syncfsReportsErrors(%q) = %v, want the opposite", release, got)
		}
	}
}
