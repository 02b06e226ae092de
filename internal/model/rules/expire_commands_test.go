package rules

import (
	"testing"
)

func TestReloadNamesTheCommandsForChangedRules(t *testing.T) {
	for _, tc := range []struct{ name, before, after, want string }{
		{"the same rules need none", "a/=1h b/=2h", "b/=120m a/=1h", ""},
		{"a rule that repeats the one above it needs none", "a/=1h", "a/=1h a/b/=1h c/=never", ""},
		{"an exemption", "=20s", "=20s tf/=never", "estorajed expire -prefix 'tf/'"},
		{"a removed rule, and renew", "a/=1h it's=1h", "a/=1h,renew", `estorajed expire -prefix 'a/'; estorajed expire -prefix 'it'\''s'`},
		{"a shorter prefix covers a longer one", "", "=1h a/=2h", "estorajed expire -all"},
	} {
		before, err1 := ParseExpire(tc.before)
		after, err2 := ParseExpire(tc.after)
		if got := ExpireCommands(&Table{Expire: before}, &Table{Expire: after}); got != tc.want || err1 != nil || err2 != nil {
			t.Errorf("%s: %q (%v, %v), want %q", tc.name, got, err1, err2, tc.want)
		}
	}
}
