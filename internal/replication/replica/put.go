package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// put stores the message's record. If the value's bytes are not in the message or on this node, put fetches them from
// another replica.
func (r *Replica) put(ctx context.Context, k key.Key, q *register.Request) error {
	err := r.putUploaded(ctx, k, &q.Message)
	if errors.Is(err, register.ErrNoBytes) && r.fetch != nil {
		err = r.putFetched(ctx, k, q, err)
	}
	if err == nil {
		q.Stored()
		return nil
	}
	if notWritten, ok := errors.AsType[*register.NotWrittenError](err); ok {
		return notWritten
	}
	if isNothingWritten(err) {
		return &register.NotWrittenError{Cause: err}
	}
	return unwrapUnknown(err)
}

// putUploaded stores the message's record. If the bytes can only come by their upload, it waits for that.
func (r *Replica) putUploaded(ctx context.Context, k key.Key, m *register.Message) error {
	id := m.Record.Value.Stage
	if id.IsZero() || len(m.Sources) > 0 {
		return r.store.Put(ctx, k, m.Epoch, *m.Record)
	}
	known := r.uploads.await(ctx, k, id, 0)
	err := r.store.Put(ctx, k, m.Epoch, *m.Record)
	if errors.Is(err, register.ErrNoBytes) && !known && r.uploads.await(ctx, k, id, overtakeMax) {
		err = r.store.Put(ctx, k, m.Epoch, *m.Record)
	}
	return err
}

// isNothingWritten reports whether an error of Store.Put guarantees that nothing was written.
func isNothingWritten(err error) bool {
	if _, unknown := errors.AsType[*register.UnknownError](err); unknown {
		return false
	}
	for _, target := range []error{register.ErrFull, register.ErrFailed, register.ErrStopped, context.Canceled, context.DeadlineExceeded} {
		if errors.Is(err, target) {
			return true
		}
	}
	return false
}

// unwrapUnknown strips the *register.UnknownError wrapper from a store error. Only the coordinator, which sees all
// replicas, can tell whether a write's outcome is unknown.
func unwrapUnknown(err error) error {
	if unknown, ok := errors.AsType[*register.UnknownError](err); ok {
		return unknown.Cause
	}
	return err
}

// putFetched fetches a record's value from another replica and stores the record. noBytesErr is the store's error about
// the missing value. The key stays locked at this replica during the fetch. Meanwhile, other writes can still reach a
// quorum among the remaining replicas.
func (r *Replica) putFetched(ctx context.Context, k key.Key, q *register.Request, noBytesErr error) error {
	ctx, done := r.uploads.interruptible(ctx, k, true)
	defer done()
	if m := &q.Message; m.Phase == register.Accept && m.Record.Value.Length > register.InlineMax && len(m.Sources) > 0 {
		if err := r.admitFetch(ctx); err != nil {
			return &register.NotWrittenError{Cause: err}
		}
		defer r.fetches.Release(1)
	}
	rec, err := *q.Message.Record, noBytesErr
	for _, from := range r.nearestFirst(q.Message.Sources) {
		if from == r.node {
			continue
		}
		began := time.Now()
		value, fetchErr := r.fetchValue(ctx, from, k, &rec)
		if r.events.Fetched != nil {
			r.events.Fetched(ctx, from, rec.Value.Length, time.Since(began), fetchErr)
		}
		if local, ok := errors.AsType[localError](fetchErr); ok {
			return &register.NotWrittenError{Cause: local.error} // another source would not help
		}
		if fetchErr != nil {
			err = fmt.Errorf("%w; %w", err, fetchErr) // the error of a peer names that peer
			continue
		}
		rec.Value = value
		if err = r.store.Put(ctx, k, q.Message.Epoch, rec); err != nil {
			r.store.Unstage(value)
		}
		return err
	}
	return &register.NotWrittenError{Cause: err}
}

// fetchesMax limits the long values that accepts fetch at once. Each reader of a missing value causes such an accept. If
// all shared a slow link, none would finish before the last. Repair limits its own updates.
const fetchesMax = 4

// admitFetch waits for a place among the fetches, but no longer than a coordinator waits for the answer.
func (r *Replica) admitFetch(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, register.WriteTimeMax)
	defer cancel()
	return r.fetches.Acquire(ctx, 1)
}

func (r *Replica) nearestFirst(nodes []ring.NodeID) []ring.NodeID {
	if r.distance == nil {
		return nodes
	}
	return slices.SortedStableFunc(slices.Values(nodes), func(a, b ring.NodeID) int { return r.distance(a) - r.distance(b) })
}

// sourceTimeout is how long a source may take to begin its answer. From then on, the transfer notices a stall itself.
const sourceTimeout = register.WriteTimeMax

// fetchValue fetches the bytes of rec's value from another replica. Version, length and checksum must match those of
// rec.
func (r *Replica) fetchValue(ctx context.Context, from ring.NodeID, k key.Key, rec *register.Record) (register.Value, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silent := time.AfterFunc(sourceTimeout, cancel)
	remote, body, err := r.fetch(ctx, from, k, rec.Version)
	silent.Stop()
	if body != nil {
		defer body.Close()
	}
	if err != nil {
		return register.Value{}, err
	}
	if remote.Version != rec.Version || body == nil {
		return register.Value{}, fmt.Errorf("that node's copy has version %v", remote.Version)
	}
	source := &sourceReader{Reader: body}
	value, err := r.receiveValue(ctx, rec, source)
	if err != nil && !source.failed && (errors.Is(err, register.ErrFull) || errors.Is(err, register.ErrFailed)) {
		return register.Value{}, localError{err}
	}
	if err != nil {
		return register.Value{}, err
	}
	if value.Length != rec.Value.Length || value.Sum != rec.Value.Sum {
		r.store.Unstage(value)
		return register.Value{}, fmt.Errorf("%w: got %d bytes with checksum %x, want %d bytes with checksum %x", errValueMismatch, value.Length, value.Sum, rec.Value.Length, rec.Value.Sum)
	}
	return value, nil
}

// A localError says that this node's own disk could not take a fetched value. The source is not to blame.
type localError struct{ error }

func (e localError) Unwrap() error { return e.error }

// A sourceReader notes whether reading from another replica has failed.
type sourceReader struct {
	io.Reader
	failed bool
}

func (s *sourceReader) Read(b []byte) (int, error) {
	n, err := s.Reader.Read(b)
	s.failed = s.failed || err != nil && err != io.EOF
	return n, err
}

var errValueMismatch = errors.New("the fetched bytes do not match the record")

// receiveValue reads the bytes of rec's value. It reads up to one byte more than the expected length, to detect a body
// that is too long. A value longer than register.InlineMax is staged: written to its own file, for a later Put.
func (r *Replica) receiveValue(ctx context.Context, rec *register.Record, body io.Reader) (register.Value, error) {
	body = io.LimitReader(body, rec.Value.Length+1)
	if rec.Value.Length > register.InlineMax {
		id, err := r.Stamp(ctx, 0) // stamps are unique even across restarts
		if err != nil {
			return register.Value{}, err
		}
		return r.store.Stage(ctx, id, body, rec.Value.Length)
	}
	b, err := io.ReadAll(body)
	if err != nil {
		return register.Value{}, err
	}
	return register.Value{Length: int64(len(b)), Sum: xxhash.Sum64(b), Inline: slices.Clip(b)}, nil
}
