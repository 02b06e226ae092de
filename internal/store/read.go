package store

import (
	"context"
	"errors"
	"io"
	"io/fs"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/journal"
)

// Head and Read answer from memory if they can. Otherwise they read the key's file without a lock, so a write may
// interfere. Keys are hashed into buckets called stripes, and each write raises its stripe's sequence number. If that
// number changes during a read, the read may have to start over; headOnce and readOnce say when.

// errRaced means that a write interfered with a read. Only retryRaced sees this error.
var errRaced = errors.New("a write overlapped the read")

// retryRaced calls read with a fresh view of k, until read returns anything but errRaced. The loop cannot spin:
// each retry needs another durable write to the key's stripe.
func (s *Store) retryRaced(k key.Key, read func(view) error) error {
	for {
		v, err := s.view(k)
		if err == nil {
			err = read(v)
		}
		if err != errRaced {
			return err
		}
	}
}

// Head returns the newest record of k that is durable here, or the zero Record if there is none. Value.Inline may be
// nil. Errors: *register.DamageError; register.ErrStateUnknown.
func (s *Store) Head(ctx context.Context, k key.Key) (register.Record, error) {
	rec, _, err := s.head(ctx, k, false)
	return rec, err
}

// head does the work of Head. This node's copy of k is called untrusted if it may be damaged or outdated. For an
// untrusted copy, head returns an error unless allowUntrusted is set. seq is the sequence number of the key's stripe.
// The record is current as long as that number does not change.
func (s *Store) head(ctx context.Context, k key.Key, allowUntrusted bool) (rec register.Record, seq uint64, err error) {
	err = s.retryRaced(k, func(v view) (err error) {
		seq = v.seq
		rec, err = s.headOnce(ctx, &v, allowUntrusted)
		return err
	})
	return rec, seq, err
}

// headOnce makes one attempt for head. Any write to the stripe causes a retry. This is stricter than readOnce, because
// writers rely on head for the exact record that they replace. A writer must remove that record from the partition's
// digest (a set of hashes over its records).
func (s *Store) headOnce(ctx context.Context, v *view, allowUntrusted bool) (register.Record, error) {
	trusted := v.untrustedReason == ""
	switch {
	case !trusted && !allowUntrusted:
		return register.Record{}, s.untrustedError(v)
	case v.unwritten != nil:
		return v.unwritten.Rec, nil
	case trusted: // use the cache only for a trusted copy; for others, the digest needs the file's real contents
		if rec, ok := s.cachedHead(v); ok {
			return rec, nil
		}
	}
	rec, err := s.readHead(v)
	outdated := rec.Ballot.Less(v.lastWritten.Ballot)
	if raced := s.cacheHead(v, &rec, err == nil && trusted && !outdated); raced {
		return register.Record{}, errRaced
	}
	switch {
	case err != nil:
		return register.Record{}, s.reportDamage(ctx, v.key, err)
	case outdated && allowUntrusted: // the file has lost its last write, but the digest still includes that write
		return register.Record{Ballot: v.lastWritten.Ballot, Kind: v.lastWritten.Kind, Value: register.Value{Length: v.lastWritten.Length}}, nil
	case outdated:
		return register.Record{}, s.reportOutdated(v.folder, v.key)
	}
	return rec, nil
}

// Read returns the newest record of k that is durable here. If the record has a value, Read also returns a reader for
// that value, which the caller must close. Errors: register.ErrStateUnknown; *register.DamageError, from Read or from
// the reader. The reader verifies each block's checksum before returning bytes from it.
func (s *Store) Read(ctx context.Context, k key.Key) (rec register.Record, body io.ReadSeekCloser, err error) {
	err = s.retryRaced(k, func(v view) (err error) {
		rec, body, err = s.readOnce(ctx, &v)
		return err
	})
	return rec, body, err
}

// readOnce makes one attempt for Read. A write to the stripe causes a retry only if the file looked damaged, missing or
// outdated.
func (s *Store) readOnce(ctx context.Context, v *view) (register.Record, io.ReadSeekCloser, error) {
	if v.untrustedReason != "" {
		return register.Record{}, nil, s.untrustedError(v)
	}
	if rec, ok := s.cachedValue(v); ok {
		return rec, newMemoryBody(&rec), nil
	}
	rec, body, err := s.readValue(ctx, v)
	switch {
	case s.racedWithWrite(v, &rec, err):
		err = errRaced
	case err != nil:
		err = s.reportDamage(ctx, v.key, err)
	case v.unwritten != nil && rec.Ballot.Less(v.unwritten.Rec.Ballot):
		err = &register.DamageError{Where: s.keyPath(v.folder, v.key, register.Data), What: "the file is gone"}
	case rec.Ballot.Less(v.lastWritten.Ballot):
		err = s.reportOutdated(v.folder, v.key)
	default:
		s.cacheRecord(v, &rec)
		return rec, body, nil
	}
	if body != nil {
		body.Close()
	}
	return register.Record{}, nil, err
}

// A view is a snapshot of a key's in-memory state.
type view struct {
	key             key.Key
	hash            uint64
	part            int
	gen             uint32           // the partition's generation, which rises when its records are discarded
	seq             uint64           // the sequence number of the key's stripe
	unwritten       *item            // the newest record in the journal, if durable but not yet in the key's file
	head            *register.Record // the record in the key's file, if the stripe has cached it
	folder          string
	untrustedReason string        // why the copy is not trusted; "" for a trusted copy
	lastWritten     journal.Prior // the record recently written to the key's file; the file must not be older
}

// view returns the view of k. It returns an error if a failed write has left the key's state unknown.
func (s *Store) view(k key.Key) (view, error) {
	hash, part := s.cfg.Locate(k)
	s.mu.RLock()
	defer s.mu.RUnlock()
	st := s.stripe(hash)
	v := view{
		key: k, hash: hash, part: part, gen: s.generations[part].Load(), seq: st.seq, unwritten: s.m.unwritten(k),
		folder: s.folders[part], untrustedReason: s.m.state.trust.untrustedReason(part, hash, k), lastWritten: s.recent.lookup(hash),
	}
	if st.lastHead != nil && st.lastHead.key == k {
		v.head = &st.lastHead.rec
	}
	return v, s.m.checkStateKnown(k)
}

// untrustedError returns the error for reading a copy that is not trusted.
func (s *Store) untrustedError(v *view) error {
	return &register.DamageError{Where: s.keyPath(v.folder, v.key, register.Data), What: v.untrustedReason}
}

// racedWithWrite reports whether a concurrent write may explain why a file was damaged, missing or outdated. The file
// may have been half written, or may have moved between the value and tombstone folders. The file is not outdated if
// rec is at least as new as both v.lastWritten and v.unwritten.
func (s *Store) racedWithWrite(v *view, rec *register.Record, err error) bool {
	upToDate := rec.Kind != register.None && !rec.Ballot.Less(v.lastWritten.Ballot) && (v.unwritten == nil || !rec.Ballot.Less(v.unwritten.Rec.Ballot))
	if err == nil && upToDate || err != nil && !isDamage(err) {
		return false
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.stripe(v.hash).seq != v.seq
}

// readHead reads the key's record, without its value, from its file.
func (s *Store) readHead(v *view) (register.Record, error) {
	file, err := s.openViewed(v)
	if file == nil || err != nil {
		return register.Record{}, err
	}
	defer file.Close()
	return file.Rec, nil
}

// readValue reads the key's record and value from its file. A large value is read from the staging folder until its
// file has been renamed into place.
func (s *Store) readValue(ctx context.Context, v *view) (register.Record, io.ReadSeekCloser, error) {
	var file *openFile
	var err error
	if v.unwritten != nil {
		file, err = s.openFile(stagePath(v.unwritten.Rec.Value.Stage), v.key, false)
	}
	if file == nil && err == nil {
		file, err = s.openViewed(v)
	}
	if file == nil || err != nil {
		return register.Record{}, nil, err
	}
	if !file.Rec.Present() {
		file.Close()
		return file.Rec, nil, nil
	}
	if file.Rec.Value.Length > register.InlineMax {
		return file.Rec, &fileBody{openFile: file, ctx: ctx, store: s}, nil
	}
	defer file.Close()
	rec := file.Rec
	if rec.Value.Inline, err = file.readValue(); err != nil {
		return register.Record{}, nil, err
	}
	return rec, newMemoryBody(&rec), nil
}

// openViewed is like openKey, but spares a new key the search for a tombstone file if its partition has none. The files
// of an untrusted copy may be in any state, so both are tried.
func (s *Store) openViewed(v *view) (*openFile, error) {
	if v.untrustedReason == "" && s.lacksTombstones(v) {
		return s.openFile(s.keyPath(v.folder, v.key, register.Data), v.key, false)
	}
	return s.openKey(v.folder, v.key)
}

// The values of Store.tombstones. They only rise while the store is open.
const (
	tombstonesUnknown = iota
	tombstonesAbsent
	tombstonesPossible // set before a tombstone becomes visible
)

// lacksTombstones reports whether the partition of v had no tombstone file when v was taken. The first call looks at
// the tombstone folder. The tally would be no proof: overwriting a tombstone file that was restored by hand lowers the
// count, which could then hide the tombstone of another key.
func (s *Store) lacksTombstones(v *view) bool {
	state := &s.tombstones[v.part]
	if state.Load() == tombstonesUnknown {
		found := uint32(tombstonesPossible)
		err := s.fs.Walk(v.folder+"/"+deletedDir, func(string) error { return fs.ErrExist })
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			found = tombstonesAbsent
		}
		state.CompareAndSwap(tombstonesUnknown, found)
	}
	return state.Load() == tombstonesAbsent
}
