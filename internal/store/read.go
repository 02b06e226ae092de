package store

import (
	"context"
	"io"
	"sync/atomic"

	"github.com/maypok86/otter/v2"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/store/journal"
)

// Head and Read take the same steps. They answer from memory if they can. Otherwise they read the key's file, and retry
// if a write interfered.
//
// Their retry rules differ. Keys are hashed into buckets called stripes, and each write raises its stripe's sequence
// number. If that number rose while the file was read, Head always tries again. Read tries again only if the number
// rose and the file appeared damaged, missing or outdated. Head is stricter because a writer calls Head to find the
// key's previous record. The writer must remove exactly that record from the digest.

// Head returns the newest record of k that is durable here, or the zero Record if there is none. Value.Inline may be
// nil. Errors: *register.DamageError; register.ErrUnsettled.
func (s *Store) Head(ctx context.Context, k key.Key) (register.Record, error) {
	rec, _, err := s.head(ctx, k, false)
	return rec, err
}

// head does the work of Head. If allowUntrusted is set, it also returns the record of a copy that is not trusted. seq
// is the sequence number of the key's stripe. The record is current as long as that number does not change.
func (s *Store) head(ctx context.Context, k key.Key, allowUntrusted bool) (rec register.Record, seq uint64, err error) {
	for {
		v, err := s.view(k)
		if err == nil && !allowUntrusted {
			err = s.checkTrusted(&v)
		}
		if err != nil {
			return register.Record{}, v.seq, err
		}
		if v.unwritten != nil {
			return v.unwritten.Rec, v.seq, nil
		}
		if v.untrustedReason == "" { // an untrusted copy skips the cache: digest updates need the file's real contents
			if rec, ok := s.cachedHead(&v); ok {
				return rec, v.seq, nil
			}
		}
		rec, err := s.readHead(&v)
		outdated := rec.Ballot.Less(v.lastWritten.Ballot)
		if !s.cacheHead(&v, &rec, err == nil && !outdated && v.untrustedReason == "") {
			continue
		}
		switch {
		case err != nil:
			return register.Record{}, v.seq, s.reportDamage(ctx, k, err)
		// The file is outdated. Return the record that was last written, because the digest holds that record's hash.
		case outdated && allowUntrusted:
			return register.Record{Ballot: v.lastWritten.Ballot, Kind: v.lastWritten.Kind, Value: register.Value{Length: v.lastWritten.Length}}, v.seq, nil
		case outdated:
			return register.Record{}, v.seq, s.reportOutdated(v.folder, k)
		}
		return rec, v.seq, nil
	}
}

// Read returns the newest record of k that is durable here. If the record has a value, Read also returns a reader for
// that value, which the caller must close. Errors: register.ErrUnsettled; *register.DamageError, from Read or from the
// reader. The reader verifies each block's checksum before returning bytes from it.
func (s *Store) Read(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
	for {
		v, err := s.view(k)
		if err == nil {
			err = s.checkTrusted(&v)
		}
		if err != nil {
			return register.Record{}, nil, err
		}
		if rec, ok := s.cachedValue(&v); ok {
			return rec, newMemoryBody(&rec), nil
		}
		rec, body, err := s.readValue(ctx, &v)
		retry := s.racedWithWrite(&v, &rec, err)
		switch {
		case retry:
		case err != nil:
			err = s.reportDamage(ctx, k, err)
		case v.unwritten != nil && rec.Ballot.Less(v.unwritten.Rec.Ballot):
			err = &register.DamageError{Where: s.keyPath(v.folder, k, register.Data), What: "the file is gone"}
		case rec.Ballot.Less(v.lastWritten.Ballot):
			err = s.reportOutdated(v.folder, k)
		default:
			s.cacheRecord(&v, &rec)
			return rec, body, nil
		}
		if body != nil {
			body.Close()
		}
		if !retry {
			return register.Record{}, nil, err
		}
	}
}

// A view is a snapshot of a key's in-memory state.
type view struct {
	key             key.Key
	hash            uint64
	gen             uint32           // the partition's generation, which rises when its records are discarded
	seq             uint64           // the sequence number of the key's stripe
	unwritten       *item            // the newest durable record, if its file is still to be written
	head            *register.Record // the file's record, if the stripe has cached it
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
		key: k, hash: hash, gen: s.generations[part].Load(), seq: st.seq, unwritten: s.m.unwritten(k), folder: s.folders[part],
		untrustedReason: s.m.state.doubts.untrustedReason(part, hash, k), lastWritten: s.recent.lookup(hash),
	}
	if st.lastHead != nil && st.lastHead.key == k {
		v.head = &st.lastHead.rec
	}
	return v, s.m.checkSettled(k)
}

// checkTrusted returns an error if the copy of the key is not trusted.
func (s *Store) checkTrusted(v *view) error {
	if v.untrustedReason == "" {
		return nil
	}
	return &register.DamageError{Where: s.keyPath(v.folder, v.key, register.Data), What: v.untrustedReason}
}

// racedWithWrite reports whether a concurrent write may explain why a file was damaged, missing or outdated. The file
// may have been half written, or may have moved between the value and tombstone folders. No retry is needed if rec is
// at least as new as both v.lastWritten and v.unwritten.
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
	file, err := s.openKey(v.folder, v.key)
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
		file, err = s.openKey(v.folder, v.key)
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

// A cacheEntry is a cached record with its value inline. Its cost method estimates the memory that it takes, in
// bytes.
type cacheEntry struct {
	rec register.Record
	gen uint32 // the partition's generation when the record was cached; reads ignore older generations
}

func (c cacheEntry) cost(k key.Key) uint32 {
	n := 256 + 2*len(k) + len(c.rec.Value.Inline) + len(c.rec.History)*32
	for _, f := range c.rec.Metadata {
		n += len(f.Name) + len(f.Value) + 32
	}
	return uint32(n)
}

func newCache(bytes int64, evictions *atomic.Int64) *otter.Cache[key.Key, cacheEntry] {
	if bytes < 0 {
		return nil
	}
	return otter.Must(&otter.Options[key.Key, cacheEntry]{
		MaximumWeight: uint64(bytes),
		Weigher:       func(k key.Key, c cacheEntry) uint32 { return c.cost(k) },
		OnAtomicDeletion: func(e otter.DeletionEvent[key.Key, cacheEntry]) {
			if e.WasEvicted() {
				evictions.Add(1)
			}
		},
		// Run the cache's short maintenance in the caller's goroutine, so that no goroutine outlives a test or Run.
		Executor: func(f func()) { f() },
	})
}

// cachedHead returns the key's record if it is cached.
func (s *Store) cachedHead(v *view) (register.Record, bool) {
	if v.head != nil {
		return *v.head, true
	}
	if s.cache != nil {
		if c, ok := s.cache.GetEntryQuietly(v.key); ok && c.Value.gen == v.gen {
			return c.Value.rec, true
		}
	}
	return register.Record{}, false
}

// cachedValue returns the key's record if both the record and its value are in memory.
func (s *Store) cachedValue(v *view) (rec register.Record, ok bool) {
	if v.unwritten != nil && v.unwritten.Kind != journal.Staged {
		rec, ok = v.unwritten.Rec, true
	} else if s.cache != nil {
		var c cacheEntry
		c, ok = s.cache.GetIfPresent(v.key)
		rec, ok = c.rec, ok && c.gen == v.gen
	}
	if f := s.cfg.Events.CacheHit; ok && f != nil {
		f()
	}
	return rec, ok
}

// cacheHead returns false if a write to the key's stripe has become durable since v was taken. Otherwise it returns
// true, and caches rec if cacheable is set. rec is a record that was read without its value.
func (s *Store) cacheHead(v *view, rec *register.Record, cacheable bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	st := s.stripe(v.hash)
	if st.seq != v.seq {
		return false
	}
	if cacheable {
		st.lastHead = &headEntry{v.key, *rec}
	}
	return true
}

// cacheRecord caches a record with a small value that was read from a file. It caches nothing if a write to the key's
// stripe has become durable since v was taken.
func (s *Store) cacheRecord(v *view, rec *register.Record) {
	if f := s.cfg.Events.CacheMiss; f != nil {
		f()
	}
	if s.cache == nil || !rec.Present() || rec.Value.Inline == nil && rec.Value.Length > 0 {
		return
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.stripe(v.hash).seq == v.seq {
		s.cache.Set(v.key, cacheEntry{*rec, v.gen})
	}
}

// cacheWritten caches a record whose key file has just been written. Until now, reads got the record from the pending
// write (view.unwritten), and the cache had no entry for the key. Caching pays off because a newly written key is often
// read soon. The key's next write needs this record, too. The caller holds mu for writing.
func (s *Store) cacheWritten(job fileJob) {
	if s.cache == nil || job.item.Kind != journal.Put || job.item.recovered { // after a replay, the file may be newer
		return
	}
	if s.m.unwritten(job.key) == job.item {
		s.cache.Set(job.key, cacheEntry{job.item.Rec, job.item.Gen})
	}
}

// Peek looks k up in memory only. It returns the key's newest durable ballot, or zero if that is not in memory. noDisk
// predicts whether Head could answer now without reading the disk. If withValue is set, the prediction is for Read
// instead.
func (s *Store) Peek(k key.Key, withValue bool) (ballot register.Stamp, noDisk bool) {
	v, _ := s.view(k)
	if v.unwritten != nil {
		return v.unwritten.Rec.Ballot, v.unwritten.Kind != journal.Staged || !withValue
	}
	if s.cache != nil {
		if c, ok := s.cache.GetEntryQuietly(k); ok && c.Value.gen == v.gen {
			return c.Value.rec.Ballot, true
		}
	}
	if v.head != nil {
		return v.head.Ballot, !withValue || !v.head.Present()
	}
	return register.Stamp{}, false
}
