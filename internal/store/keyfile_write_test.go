package store

import (
	"io"
	"strings"
	"syscall"
	"testing"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// If the existing file cannot be overwritten, for example because of a bad block or missing permission, a new file must
// replace it. The store must not fail.
func TestFileThatCannotBeOverwrittenIsReplaced(t *testing.T) {
	failWith := func(errs ...error) func(string) error {
		return func(string) error {
			err := errs[0]
			errs = append(errs[1:], nil)
			return err
		}
	}
	for name, fs := range map[string]*overwriteHookFS{
		"I/O error on write": {afterWrite: failWith(syscall.EIO)},
		"permission denied":  {beforeOpen: failWith(syscall.EACCES)},
		"I/O error on open":  {beforeOpen: failWith(syscall.EIO)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			fs.hookedFS = &hookedFS{FS: newSimDisk(t)}
			s := startStore(t, Config{FS: fs, CacheBytes: -1})
			writtenBack := func() bool { return s.Status().Pending == 0 }
			s.mustPut("k", 1, pattern(10))
			poll.UntilTrue(t, waitTimeout, "the value is written to its file", writtenBack)
			s.mustPut("k", 2, pattern(3000))
			poll.UntilTrue(t, waitTimeout, "the second value is written to its file", writtenBack)
			s.mustGet("k", pattern(3000))
			if err := s.Status().Failed; err != nil {
				t.Error(err)
			}
		})
	}
}

// A small record is written into the existing file, which is truncated if the new record is shorter.
func TestSmallRecordOverwritesExistingFile(t *testing.T) {
	t.Parallel()
	long := key.Key(strings.Repeat("long/", 100))
	d := newSimDisk(t)
	s := startStore(t, Config{FS: d})
	for _, k := range []key.Key{"k", long} {
		_, part := s.cfg.Locate(k)
		name := keyPath(folderName(part, 1), k, register.Data)
		for b, size := range []int{3000, 10, 0, 5000} {
			created := false
			d.Inject(func(op, name string) error {
				created = created || op == "create" && strings.HasPrefix(name, keysDir)
				return nil
			})
			s.mustPut(k, uint64(b+1), pattern(size))
			poll.UntilTrue(t, waitTimeout, "the file is written", func() bool { return s.Status().Pending == 0 })
			d.Inject(nil)
			// A long key always gets a new file. Its file name is a hash, so after a torn overwrite the store could
			// not tell which key the file belongs to.
			if want := b == 0 || k == long; created != want {
				t.Errorf("%.10q, %d bytes: created a file: %v, want %v", k, size, created, want)
			}
			_, rec, err := VerifyKeyFile(d, name)
			if err != nil || rec.Value.Length != int64(size) {
				t.Errorf("%.10q: its file holds %d bytes, want %d: %v", k, rec.Value.Length, size, err)
			}
		}
	}
}

func TestDiscardWaitsForFileBeingWritten(t *testing.T) {
	t.Parallel()
	fs := &hookedFS{FS: newSimDisk(t)}
	s := startStore(t, Config{FS: fs})
	k := key.Key("key/1")
	_, part := simLocate(k)
	fs.once("rename", "/k-key%2F1", func() { // the temporary file is in the folder that is removed
		if err := s.Discard(t.Context(), part, 2); err != nil {
			t.Error(err)
		}
		s.notifyAll()
		poll.UntilTrue(t, waitTimeout, "the removal of the folder overlaps the file write", func() bool {
			s.mu.RLock()
			defer s.mu.RUnlock()
			return s.m.failed != nil || len(s.m.cleanups) == 0 || s.m.filesInFlight == 1
		})
	})
	s.mustPut(k, 1, []byte("v"))
	poll.UntilTrue(t, waitTimeout, "the discarded folder is removed", func() bool {
		s.mu.RLock()
		defer s.mu.RUnlock()
		return len(s.m.slots) == 0 && len(s.m.cleanups) == 0
	})
	if err := s.Status().Failed; err != nil {
		t.Errorf("the store failed: %v", err)
	}
	if rec, _, err := s.get(k); err != nil || rec.Kind != register.None {
		t.Errorf("after the discard: got kind %v, error %v; want no record", rec.Kind, err)
	}
}

// A staged value vanishes before it can replace the key's older file. The older file must go to quarantine, and the
// store must not fail. While the older file is temporarily unreadable, it must be left alone.
func TestVanishedStagedValueDoesNotFailTheStore(t *testing.T) {
	r := newRig(t)
	b, next := register.Stamp{Time: 1, Node: 1}, register.Stamp{Time: 2, Node: 1}
	r.put(b, register.Value{Length: 3, Inline: []byte("old")})
	r.Put("k", 1, register.Record{Ballot: next, Version: next, Operation: next, Kind: register.Data, Value: r.stage(next, "value")}, func(error) {})
	run, _ := r.NextBatch()
	run()
	for _, name := range r.disk.Names(stagingDir) {
		r.disk.DeleteFile(name)
	}
	if rec, _, err := r.Read("k"); !isDamage(err) {
		t.Errorf("Read returned ballot %v, error %v; want a DamageError, because the file is outdated", rec.Ballot, err)
	}
	_, part := simLocate("k")
	name := keyPath(folderName(part, 1), "k", register.Data)
	r.disk.Inject(func(op, path string) error {
		if op == "open" && path == name {
			return syscall.EMFILE
		}
		return nil
	})
	if file, ok := r.NextFile(); ok {
		file()
	}
	if r.disk.Inject(nil); len(r.disk.Names(quarantineDir)) > 0 {
		t.Error("a temporarily unreadable file was quarantined; want it left alone")
	}
	r.writeNextFile()
	if _, err := r.Head("k"); !isDamage(err) || r.Failed() != nil {
		t.Errorf("Head returned %v and Failed returned %v; want a DamageError and nil", err, r.Failed())
	}
	if quarantined := r.disk.Names(quarantineDir); len(quarantined) != 1 {
		t.Errorf("in quarantine: %v, want one file", quarantined)
	}
}

// A staged value is renamed to its final path and damaged there. After a restart, its journal entry is replayed. The
// store must report the copy as damaged, and keep working.
func TestReplayOfDamagedCopyDoesNotFailTheStore(t *testing.T) {
	r := newRig(t)
	b, next := register.Stamp{Time: 1, Node: 1}, register.Stamp{Time: 2, Node: 1}
	r.put(b, r.stage(b, "value"))
	_, part := simLocate("k")
	if !r.disk.Corrupt(keyPath(folderName(part, 1), "k", register.Data), -1) {
		t.Fatal("there is no key file to damage")
	}
	r.killAndReopen()
	r.writeNextFile()
	if _, err := r.Head("k"); !isDamage(err) || r.Failed() != nil {
		t.Fatalf("Head returned %v and Failed returned %v; want a DamageError and nil", err, r.Failed())
	}
	r.put(next, register.Value{Length: 3, Inline: []byte("new")})
	if rec, err := r.Head("k"); err != nil || rec.Ballot != next {
		t.Errorf("head after a new write: %v, %v", rec.Ballot, err)
	}
}

// A value is staged again after it was accepted and renamed into place. The second file must not replace the accepted
// one, not even after a restart.
func TestValueStagedAgainDoesNotReplaceAcceptedOne(t *testing.T) {
	r := newRig(t)
	b := register.Stamp{Time: 1, Node: 1}
	r.put(b, r.stage(b, "value"))
	r.stage(b, "value")
	r.killAndReopen()
	check := func(when string) {
		t.Helper()
		rec, body, err := r.Read("k")
		if err != nil || rec.Ballot != b {
			t.Fatalf("%s: ballot %v, %v", when, rec.Ballot, err)
		}
		if got, err := io.ReadAll(body); string(got) != "value" || err != nil {
			t.Errorf("%s: %q, %v", when, got, err)
		}
	}
	check("after the restart")
	r.writeNextFile()
	check("after its file was written")
	if r.Failed() != nil {
		t.Error(r.Failed())
	}
	if left := r.disk.Names(stagingDir); len(left) > 0 {
		t.Errorf("left in the staging folder: %v", left)
	}
}

// If one file cannot be written, the other files must not wait for it. On a full disk, deletes among them may free
// space.
func TestUnwritableFileDelaysNoOtherFile(t *testing.T) {
	r := newRig(t)
	r.putJournalOnly("a", 1)
	r.rotateSegment()
	m := r.s.m
	job, _ := m.nextFile(false)
	m.fileDone(job, false)
	r.putJournalOnly("b", 1)
	for _, want := range []key.Key{"a", "b"} {
		if job, ok := m.nextFile(false); !ok || job.key != want {
			t.Errorf("the next file job is for key %q, want %q", job.key, want)
		}
	}
}

func TestCheckpointWritesOnlyTheFilesItNeeds(t *testing.T) {
	r := newRig(t)
	r.putJournalOnly("a", 1)
	r.putJournalOnly("b", 1)
	r.rotateSegment()
	r.putJournalOnly("a", 2)
	if _, ok := r.NextCheckpointStep(); ok {
		t.Error("the checkpoint continued before the file of key b was written")
	}
	r.writeNextFile()
	if _, ok := r.NextFile(); ok {
		t.Error("the file of key a is due during the checkpoint, although its record is in the new segment")
	}
	for run, ok := r.NextCheckpointStep(); ok; run, ok = r.NextCheckpointStep() {
		run()
	}
	if n := len(r.s.m.segments); n != 1 {
		t.Errorf("%d segments are left, want 1", n)
	}
	r.writeNextFile()
	r.killAndReopen()
	for _, k := range []key.Key{"a", "b"} {
		if rec, err := r.Head(k); err != nil || rec.Kind != register.Data || k == "a" && rec.Ballot.Time != 2 {
			t.Errorf("%s after a kill: %+v, %v", k, rec, err)
		}
	}
}
