package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func settings(name string) Settings {
	return Settings{Name: name, Partitions: 16, Replicas: 3, MaxVoters: 5}
}

// mustOpen opens a data directory, and closes it when the test ends.
func mustOpen(t *testing.T, path string) *Dir {
	t.Helper()
	d, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(d.Close)
	return d
}

// openWithStarts opens a data directory and records the given number of node starts in it. Each start is marked as
// served, which means that the node took part in the cluster.
func openWithStarts(t *testing.T, path string, starts int) *Dir {
	t.Helper()
	d := mustOpen(t, path)
	for range starts {
		if err := errors.Join(d.RecordStart(settings("n1")), d.MarkServed()); err != nil {
			t.Fatal(err)
		}
	}
	return d
}

func TestNewVolumeMayHoldTheFoldersOfItsStorage(t *testing.T) {
	path := t.TempDir()
	for _, name := range []string{"lost+found", ".snapshot", ".zfs", ".Trash-1000", "@eaDir", "#recycle"} {
		if err := os.Mkdir(filepath.Join(path, name), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if name, err := Inspect(path); name != "" || err != nil {
		t.Errorf("Inspect before the first start = %q, %v", name, err)
	}
	openWithStarts(t, path, 1)
	if name, err := Inspect(path); name != "n1" || err != nil {
		t.Errorf("Inspect while the node runs = %q, %v", name, err)
	}
}

func TestOpenRefusesUnfitDirectories(t *testing.T) {
	joinedDir := func(t *testing.T, s Settings) string {
		d := mustOpen(t, t.TempDir())
		defer d.Close()
		if err := errors.Join(d.RecordStart(s), d.Join("a", 1, 1)); err != nil {
			t.Fatal(err)
		}
		return d.Path
	}
	settingsWith := func(change func(*Settings)) Settings {
		s := settings("n1")
		change(&s)
		return s
	}
	for _, tc := range []struct {
		name  string
		dir   func(t *testing.T) string
		flags Settings
		want  string
	}{
		{"directory of another node", func(t *testing.T) string { return joinedDir(t, settings("n2")) }, settings("n1"), `belongs to node "n2", not "n1": start with -name n2`},
		{"different partition count", func(t *testing.T) string { return joinedDir(t, settings("n1")) }, settingsWith(func(s *Settings) { s.Partitions = 64 }), "-partitions 16, not 64"},
		{"different replica count", func(t *testing.T) string { return joinedDir(t, settings("n1")) }, settingsWith(func(s *Settings) { s.Replicas = 5 }), "start with -replicas 3"},
		{"unrelated files", func(t *testing.T) string { return dirWithFile(t, "letter.txt", "hello") }, settings("n1"), `holds "letter.txt"`},
		{"a damaged identity", func(t *testing.T) string { return dirWithFile(t, identityName, "{") }, settings("n1"), "damaged file identity"},
		{"a later format", func(t *testing.T) string { return dirWithFile(t, identityName, `{"format":9}`) }, settings("n1"), "format 9"},
		{"a file instead of a directory", func(t *testing.T) string { return filepath.Join(dirWithFile(t, "f", ""), "f") }, settings("n1"), "not a directory"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			dir := tc.dir(t)
			d, err := Open(dir)
			if err == nil {
				defer d.Close()
				err = d.RecordStart(tc.flags)
			}
			var dirErr *Error
			if !errors.As(err, &dirErr) || !strings.Contains(err.Error(), tc.want) || !strings.Contains(err.Error(), dir) {
				t.Errorf("got %v, want a line with %q", err, tc.want)
			}
		})
	}
}

// dirWithFile returns a new temporary directory that contains one file.
func dirWithFile(t *testing.T, name, content string) string {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestFlagsMayChangeBeforeTheClusterForms(t *testing.T) {
	dir := t.TempDir()
	for _, s := range []Settings{{"n1", 16, 7, 5}, {"n_1", 32, 3, 1}} {
		d := mustOpen(t, dir)
		if err := d.RecordStart(s); err != nil {
			t.Error(err)
		}
		if id := d.Identity; id.Name != s.Name || id.Partitions != s.Partitions || id.Replicas != s.Replicas || id.MaxVoters != s.MaxVoters {
			t.Errorf("the identity is %+v, want %+v", id, s)
		}
		d.Close()
	}
}

func TestIdentityIsFixedOnceJoined(t *testing.T) {
	d := openWithStarts(t, t.TempDir(), 1)
	for range 2 {
		if err := d.Join("a", 1, 1); err != nil {
			t.Fatal(err)
		}
	}
	before := *d.Identity
	for name, err := range map[string]error{"cluster": d.Join("b", 1, 1), "seed": d.Join("a", 2, 1), "number": d.Join("a", 1, 2)} {
		if err == nil {
			t.Errorf("Join with a different %s succeeded, want an error", name)
		}
	}
	if *d.Identity != before {
		t.Errorf("the identity became %+v, want it unchanged", d.Identity)
	}
}

func TestIdentityRecordsTheLastStartThatServed(t *testing.T) {
	path := t.TempDir()
	d := openWithStarts(t, path, 2)
	second := d.Identity.Served
	if second.Start != 2 || second.IncarnationID != d.Identity.IncarnationID || len(second.IncarnationID) != 32 {
		t.Errorf("after two starts the identity is %+v, want start 2 recorded as served", d.Identity)
	}
	for range 3 { // these starts never reach MarkServed, as if the cluster had refused the node
		if err := d.RecordStart(settings("n1")); err != nil {
			t.Fatal(err)
		}
	}
	d.Close()
	if id := mustOpen(t, path).Identity; id.Start != 5 || id.Served != second || id.IncarnationID == second.IncarnationID {
		t.Errorf("after three refused starts the identity is %+v, want start 5, with start 2 as the last that served", id)
	}
}

func TestIdentityOfOlderReleaseIsUpgraded(t *testing.T) {
	d := openWithStarts(t, t.TempDir(), 0)
	d.Identity = newIdentity(settings("n1"))
	d.Identity.Start = 7
	if err := d.RecordStart(settings("n1")); err != nil {
		t.Fatal(err)
	}
	if d.Identity.Start != 8 || d.Identity.Served != (Served{Start: 7}) {
		t.Errorf("the upgraded identity is %+v, want start 8, with start 7 recorded as served", d.Identity)
	}
}

func TestDirectoryIsLockedByItsNode(t *testing.T) {
	d := mustOpen(t, t.TempDir())
	if _, err := Open(d.Path); err == nil || !strings.Contains(err.Error(), "held by another") {
		t.Errorf("second Open: got %v, want an error that the directory is locked", err)
	}
	d.Close()
	mustOpen(t, d.Path)
}

func TestNewDirectoryMayBePrepared(t *testing.T) {
	for _, name := range []string{"certs", "estorajed.yaml"} {
		if d := mustOpen(t, dirWithFile(t, name, "")); d.Identity != nil {
			t.Errorf("with %s, the directory is not new", name)
		}
	}
}
