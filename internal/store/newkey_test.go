package store

import (
	"context"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

func TestNewKeyCostsFourFileCalls(t *testing.T) {
	r := newRig(t)
	r.putJournalOnly(neighborOf("k"), 1) // creates the partition's folder
	r.writeNextFile()
	var calls []string
	r.disk.Inject(func(op, name string) error {
		if strings.HasPrefix(name, keysDir) {
			calls = append(calls, op)
		}
		return nil
	})
	r.putJournalOnly("k", 1)
	r.writeNextFile()
	if want := []string{"open", "create", "write", "close"}; !slices.Equal(calls, want) {
		t.Errorf("file calls: %v, want %v", calls, want)
	}
}

// A torn file whose name is a hash belongs to no known key, so it would count as damage although the journal has its
// record.
func TestKillWhileCreatingFileLeavesNoDamage(t *testing.T) {
	for _, k := range []key.Key{"k", key.Key(strings.Repeat("long/", 100))} {
		for calls, killed := 1, true; killed; calls++ {
			r := newRig(t)
			r.putJournalOnly(neighborOf(k), 1)
			r.writeNextFile()
			r.putJournalOnly(k, 1)
			r.disk.CrashAfter(calls)
			r.writeNextFile()
			killed = r.disk.Crashed()
			r.killAndReopen()
			var err error
			damaged := 0
			r.s.cfg.Events.Damaged = func(context.Context, string, string, string) { damaged++ }
			r.runTask(r.Scrub(func(int) {}, func(int, func(int) bool) {}, func(e error) { err = e }))
			if err != nil || damaged > 0 {
				t.Errorf("%.10q, killed in call %d: the scrub found %d damaged files, error %v", k, calls, damaged, err)
			}
			r.writeAllFiles()
			r.mustHaveIntactFile(k)
		}
	}
}

func TestFullDiskLeavesNoHalfWrittenFile(t *testing.T) {
	r := newRig(t)
	r.putJournalOnly(neighborOf("k"), 1)
	r.writeNextFile()
	_, part := simLocate("k")
	before := r.disk.Names(folderName(part, 1))
	r.putJournalOnly("k", 1)
	r.disk.Inject(func(op, name string) error {
		if op == "write" && strings.HasPrefix(name, keysDir) {
			return syscall.ENOSPC
		}
		return nil
	})
	r.writeNextFile()
	if after := r.disk.Names(folderName(part, 1)); !slices.Equal(after, before) {
		t.Errorf("files on the full disk: %v, want %v", after, before)
	}
	r.disk.Inject(nil)
	r.writeAllFiles()
	r.mustHaveIntactFile("k")
}

// The file of a purged tombstone comes back, and its key is written again. The tally then lacks one tombstone.
func TestWrongTallyHidesNoTombstone(t *testing.T) {
	r := newRig(t)
	other := r.putOtherTombstone()
	putTombstone(1)(r)
	r.writeAllFiles()
	_, part := simLocate("k")
	name := keyPath(folderName(part, 1), "k", register.Tombstone)
	old := r.disk.Bytes(name)
	purge(1)(r)
	r.writeAllFiles()
	r.checkpoint()
	r.killAndReopen()
	r.disk.WriteFile(name, old)
	putValue(2)(r)
	r.writeAllFiles()
	r.checkpoint()
	if n := r.s.Tally(part).Tombstones; n != 0 {
		t.Fatalf("the tally has %d tombstones; this test needs 0", n)
	}
	r.killAndReopen()
	if rec, err := r.Head(other); err != nil || rec.Kind != register.Tombstone {
		t.Errorf("the other key has kind %v, error %v; want its tombstone", rec.Kind, err)
	}
}

func (r *rig) writeAllFiles() {
	for run, ok := r.NextFile(); ok; run, ok = r.NextFile() {
		run()
	}
}

func (r *rig) mustHaveIntactFile(k key.Key) {
	r.Helper()
	_, part := simLocate(k)
	if _, _, err := VerifyKeyFile(r.disk, keyPath(folderName(part, 1), k, register.Data)); err != nil {
		r.Fatalf("the file of %.10q: %v", k, err)
	}
}
