package main

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

func TestSuspicious(t *testing.T) {
	const (
		fine        = `{"@level":"info","@message":"serving"}`
		bad         = `{"@level":"error","@message":"sync failed"}`
		damagedCopy = `{"@level":"error","@message":"damaged copy","file":"keys/p1.g1/k-x"}`
		doubt       = `{"@level":"error","@message":"files vanished","folder":"keys/p1.g1"}`
		other       = `{"@level":"error","@message":"files vanished","folder":"keys/p1.g2"}`
		panic       = `panic: index out of range`
	)
	h := newDamageLog()
	h.add(0, keyFile{name: "keys/p1.g1/k-x"}, "deleted", time.Now())
	for _, tc := range []struct {
		name   string
		log    string
		errors bool
		want   []string
	}{
		{"an empty log", "", false, nil},
		{"an error while errors are not allowed", fine + "\n" + bad + "\n", false, []string{bad}},
		{"an error while errors are allowed", fine + "\n" + bad + "\n", true, nil},
		{"an error about a deliberately damaged file", damagedCopy + "\n" + bad + "\n", false, []string{bad}},
		{"an error about the folder of a damaged file", doubt + "\n" + other + "\n", false, []string{other}},
		{"a panic is never allowed", panic + "\n" + bad + "\n", true, []string{panic}},
	} {
		if got := suspicious(tc.log, tc.errors, h.of(0)); !slices.Equal(got, tc.want) {
			t.Errorf("%s: %q, want %q", tc.name, got, tc.want)
		}
	}
}

func TestOnlyWrittenSegmentsAreListed(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "journal"), 0o700); err != nil {
		t.Fatal(err)
	}
	write := func(name, content string) {
		if err := os.WriteFile(filepath.Join(dir, "journal", name), append([]byte(content), make([]byte, 1000)...), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("0000000000000001", "")
	if _, err := segments(dir); !errors.Is(err, errUnwritten) {
		t.Errorf("with only an empty segment: got %v, want errUnwritten", err)
	}
	write("0000000000000002", "a\x00b")
	write("0000000000000003", "c")
	want := []segment{{"journal/0000000000000002", 3}, {"journal/0000000000000003", 1}}
	if got, err := segments(dir); err != nil || !slices.Equal(got, want) {
		t.Errorf("segments = %v, %v; want %v", got, err, want)
	}
}
