// Package replicatest helps to test a replica and the packages above and below it. It provides an in-memory Store with
// fault injection, and a test of the contract that every Store must satisfy.
package replicatest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"sync"

	"github.com/cespare/xxhash/v2"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// A Call is one call of a Store's method. Key and Record are set if the method takes such arguments.
type Call struct {
	Method string
	Key    key.Key
	Record *register.Record
}

// Store is an in-memory replica.Store. The zero Store is empty. It is safe for concurrent use.
type Store struct {
	// Before is an optional hook that runs before a call takes effect. The hook can block to delay the call.
	// If the hook returns an error, the call returns that error and has no effect. The field must not change once the
	// store is in use.
	Before func(ctx context.Context, c Call) error
	// After is an optional hook that runs after a call has taken effect. The call returns the hook's error.
	After func(c Call) error

	mu         sync.Mutex // guards the fields below
	copies     map[key.Key]storedCopy
	staged     map[register.Stamp][]byte
	damaged    map[key.Key]bool
	ceiling    register.Time
	calls      map[string]int
	violations []string
}

type storedCopy struct {
	record register.Record
	bytes  []byte
}

// Calls returns how many times the method was called.
func (s *Store) Calls(method string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.calls[method]
}

// Violations lists the callers' violations of the replica.Store contract.
func (s *Store) Violations() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.violations
}

// Staged returns how many long values from Stage still wait for a Put or an Unstage.
func (s *Store) Staged() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.staged)
}

// Damage makes the copy of k unreadable until the next write.
func (s *Store) Damage(k key.Key) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.damaged == nil {
		s.damaged = map[key.Key]bool{}
	}
	s.damaged[k] = true
}

// Crash returns the store as the node would find it after a restart. The new store has all durable state, including
// damage, but no hooks.
func (s *Store) Crash() *Store {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &Store{copies: maps.Clone(s.copies), ceiling: s.ceiling, damaged: maps.Clone(s.damaged)}
}

func (s *Store) before(ctx context.Context, c Call) error {
	s.mu.Lock()
	if s.calls == nil {
		s.calls = map[string]int{}
	}
	s.calls[c.Method]++
	s.mu.Unlock()
	if s.Before == nil {
		return nil
	}
	return s.Before(ctx, c)
}

func (s *Store) after(c Call) error {
	if s.After == nil {
		return nil
	}
	return s.After(c)
}

// Head implements replica.Store.
func (s *Store) Head(ctx context.Context, k key.Key) (register.Record, error) {
	if err := s.before(ctx, Call{Method: "Head", Key: k}); err != nil {
		return register.Record{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.damaged[k] {
		return register.Record{}, &register.DamageError{Where: string(k), What: "damage injected by the test"}
	}
	return s.copies[k].record, nil
}

// Peek implements replica.Store. The Before hook can block Head and Read. So if that hook is set, Peek reports that the
// key is not in memory.
func (s *Store) Peek(k key.Key, _ bool) (register.Stamp, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.copies[k].record.Ballot, s.Before == nil
}

// Read implements replica.Store.
func (s *Store) Read(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
	if err := s.before(ctx, Call{Method: "Read", Key: k}); err != nil {
		return register.Record{}, nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.damaged[k] {
		return register.Record{}, nil, &register.DamageError{Where: string(k), What: "damage injected by the test"}
	}
	c := s.copies[k]
	if !c.record.Present() {
		return c.record, nil, nil
	}
	return c.record, nopCloser{bytes.NewReader(c.bytes)}, nil
}

type nopCloser struct{ *bytes.Reader }

func (nopCloser) Close() error { return nil }

// Stage implements replica.Store.
func (s *Store) Stage(ctx context.Context, id register.Stamp, r io.Reader, size int64) (register.Value, error) {
	if err := s.before(ctx, Call{Method: "Stage"}); err != nil {
		return register.Value{}, err
	}
	b, err := io.ReadAll(r)
	if err != nil {
		return register.Value{}, fmt.Errorf("stage %v: %w", id, err)
	}
	if size >= 0 && int64(len(b)) != size {
		return register.Value{}, fmt.Errorf("stage %v: %w", id, io.ErrUnexpectedEOF)
	}
	v := register.Value{Length: int64(len(b)), Sum: xxhash.Sum64(b)}
	if len(b) <= register.InlineMax {
		v.Inline = b
		return v, nil
	}
	v.Stage = id
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.staged == nil {
		s.staged = map[register.Stamp][]byte{}
	}
	s.staged[id] = b
	return v, nil
}

// Unstage implements replica.Store.
func (s *Store) Unstage(v register.Value) {
	_ = s.before(context.Background(), Call{Method: "Unstage"})
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.staged, v.Stage)
}

// Put implements replica.Store.
func (s *Store) Put(ctx context.Context, k key.Key, _ uint64, rec register.Record) error {
	call := Call{Method: "Put", Key: k, Record: &rec}
	if err := s.before(ctx, call); err != nil {
		return err
	}
	if err := s.put(k, rec); err != nil {
		return &register.NotWrittenError{Cause: err}
	}
	return s.after(call)
}

func (s *Store) put(k key.Key, rec register.Record) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.copies[k]
	if !old.record.Ballot.Less(rec.Ballot) {
		s.violations = append(s.violations, fmt.Sprintf("ballot %v of %q does not exceed the stored ballot %v", rec.Ballot, k, old.record.Ballot))
		return nil
	}
	b := rec.Value.Inline
	if staged, ok := s.staged[rec.Value.Stage]; ok {
		b = staged
		delete(s.staged, rec.Value.Stage)
	}
	if int64(len(b)) != rec.Value.Length {
		if old.record.Version != rec.Version || s.damaged[k] {
			return fmt.Errorf("version %v: %w", rec.Version, register.ErrNoBytes)
		}
		b = old.bytes // rec has the same version as old, so reuse old's bytes
	}
	rec.Value.Stage = register.Stamp{}
	if s.copies == nil {
		s.copies = map[key.Key]storedCopy{}
	}
	s.copies[k] = storedCopy{rec, b}
	delete(s.damaged, k)
	return nil
}

// Purge implements replica.Store.
func (s *Store) Purge(ctx context.Context, k key.Key, ballot register.Stamp) error {
	if err := s.before(ctx, Call{Method: "Purge", Key: k}); err != nil {
		return err
	}
	s.mu.Lock()
	if r := s.copies[k].record; r.Kind == register.Tombstone && r.Ballot == ballot && !s.damaged[k] {
		delete(s.copies, k)
	}
	s.mu.Unlock()
	return s.after(Call{Method: "Purge", Key: k})
}

// Clear implements replica.Store.
func (s *Store) Clear(ctx context.Context, k key.Key) error {
	if err := s.before(ctx, Call{Method: "Clear", Key: k}); err != nil {
		return err
	}
	s.mu.Lock()
	damaged := s.damaged[k]
	if damaged {
		delete(s.copies, k)
		delete(s.damaged, k)
	}
	s.mu.Unlock()
	if !damaged {
		return &register.NotWrittenError{Cause: errors.New("the copy is not damaged")}
	}
	return s.after(Call{Method: "Clear", Key: k})
}

// Ceiling implements replica.Store.
func (s *Store) Ceiling() register.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ceiling
}

// RaiseCeiling implements replica.Store.
func (s *Store) RaiseCeiling(ctx context.Context, t register.Time) error {
	if err := s.before(ctx, Call{Method: "RaiseCeiling"}); err != nil {
		return err
	}
	s.mu.Lock()
	s.ceiling = max(s.ceiling, t)
	s.mu.Unlock()
	return s.after(Call{Method: "RaiseCeiling"})
}

// LowerCeiling implements replica.Store.
func (s *Store) LowerCeiling(ctx context.Context, t register.Time) error {
	s.mu.Lock()
	s.ceiling = min(s.ceiling, t)
	s.mu.Unlock()
	return s.RaiseCeiling(ctx, t)
}

// HighestBallot implements replica.Store.
func (s *Store) HighestBallot(context.Context) (highest register.Time, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.copies {
		highest = max(highest, c.record.Ballot.Time)
	}
	return highest, nil
}
