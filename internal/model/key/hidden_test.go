package key

import (
	"strings"
	"testing"
)

func FuzzVersionNamesItsOwner(f *testing.F) {
	id := strings.Repeat("0", VersionIDLength)
	for _, k := range []string{"a", "a@1", "a\x00" + id, "\xff/", strings.Repeat("k", MaxVersioned)} {
		f.Add(k)
	}
	f.Fuzz(func(t *testing.T, text string) {
		k := Key(text)
		if owner, got := k.Owner(); !k.IsHidden() && (owner != k || got != "") {
			t.Errorf("%q counts as the version %q of %q", k, got, owner)
		}
		hidden := k.Version(id)
		if owner, got := hidden.Owner(); k != "" && (owner != k || got != id || !hidden.IsHidden() || len(hidden) <= Max != (len(k) <= MaxVersioned)) {
			t.Errorf("%q counts as the version %q of %q", hidden, got, owner)
		}
	})
}
