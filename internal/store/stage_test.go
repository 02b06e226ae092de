package store

import (
	"bytes"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/estorajed/estorajed/internal/model/register"
)

// A value is staged, and then its coordinator dies. The store must keep the value for register.StageTTL, which is
// longer than any write takes, and then remove it. An accept that arrives later is refused, and the older record stays.
func TestStagedValueExpiresWithoutAccept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSimDisk(t)
		var files, size atomic.Int64
		s := startStore(t, Config{FS: d, Events: Events{StagedExpired: func(n int, bytes int64) { files.Add(int64(n)); size.Add(bytes) }}})
		value := pattern(3 * register.InlineMax)
		stage := func(n uint64, body io.Reader) register.Record {
			t.Helper()
			b := register.Stamp{Time: register.Time(n), Node: 1}
			v, err := s.Stage(t.Context(), b, body, int64(len(value)))
			if err != nil {
				t.Fatal(err)
			}
			return register.Record{Ballot: b, Version: b, Operation: b, Kind: register.Data, Value: v}
		}
		s.mustPut("late", 1, []byte("before"))
		late, prompt := stage(2, bytes.NewReader(value)), stage(3, bytes.NewReader(value))
		time.Sleep(register.StageTTL - 2*housekeepingInterval)
		if err := s.Put(t.Context(), "prompt", 1, prompt); err != nil {
			t.Errorf("a write before the expiry failed: %v", err)
		}
		if n := s.Status().Staged; n != 1 {
			t.Errorf("%d values are staged before the expiry, want 1", n)
		}
		time.Sleep(4 * housekeepingInterval)
		if status, left := s.Status(), d.Names(stagingDir); status.Staged != 0 || status.StagedBytes != 0 || len(left) > 0 {
			t.Errorf("%d values (%d bytes) are still staged after the expiry, in files %q; want none", status.Staged, status.StagedBytes, left)
		}
		if files.Load() != 1 || size.Load() != int64(len(value)) {
			t.Errorf("%d files of %d bytes were reported as removed, want 1 of %d", files.Load(), size.Load(), len(value))
		}
		var nothingErr *register.NotWrittenError
		if err := s.Put(t.Context(), "late", 1, late); !errors.As(err, &nothingErr) || !errors.Is(err, register.ErrNoBytes) {
			t.Errorf("an accept after the expiry: got %v, want a NotWrittenError that wraps ErrNoBytes", err)
		}
		s.mustGet("late", []byte("before"))
		s.mustGet("prompt", value)

		slow := &slowReader{bytes.NewReader(value), 2 * register.StageTTL}
		if err := s.Put(t.Context(), "slow", 1, stage(4, slow)); err != nil {
			t.Errorf("a write whose upload took longer than StageTTL failed: %v", err)
		}
		s.mustGet("slow", value)
	})
}

// An upload arrives twice, and its write is proposed twice. The two records must not share a staged file: the work that
// is left for the first would remove the bytes of the second.
func TestRepeatedUploadKeepsItsBytes(t *testing.T) {
	for _, tc := range []struct {
		name    string
		between func(*rig)
	}{
		{"the first record is still in the journal", func(*rig) {}},
		{"the first record has its key file", (*rig).writeNextFile},
		{"the process is killed", (*rig).killAndReopen},
		{"the process is killed after writing the key file", func(r *rig) { r.writeNextFile(); r.killAndReopen() }},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := newRig(t)
			id, second := register.Stamp{Time: 1, Node: 1}, register.Stamp{Time: 2, Node: 1}
			accept := func(ballot register.Stamp) {
				err := errors.New("not durable yet")
				r.Put("k", 1, register.Record{Ballot: ballot, Version: id, Operation: id, Kind: register.Data, Value: r.stage(id, "bytes")}, func(e error) { err = e })
				run, _ := r.NextBatch()
				if run(); err != nil {
					t.Fatal(err)
				}
			}
			accept(id)
			tc.between(r)
			accept(second)
			for r.CleanUp() {
			}
			r.writeNextFile()

			rec, body, err := r.Read("k")
			if err != nil {
				t.Fatal(err)
			}
			defer body.Close()
			if got, err := io.ReadAll(body); err != nil || string(got) != "bytes" || rec.Ballot != second {
				t.Errorf("got %q at ballot %v, error %v; want the value at ballot %v", got, rec.Ballot, err, second)
			}
		})
	}
}

// slowReader is a reader that waits before each read.
type slowReader struct {
	io.Reader
	pause time.Duration
}

func (r *slowReader) Read(b []byte) (int, error) {
	time.Sleep(r.pause)
	return r.Reader.Read(b)
}

func TestRefusedLargeValueLeavesNoFile(t *testing.T) {
	d := newSimDisk(t)
	s := startStore(t, Config{FS: d})
	b := register.Stamp{Time: 5, Node: 1}
	v, err := s.Stage(t.Context(), b, bytes.NewReader(pattern(200_000)), -1)
	if err != nil {
		t.Fatal(err)
	}
	s.mu.Lock()
	s.m.sealed = true // simulate a journal that cannot grow because the disk is full
	s.stallErr = register.ErrFull
	s.mu.Unlock()
	err = s.Put(t.Context(), "k", 1, register.Record{Ballot: b, Version: b, Operation: b, Kind: register.Data, Value: v})
	var nothingErr *register.NotWrittenError
	if !errors.As(err, &nothingErr) {
		t.Errorf("got %v, want a NotWrittenError", err)
	}
	if names, _ := d.List(stagingDir); len(names) != 0 {
		t.Errorf("staged files left behind: %v; want none", names)
	}
	s.mu.Lock()
	s.m.sealed, s.stallErr = false, nil
	s.mu.Unlock()
}

func TestStagingUnknownLengthAllocatesOnlyForItsBytes(t *testing.T) {
	s := startStore(t, Config{FS: newSimDisk(t)})
	for _, n := range []int{0, 10, 5000, register.InlineMax} {
		v, err := s.Stage(t.Context(), register.Stamp{Time: 1, Node: 1}, bytes.NewReader(pattern(n)), -1)
		if err != nil || len(v.Inline) != n || cap(v.Inline) > n+n/4+64 {
			t.Errorf("a value of %d bytes has capacity %d, error %v; want little spare capacity", n, cap(v.Inline), err)
		}
	}
}

func TestStageIgnoresWrongAnnouncedLength(t *testing.T) {
	s := startStore(t, Config{FS: newSimDisk(t)})
	for _, tc := range []struct{ announced, actual int }{
		{10, 20}, {10, register.InlineMax + 10}, {100_000, 5}, {-1, 70_000}, {0, 1}, {register.InlineMax, register.InlineMax + 1}, {1 << 20, 100_000},
	} {
		id := register.Stamp{Time: register.Time(tc.announced + 2), Node: 9}
		v, err := s.Stage(t.Context(), id, bytes.NewReader(pattern(tc.actual)), int64(tc.announced))
		if err != nil || v.Length != int64(tc.actual) || v.Sum != xxhash.Sum64(pattern(tc.actual)) {
			t.Errorf("%d bytes announced, %d sent: staged %d bytes, %v", tc.announced, tc.actual, v.Length, err)
		}
		if (v.Inline != nil) != (tc.actual <= register.InlineMax) {
			t.Errorf("%d bytes announced, %d sent: stored inline is %v, want the opposite", tc.announced, tc.actual, v.Inline != nil)
		}
		s.Unstage(v)
	}
	if left := s.Status().Staged; left != 0 {
		t.Errorf("%d values are still staged", left)
	}
}

func TestInterruptedUploadLeavesNoFile(t *testing.T) {
	d := newSimDisk(t)
	s := startStore(t, Config{FS: d})
	for _, n := range []int{0, 100, 200_000} {
		broken := io.MultiReader(bytes.NewReader(pattern(n)), &failingReader{io.ErrUnexpectedEOF})
		_, err := s.Stage(t.Context(), register.Stamp{Time: 5, Node: 1}, broken, -1)
		if !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("after %d bytes: %v, want the reader's error", n, err)
		}
	}
	if names, _ := d.List(stagingDir); len(names) != 0 || s.Status().Staged != 0 {
		t.Errorf("staged files left behind: %v; want none", names)
	}
}

type failingReader struct{ err error }

func (f *failingReader) Read([]byte) (int, error) { return 0, f.err }
