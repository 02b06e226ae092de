package main

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

func TestUnexpectedLines(t *testing.T) {
	const (
		infoLine      = `{"@level":"info","@message":"serving"}`
		errorLine     = `{"@level":"error","@message":"sync failed"}`
		damagedCopy   = `{"@level":"error","@message":"damaged copy","file":"keys/p1.g1/k-x"}`
		damagedFolder = `{"@level":"error","@message":"files vanished","folder":"keys/p1.g1"}`
		otherFolder   = `{"@level":"error","@message":"files vanished","folder":"keys/p1.g2"}`
		panicLine     = `panic: index out of range`
	)
	l := newDamageLog()
	l.add(0, keyFile{name: "keys/p1.g1/k-x"}, "deleted", time.Now())
	for _, tc := range []struct {
		name          string
		log           string
		errorsAllowed bool
		want          []string
	}{
		{"an empty log", "", false, nil},
		{"an error while errors are not allowed", infoLine + "\n" + errorLine + "\n", false, []string{errorLine}},
		{"an error while errors are allowed", infoLine + "\n" + errorLine + "\n", true, nil},
		{"an error about a deliberately damaged file", damagedCopy + "\n" + errorLine + "\n", false, []string{errorLine}},
		{"an error about the folder of a damaged file", damagedFolder + "\n" + otherFolder + "\n", false, []string{otherFolder}},
		{"a panic is never allowed", panicLine + "\n" + errorLine + "\n", true, []string{panicLine}},
	} {
		if got := unexpectedLines(tc.log, tc.errorsAllowed, l.damagedOn(0)); !slices.Equal(got, tc.want) {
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
	if _, err := writtenSegments(dir); !errors.Is(err, errEmptyJournal) {
		t.Errorf("with only an empty segment: got %v, want errEmptyJournal", err)
	}
	write("0000000000000002", "a\x00b")
	write("0000000000000003", "c")
	want := []segment{{"journal/0000000000000002", 3}, {"journal/0000000000000003", 1}}
	if got, err := writtenSegments(dir); err != nil || !slices.Equal(got, want) {
		t.Errorf("writtenSegments = %v, %v; want %v", got, err, want)
	}
}
