package replicatest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/iotest"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/replication/replica"
)

// Run checks that the stores returned by newStore satisfy the contract of replica.Store. Each call of newStore must
// return an empty store.
func Run(t *testing.T, newStore func(t *testing.T) replica.Store) {
	for name, check := range map[string]func(s *suite){
		"a record reads back as it was put":        (*suite).testReadBack,
		"values of all lengths read back":          (*suite).testLengths,
		"a tombstone is not the same as no record": (*suite).testTombstones,
		"an unstaged value leaves no trace":        (*suite).testUnstage,
		"a record without its bytes is refused":    (*suite).testNoBytes,
		"Stage returns the body's read error":      (*suite).testBrokenBody,
		"the ceiling only rises":                   (*suite).testCeiling,
		"only the named tombstone is purged":       (*suite).testPurge,
		"an undamaged copy is not cleared":         (*suite).testClear,
		"readers see whole records only":           (*suite).testConcurrent,
		"a cancelled put is all or nothing":        (*suite).testCancelledPut,
	} {
		t.Run(name, func(t *testing.T) { check(&suite{t, newStore(t), 0}) })
	}
}

type suite struct {
	*testing.T
	store replica.Store
	clock register.Time
}

func (s *suite) stamp() register.Stamp {
	s.clock++
	return register.Stamp{Time: s.clock, Node: 1}
}

// record makes a record that is newer than all earlier ones. It passes a Data record's value to Store.Stage, so that
// the record is ready for Put.
func (s *suite) record(kind register.Kind, value string) register.Record {
	s.Helper()
	r := register.Record{
		Operation: s.stamp(),
		Version:   s.stamp(),
		History:   []register.HistoryEntry{{Version: s.stamp(), Operation: s.stamp()}, {Version: s.stamp()}},
		Kind:      kind,
	}
	r.Ballot = s.stamp()
	if kind == register.Data {
		r.Metadata = []register.Field{{Name: register.ContentType, Value: "text/plain"}, {Name: "x", Value: ""}}
		r.Value = s.stage(value)
	}
	return r
}

func (s *suite) stage(value string) register.Value {
	s.Helper()
	body := iotest.DataErrReader(strings.NewReader(value)) // like net/http, it returns io.EOF with the last bytes
	v, err := s.store.Stage(s.Context(), s.stamp(), body, int64(len(value)))
	if err != nil {
		s.Fatalf("Stage of %d bytes: %v", len(value), err)
	}
	if v.Length != int64(len(value)) || (v.Inline != nil || v.Length == 0) != (len(value) <= register.InlineMax) {
		s.Fatalf("Stage of %d bytes gives length %d, inline %v", len(value), v.Length, v.Inline != nil)
	}
	return v
}

func (s *suite) put(k key.Key, r register.Record) {
	s.Helper()
	if err := s.store.Put(s.Context(), k, 1, r); err != nil {
		s.Fatalf("Put of %q at %v: %v", k, r.Ballot, err)
	}
}

// expect checks that k holds the record r and the given value.
func (s *suite) expect(k key.Key, r register.Record, value string) {
	s.Helper()
	head, err := s.store.Head(s.Context(), k)
	if err != nil {
		s.Fatalf("Head of %q: %v", k, err)
	}
	if !sameRecord(head, r) {
		s.Fatalf("Head of %q is %+v, want %+v", k, head, r)
	}
	rec, body, err := s.store.Read(s.Context(), k)
	if err != nil {
		s.Fatalf("Read of %q: %v", k, err)
	}
	if !sameRecord(rec, r) || (body != nil) != r.Present() {
		s.Fatalf("Read of %q is %+v with body %v, want %+v", k, rec, body != nil, r)
	}
	if body == nil {
		return
	}
	defer body.Close()
	got, err := io.ReadAll(body)
	if err != nil || string(got) != value {
		s.Fatalf("Read of %q gives %d bytes (%v), want %d", k, len(got), err, len(value))
	}
	half := int64(len(value) / 2)
	if pos, err := body.Seek(half, io.SeekStart); err != nil || pos != half {
		s.Fatalf("Seek to %d: %d, %v", half, pos, err)
	}
	if got, err = io.ReadAll(body); err != nil || string(got) != value[half:] {
		s.Fatalf("reading from offset %d of %q gives %d bytes (%v), want %d", half, k, len(got), err, len(value)-int(half))
	}
}

// sameRecord reports whether two records are equal. It ignores where their values are stored.
func sameRecord(a, b register.Record) bool {
	return bytes.Equal(a.AppendFields(nil), b.AppendFields(nil))
}

func (s *suite) testReadBack() {
	s.expect("k", register.Record{}, "")
	first := s.record(register.Data, "one")
	s.put("k", first)
	s.expect("k", first, "one")
	second := s.record(register.Data, "")
	s.put("k", second)
	s.expect("k", second, "")
	second.Ballot = s.stamp()
	second.Value.Inline = []byte{}
	s.put("k", second)
	s.expect("k", second, "")
	s.expect("another", register.Record{}, "")
}

func (s *suite) testLengths() {
	for i, n := range []int{0, 1, 4095, 4096, register.InlineMax - 1, register.InlineMax, register.InlineMax + 1, 3*register.InlineMax + 17, 1 << 20} {
		k := key.Key(fmt.Sprint("of length ", n))
		value := strings.Repeat(fmt.Sprint(i), n)
		r := s.record(register.Data, value)
		s.put(k, r)
		s.expect(k, r, value)
	}
}

func (s *suite) testTombstones() {
	tombstone := s.record(register.Tombstone, "")
	s.put("never there", tombstone)
	s.expect("never there", tombstone, "")
	s.put("k", s.record(register.Data, strings.Repeat("long", register.InlineMax)))
	tombstone = s.record(register.Tombstone, "")
	s.put("k", tombstone)
	s.expect("k", tombstone, "")
	recreated := s.record(register.Data, "again")
	s.put("k", recreated)
	s.expect("k", recreated, "again")
}

func (s *suite) testUnstage() {
	long := strings.Repeat("long", register.InlineMax)
	s.store.Unstage(s.stage("short"))
	s.store.Unstage(s.stage(long))
	s.store.Unstage(register.Value{})
	r := s.record(register.Data, long)
	s.put("k", r)
	s.store.Unstage(r.Value) // Put has taken the value, so this does nothing
	s.expect("k", r, long)
}

func (s *suite) testNoBytes() {
	for _, value := range []string{"short", strings.Repeat("long", register.InlineMax)} {
		k := key.Key(value[:4])
		r := s.record(register.Data, value)
		s.store.Unstage(r.Value)
		r.Value.Inline, r.Value.Stage = nil, register.Stamp{}
		var notWritten *register.NotWrittenError
		expectRefused := func() {
			if err := s.store.Put(s.Context(), k, 1, r); !errors.Is(err, register.ErrNoBytes) || !errors.As(err, &notWritten) {
				s.Errorf("Put of a record whose %d bytes are missing: %v, want a NotWrittenError that wraps ErrNoBytes", len(value), err)
			}
		}
		expectRefused()
		s.expect(k, register.Record{}, "")
		old := s.record(register.Data, "another version")
		r.Ballot = s.stamp()
		s.put(k, old)
		expectRefused()
		s.expect(k, old, "another version")
		r.Ballot, r.Value = s.stamp(), s.stage(value)
		s.put(k, r)
		r.Ballot, r.Value.Inline, r.Value.Stage = s.stamp(), nil, register.Stamp{}
		s.put(k, r) // the same version at a higher ballot
		s.expect(k, r, value)
	}
}

func (s *suite) testBrokenBody() {
	errBroken := errors.New("the client went away")
	for _, n := range []int{0, 10, 2 * register.InlineMax} {
		body := io.MultiReader(strings.NewReader(strings.Repeat("x", n)), iotest.ErrReader(errBroken))
		if _, err := s.store.Stage(s.Context(), s.stamp(), body, -1); !errors.Is(err, errBroken) {
			s.Errorf("Stage of a body that fails after %d bytes returned %v, want an error that wraps %v", n, err, errBroken)
		}
	}
}

func (s *suite) testPurge() {
	value, tombstone := s.record(register.Data, "value"), s.record(register.Tombstone, "")
	later := s.record(register.Data, "later")
	purge := func(ballot register.Stamp) {
		s.Helper()
		if err := s.store.Purge(s.Context(), "k", ballot); err != nil {
			s.Fatalf("Purge of %v: %v", ballot, err)
		}
	}
	purge(tombstone.Ballot) // there is no tombstone
	s.expect("k", register.Record{}, "")
	s.put("k", value)
	purge(value.Ballot)
	s.expect("k", value, "value")
	s.put("k", tombstone)
	purge(value.Ballot)
	s.expect("k", tombstone, "")
	purge(tombstone.Ballot)
	s.expect("k", register.Record{}, "")
	purge(tombstone.Ballot)
	s.put("k", later)
	purge(tombstone.Ballot)
	s.expect("k", later, "later")
}

func (s *suite) testClear() {
	for _, r := range []register.Record{{}, s.record(register.Data, "value"), s.record(register.Tombstone, "")} {
		value := ""
		if r.Present() {
			value = "value"
		}
		if r.Kind != register.None {
			s.put("k", r)
		}
		if err := s.store.Clear(s.Context(), "k"); err == nil {
			s.Error("Clear of an undamaged copy succeeded, want an error")
		}
		s.expect("k", r, value)
	}
}

func (s *suite) testCeiling() {
	for _, t := range []register.Time{10, 20, 15} {
		if err := s.store.RaiseCeiling(s.Context(), t); err != nil {
			s.Fatal(err)
		}
		if c := s.store.Ceiling(); c < t || c < 20 && t > 10 {
			s.Errorf("Ceiling() = %d after RaiseCeiling(%d), want at least the highest value so far", c, t)
		}
	}
	if err := s.store.LowerCeiling(s.Context(), 5); err != nil || s.store.Ceiling() != 5 {
		s.Errorf("LowerCeiling(5) = %v, and then Ceiling() = %d", err, s.store.Ceiling())
	}
	s.put("older", s.record(register.Data, "value"))
	newest := s.record(register.Tombstone, "")
	s.put("newest", newest)
	if t, err := s.store.HighestBallot(s.Context()); err != nil || t != newest.Ballot.Time {
		s.Errorf("HighestBallot() = %d, %v; want %d", t, err, newest.Ballot.Time)
	}
}

func (s *suite) testConcurrent() {
	const writers, writes = 4, 25
	var wg sync.WaitGroup
	records := make([][]register.Record, writers)
	for i := range writers {
		for j := range writes {
			records[i] = append(records[i], s.record(register.Data, strings.Repeat(fmt.Sprint(j%10), 100+j)))
		}
		k := key.Key(fmt.Sprint(i))
		wg.Go(func() {
			for _, r := range records[i] {
				if err := s.store.Put(s.Context(), k, 1, r); err != nil {
					s.Error(err)
				}
			}
		})
		wg.Go(func() {
			for range 2 * writes {
				rec, body, err := s.store.Read(s.Context(), k)
				if err != nil {
					s.Error(err)
					return
				}
				if body == nil {
					continue
				}
				b, err := io.ReadAll(body)
				body.Close()
				if j := slices.IndexFunc(records[i], func(r register.Record) bool { return sameRecord(r, rec) }); j < 0 || err != nil ||
					string(b) != strings.Repeat(fmt.Sprint(j%10), 100+j) {
					s.Errorf("record %v of %q does not match any write: read %d bytes (error: %v)", rec.Ballot, k, len(b), err)
				}
			}
		})
	}
	wg.Wait()
	for i := range writers {
		s.expect(key.Key(fmt.Sprint(i)), records[i][writes-1], strings.Repeat(fmt.Sprint((writes-1)%10), 100+writes-1))
	}
}

func (s *suite) testCancelledPut() {
	ctx, cancel := context.WithCancel(s.Context())
	cancel()
	old, r := s.record(register.Data, "old"), s.record(register.Data, "new")
	s.put("k", old)
	switch err := s.store.Put(ctx, "k", 1, r); {
	case err == nil:
		s.expect("k", r, "new")
	case errors.Is(err, context.Canceled):
		s.expect("k", old, "old")
	default:
		s.Errorf("a cancelled Put returned %v, want nil or context.Canceled", err)
	}
}
