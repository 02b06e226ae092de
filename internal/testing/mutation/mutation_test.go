package mutation

import "testing"

func TestChangeMustMatchTheSourceOnce(t *testing.T) {
	for _, tc := range []struct {
		name string
		old  string
		ok   bool
	}{
		{"once", "// Package mutation", true},
		{"not there", "// Package mutations", false},
		{"several times", "Change", false},
	} {
		_, err := apply(internalDir(t), []Change{{File: "testing/mutation/mutation.go", Old: tc.old, New: "other"}})
		if (err == nil) != tc.ok {
			t.Errorf("%s: apply returned %v; want success: %v", tc.name, err, tc.ok)
		}
	}
}
