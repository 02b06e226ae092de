package key_test

import (
	"errors"
	"net/url"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/model/key"
)

// The hash decides which partition a key is in, so it must never change. The expected values come from another
// implementation.
func TestHashIsXXH64(t *testing.T) {
	for _, tc := range []struct {
		key  string
		seed uint64
		want uint64
	}{
		{"a", 0, 0xd24ec4f1a98c6e5b},
		{"abc", 0, 0x44bc2cf5ad770999},
		{"abc", 42, 0x13c1d910702770e6},
		{strings.Repeat("/", 100), 42, 0x5f0f59f21d9c8c87},
	} {
		if got := key.Hash(key.Key(tc.key), tc.seed); got != tc.want {
			t.Errorf("Hash(%q, %d) = %#x, want %#x", tc.key, tc.seed, got, tc.want)
		}
	}
}

func TestSeedChangesEveryHash(t *testing.T) {
	for _, k := range []key.Key{"a", "abc", key.Key(strings.Repeat("long", 100))} {
		if key.Hash(k, 1) == key.Hash(k, 2) {
			t.Errorf("Hash(%q) is the same under two seeds", k)
		}
	}
}

func TestHashAllocatesNothing(t *testing.T) {
	k := key.Key(strings.Repeat("k", key.Max))
	var sum uint64
	if allocs := testing.AllocsPerRun(100, func() { sum += key.Hash(k, 42) }); allocs != 0 {
		t.Errorf("Hash allocates %v times, want 0", allocs)
	}
}

func TestPathIsDecodedOnceAndNotCleaned(t *testing.T) {
	for _, tc := range []struct{ path, want string }{
		{"/a", "a"},
		{"/a/", "a/"},
		{"/a//b", "a//b"},
		{"//a", "/a"},
		{"//", "/"},
		{"/..", ".."},
		{"/a/../b", "a/../b"},
		{"/a%2Fb", "a/b"},
		{"/a%2fb", "a/b"},
		{"/%252F", "%2F"},
		{"/%00", "\x00"},
		{"/%ff%FE", "\xff\xfe"},
		{"/a+b", "a+b"},
		{"/a%20b", "a b"},
		{"/gr%C3%BC%C3%9Fe", "grüße"},
		{"/grüße", "grüße"},
		{"/%25", "%"},
		{"/a_", "a_"},
		{"//_a", "/_a"},
		{"/a/_b", "a/_b"},
		{"/metrics/x", "metrics/x"},
		{"/metrics/", "metrics/"},
		{"/Metrics", "Metrics"},
		{"//metrics", "/metrics"},
		{"/" + strings.Repeat("a", key.Max), strings.Repeat("a", key.Max)},
		{"/" + strings.Repeat("%61", key.Max), strings.Repeat("a", key.Max)},
	} {
		got, err := key.FromPath(tc.path)
		if err != nil || string(got) != tc.want {
			t.Errorf("FromPath(%q) = %q, %v, want %q", tc.path, got, err, tc.want)
		}
	}
}

func TestErrorNamesTheFaultOfAPath(t *testing.T) {
	for _, tc := range []struct {
		path    string
		fault   key.Fault
		wantErr string
	}{
		{"", key.Empty, "1 to 1024 bytes"},
		{"/", key.Empty, "1 to 1024 bytes"},
		{"*", key.Empty, "after the first slash"},
		{"/" + strings.Repeat("a", 1300), key.TooLong, "key is 1300 bytes; at most 1024 are allowed"},
		{"/" + strings.Repeat("%61", 1025), key.TooLong, "key is 1025 bytes"},
		{"/_" + strings.Repeat("a", 1300), key.TooLong, "key is 1301 bytes"},
		{"/a%", key.BadEscape, `bad escape "%"`},
		{"/a%4", key.BadEscape, `bad escape "%4"`},
		{"/a%zzb", key.BadEscape, `bad escape "%zz"`},
		{"/%4", key.BadEscape, `bad escape "%4"`},
		{"/%%41", key.BadEscape, `bad escape "%%4"`},
		{"/%u0041", key.BadEscape, `bad escape "%u0"`},
		{"/_", key.Reserved, `here "_"`},
		{"/_health", key.Reserved, `here "_health"`},
		{"/%5Fhealth", key.Reserved, `here "_health"`},
		{"/_a/b", key.Reserved, `here "_a"`},
		{"/_a%2Fb", key.Reserved, `here "_a"`},
		{"/metrics", key.Reserved, `here "metrics"`},
		{"/%6Detrics", key.Reserved, `here "metrics"`},
	} {
		got, err := key.FromPath(tc.path)
		var fault *key.PathError
		if !errors.As(err, &fault) {
			t.Errorf("FromPath(%.40q) = %q, %v, want a PathError", tc.path, got, err)
			continue
		}
		if fault.Fault != tc.fault || !strings.Contains(err.Error(), tc.wantErr) {
			t.Errorf("FromPath(%.40q) fails with %v, %q, want %v and %q", tc.path, fault.Fault, err, tc.fault, tc.wantErr)
		}
	}
}

func TestErrorStaysShortForALongReservedName(t *testing.T) {
	_, err := key.FromPath("/_" + strings.Repeat("%FF", 1000))
	if err == nil || len(err.Error()) > 300 {
		t.Errorf("got %v, want an error of at most 300 bytes", err)
	}
}

func TestPathWithoutEscapesAllocatesNothing(t *testing.T) {
	path := "/" + strings.Repeat("a/b", 100)
	allocs := testing.AllocsPerRun(100, func() {
		if _, err := key.FromPath(path); err != nil {
			t.Fatal(err)
		}
	})
	if allocs != 0 {
		t.Errorf("FromPath allocates %v times, want 0", allocs)
	}
}

func FuzzFromPath(f *testing.F) {
	for _, seed := range []string{"", "/", "/a", "/a%2Fb", "//", "/%", "/%2", "/_x", "/metrics", "/%00%ff", "/a%zz", "*"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, path string) {
		got, err := key.FromPath(path)
		var fault *key.PathError
		if err != nil && (!errors.As(err, &fault) || fault.Fault.String() == "unknown" || got != "") {
			t.Fatalf("FromPath(%q) = %q, %v, want a PathError and no key", path, got, err)
		}
		raw, hasSlash := strings.CutPrefix(path, "/")
		want, unescapeErr := url.PathUnescape(raw)
		ok := hasSlash && unescapeErr == nil && want != "" && len(want) <= key.Max && want[0] != '_' && want != "metrics"
		if (err == nil) != ok {
			t.Fatalf("FromPath(%q) returned error %v, which is inconsistent with url.PathUnescape: %q, %v", path, err, want, unescapeErr)
		}
		if ok && string(got) != want {
			t.Fatalf("FromPath(%q) = %q, net/url says %q", path, got, want)
		}
	})
}
