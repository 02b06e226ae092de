package config

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

func ownFlags() []Flag {
	return []Flag{{Name: "json"}, {Name: "read", Placeholder: "PREFIX", Description: "help"}}
}

func TestArgumentsAreSortedByKind(t *testing.T) {
	for _, tc := range []struct {
		line string
		want Args
		err  string
	}{
		{line: "-port 9 a --json b", want: Args{Words: []string{"a", "b"}, Own: map[string][]string{"json": {"true"}}}},
		{line: "-json true -debug false", want: Args{Words: []string{"true"}, Own: map[string][]string{"json": {"true"}}}},
		{line: "-json=no -read= -read x", want: Args{Own: map[string][]string{"json": {"false"}, "read": {"", "x"}}}},
		{line: "-1 - -- -json -h", want: Args{Words: []string{"-1", "-", "-json", "-h"}}},
		{line: "–version", want: Args{Version: true}},
		{line: "-josn -h", want: Args{Unknown: []string{"-josn"}, Help: true}, err: "-josn is not a flag; did you mean -json? (-help lists them)"},
		{line: "-json=perhaps", err: "-json perhaps: must be true or false"},
		{line: "-read -wirte=", want: Args{Unknown: []string{"-wirte="}}, err: "-read needs a value, but -wirte= follows it (help)"},
	} {
		got, err := SplitArgs(splitArgs(tc.line), ownFlags())
		if diff := cmp.Diff(tc.want, got, cmpopts.IgnoreUnexported(Args{}), cmpopts.EquateEmpty()); diff != "" {
			t.Errorf("%s (-want +got):\n%s", tc.line, diff)
		}
		if (err == nil) != (tc.err == "") || err != nil && err.Error() != tc.err {
			t.Errorf("%s: error %v, want %q", tc.line, err, tc.err)
		}
	}
}

func TestPlaceAndSpellingOfFlagsDoNotMatter(t *testing.T) {
	for seed := range uint64(500) {
		rng := rand.New(rand.NewPCG(seed, 0))
		parts := [][]string{{"explain"}, {"some/key"}}
		for _, f := range [][2]string{{"port", "9"}, {"read", "status"}, {"json", ""}, {"debug", ""}} {
			name := []string{"-", "--", "–"}[rng.IntN(3)] + f[0]
			part := [][]string{{name, f[1]}, {name + "=" + f[1]}, {name + " " + f[1]}}[rng.IntN(3)]
			if f[1] == "" {
				part = []string{name}
			}
			parts = slices.Insert(parts, rng.IntN(len(parts)+1), part)
		}
		args := slices.Concat(parts...)
		a, err := SplitArgs(args, ownFlags())
		if err != nil || !slices.Equal(a.Words, []string{"explain", "some/key"}) || a.Last("read") != "status" || !a.On("json") ||
			a.settings["port"].Text != "9" || a.settings["debug"].Text != "true" {
			t.Errorf("seed %d, %q: %+v, %v", seed, args, a, err)
		}
	}
}

func TestOnlyACloseNameIsSuggested(t *testing.T) {
	names := []string{"status", "drain", "undrain", "remove", "resume", "check-config"}
	for typed, want := range map[string]string{
		"stauts": "status", "STATUS": "status", "stat": "status", "darin": "drain", "check": "check-config", "checkconfig": "check-config",
		"serve": "", "run": "", "": "", strings.Repeat("x", 1<<20): "",
	} {
		if got := Nearest(typed, names); got != want {
			t.Errorf("%.20q: suggested %q, want %q", typed, got, want)
		}
	}
}

func FuzzSplitArgs(f *testing.F) {
	f.Add("explain\x00-read\x00-json=1\x00--\x00-port 9")
	f.Fuzz(func(t *testing.T, line string) {
		args := strings.Split(line, "\x00")
		a, err := SplitArgs(args, ownFlags())
		if err != nil && strings.ContainsAny(err.Error(), "\n\r") {
			t.Errorf("error %q has several lines, want one", err)
		}
		for _, word := range a.Words {
			if !slices.Contains(args, word) {
				t.Errorf("the word %q was not typed", word)
			}
		}
	})
}
