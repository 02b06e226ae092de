package store

import (
	"sync/atomic"

	"github.com/maypok86/otter/v2"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/journal"
)

// A cacheEntry is a cached record. In Store.cache it has its value inline, and in Store.heads it lacks it.
type cacheEntry struct {
	rec register.Record
	gen uint32 // the partition's generation when rec was cached; reads ignore the entry once the partition is discarded
}

// cost estimates the memory that the entry takes, in bytes.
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

// cachedHead returns the key's record if it is cached. v is a snapshot of the key's in-memory state.
func (s *Store) cachedHead(v *view) (register.Record, bool) {
	if v.head != nil {
		return *v.head, true
	}
	if s.cache == nil {
		return register.Record{}, false
	}
	if c, ok := s.cache.GetEntryQuietly(v.key); ok && c.Value.gen == v.gen {
		return c.Value.rec, true
	}
	c, ok := s.heads.GetIfPresent(v.key)
	return c.rec, ok && c.gen == v.gen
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

// cacheHead caches a record that was read without its value. The snapshot v was taken before that read. If a write to
// the key's stripe (its hash bucket) has become durable since then, the read has raced and rec may be outdated.
// cacheHead caches nothing if the read has raced or if cacheable is false.
func (s *Store) cacheHead(v *view, rec *register.Record, cacheable bool) (raced bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	st := s.stripe(v.hash)
	if st.seq != v.seq {
		return true
	}
	if cacheable {
		st.lastHead = &headEntry{v.key, *rec}
	}
	if cacheable && s.heads != nil && rec.Present() {
		s.heads.Set(v.key, cacheEntry{*rec, v.gen})
	}
	return false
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

// cacheWritten caches a record whose key file has just been written. Before that, reads got the record from the pending
// write (view.unwritten), and the cache had no entry for the key. Caching pays off because a newly written key is often
// read soon. The key's next write needs this record, too. The caller holds mu for writing.
func (s *Store) cacheWritten(job fileJob) {
	// A record that was replayed from the journal is not cached, because the key file may hold a newer one.
	if s.cache == nil || job.item.Kind != journal.Put || job.item.recovered {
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
		if c, ok := s.heads.GetEntryQuietly(k); ok && c.Value.gen == v.gen {
			return c.Value.rec.Ballot, !withValue
		}
	}
	if v.head != nil {
		return v.head.Ballot, !withValue || !v.head.Present()
	}
	return register.Stamp{}, false
}
