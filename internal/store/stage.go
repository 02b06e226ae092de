package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/estorajed/estorajed/internal/base/valueio"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/journal"
	"github.com/estorajed/estorajed/internal/store/keyfile"
	"github.com/estorajed/estorajed/internal/store/vfs"
)

// A stagedValue is a large value on the disk that no record refers to yet.
type stagedValue struct {
	file      vfs.File
	length    int64
	sum       uint64   // xxhash of the whole value
	blockSums []uint32 // the checksum of each block of the value
	stagedAt  time.Time
}

// Stage reads a value's bytes from body before any record refers to them. Values of up to register.InlineMax bytes are
// returned inline. Longer ones are written to the disk under id. The size argument is only a hint: the
// expected length, or -1 if unknown. Errors: register.ErrFull, register.ErrFailed, or an error from reading body. After
// an error, no file is left behind.
func (s *Store) Stage(ctx context.Context, id register.Stamp, body io.Reader, size int64) (register.Value, error) {
	prefix, eof, err := readPrefix(body, size)
	if err != nil {
		return register.Value{}, err
	}
	if eof && len(prefix) <= register.InlineMax {
		return register.Value{Length: int64(len(prefix)), Sum: xxhash.Sum64(prefix), Inline: prefix}, nil
	}
	if err := s.Writable(max(size, register.InlineMax+1)); err != nil {
		return register.Value{}, err
	}
	if eof {
		return s.stageFile(ctx, id, bytes.NewReader(prefix))
	}
	return s.stageFile(ctx, id, io.MultiReader(bytes.NewReader(prefix), body))
}

// readPrefix reads at most register.InlineMax+1 bytes. It also reports whether those bytes are the whole body.
func readPrefix(body io.Reader, size int64) (prefix []byte, eof bool, err error) {
	bufSize := int64(initialBufferSize)
	if size >= 0 {
		bufSize = min(register.InlineMax, size) + 1
	}
	prefix = make([]byte, bufSize)
	for n := 0; ; {
		m, eof, err := fillFromBody(body, prefix[n:])
		n += m
		if err != nil || eof {
			if size < 0 {
				// The value stays in memory for a while, and its buffer may be much larger than needed. Copy the value,
				// so that the buffer can be freed.
				return bytes.Clone(prefix[:n]), eof, err
			}
			return prefix[:n:n], eof, err
		}
		if n > register.InlineMax {
			return prefix, false, nil
		}
		prefix = append(prefix, make([]byte, min(n, register.InlineMax+1-n))...)
	}
}

// initialBufferSize is the size of the first buffer for a value of unknown length, in bytes.
const initialBufferSize = 4 << 10

// fillFromBody calls valueio.Fill and adds context to its error.
func fillFromBody(r io.Reader, b []byte) (n int, last bool, err error) {
	if n, last, err = valueio.Fill(r, b); err != nil {
		err = fmt.Errorf("read the body: %w", err)
	}
	return n, last, err
}

// syncEarlyBytes is the length above which a value is synced while it is staged. seal syncs every value, but it runs
// within the time limit of a write.
const syncEarlyBytes = 1 << 20

// stageFile writes a value's bytes into a file of the staging folder.
func (s *Store) stageFile(ctx context.Context, id register.Stamp, body io.Reader) (register.Value, error) {
	name := uploadPath(id)
	f, err := s.fs.Create(name)
	if err != nil {
		return register.Value{}, diskError("stage a value", err)
	}
	v, err := s.writeBlocks(ctx, f, body)
	if err == nil && v.length > syncEarlyBytes {
		err = s.syncFile(f, name)
	}
	if err != nil {
		f.Close()
		return register.Value{}, errors.Join(diskError("stage a value", err), s.fs.Remove(name))
	}
	v.stagedAt = s.cfg.Clock()
	s.mu.Lock()
	s.staged[id] = v
	s.mu.Unlock()
	return register.Value{Length: v.length, Sum: v.sum, Stage: id}, nil
}

// stageWriteSize limits one write. For longer ones, Linux takes large runs of free memory, which a virtual machine may
// first have to get back from its host. That can cost five times as much as the write.
const stageWriteSize = 32 << 10

// writeBlocks writes a body to f, block by block.
func (s *Store) writeBlocks(ctx context.Context, f vfs.File, body io.Reader) (*stagedValue, error) {
	v := &stagedValue{file: f}
	sum := xxhash.New()
	buf := s.blocks.get()
	defer s.blocks.Put(buf)
	for last := false; !last; {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		var n int
		var err error
		if n, last, err = fillFromBody(body, buf[:]); err != nil {
			return nil, err
		}
		if n == 0 {
			break
		}
		if err := s.space.reserve(int64(n), 0); err != nil {
			return nil, s.space.noteRefusal(v.length+int64(n), err)
		}
		for part := range slices.Chunk(buf[:n], stageWriteSize) {
			if _, err := f.WriteAt(part, v.length); err != nil {
				return nil, err
			}
			v.length += int64(len(part))
		}
		v.blockSums = append(v.blockSums, keyfile.Checksum(buf[:n]))
		sum.Write(buf[:n])
	}
	v.sum = sum.Sum64()
	return v, nil
}

// Scratch returns a file without a name for up to size bytes, or an unknown number if size is -1. It is gone once it is
// closed. id must be a new stamp.
func (s *Store) Scratch(id register.Stamp, size int64) (vfs.File, error) {
	if err := s.Writable(size); err != nil {
		return nil, err
	}
	name := uploadPath(id)
	f, err := s.fs.Create(name)
	if err != nil {
		return nil, err
	}
	_ = s.fs.Remove(name) // recovery removes the file if this fails
	return scratchFile{f, s.space}, nil
}

// A scratchFile leaves the disk's reserve alone.
type scratchFile struct {
	vfs.File
	space *space
}

func (f scratchFile) WriteAt(p []byte, offset int64) (int, error) {
	if err := f.space.reserve(int64(len(p)), 0); err != nil {
		return 0, err
	}
	return f.File.WriteAt(p, offset)
}

// Unstage removes a staged value that no record refers to. It does nothing if the value is inline or if Put has already
// taken ownership of it.
func (s *Store) Unstage(v register.Value) {
	if !v.Stage.IsZero() {
		s.unstage(v.Stage)
	}
}

// unstage removes and returns the value that is staged under id. It returns nil if there is none.
func (s *Store) unstage(id register.Stamp) *stagedValue {
	s.mu.Lock()
	st := s.staged[id]
	delete(s.staged, id)
	s.mu.Unlock()
	if st != nil {
		st.file.Close()
		_ = s.fs.Remove(uploadPath(id)) // recovery removes the file if this fails
	}
	return st
}

// expireStaged removes values that have remained staged for longer than any write takes. The node that coordinated the
// write has most likely died or become unreachable. A later Put finds the value gone. If a Put races with the expiry,
// only one of the two takes the value.
func (s *Store) expireStaged() {
	now := s.cfg.Clock()
	var expired []register.Stamp
	s.mu.RLock()
	for id, st := range s.staged {
		if now.Sub(st.stagedAt) >= register.StageTTL {
			expired = append(expired, id)
		}
	}
	s.mu.RUnlock()
	files, bytes := 0, int64(0)
	for _, id := range expired {
		if st := s.unstage(id); st != nil {
			files++
			bytes += st.length
		}
	}
	if f := s.cfg.Events.StagedExpired; f != nil && files > 0 {
		f(files, bytes)
	}
}

// stageBytes ensures that a record's value is available before the record is journalled. The value ends up either
// inline in the record, or in a durable file in the staging folder.
func (s *Store) stageBytes(ctx context.Context, it *item) error {
	s.mu.Lock()
	st := s.staged[it.Rec.Value.Stage]
	delete(s.staged, it.Rec.Value.Stage)
	s.mu.Unlock()
	if st == nil {
		var err error
		if st, err = s.reuseBytes(ctx, it); err != nil || st == nil {
			return err
		}
	}
	if st.length != it.Rec.Value.Length || st.sum != it.Rec.Value.Sum { // these are not the bytes that the writer sent
		st.file.Close()
		return errors.Join(register.ErrNoBytes, s.removeFile(uploadPath(it.Rec.Value.Stage)))
	}
	it.Kind = journal.Staged
	upload := uploadPath(it.Rec.Value.Stage)
	it.Rec.Value.Stage = register.Stamp{Time: register.Time(s.lastStageID.Add(1))}
	name := stagePath(it.Rec.Value.Stage)
	if err := s.seal(it.Key, &it.Rec, st, upload, name); err != nil {
		st.file.Close()
		return errors.Join(diskError("stage a value", err), s.removeFile(upload), s.removeFile(name))
	}
	return nil
}

// seal appends the trailer (key, record fields and checksums) to a staged file, then syncs and renames the file. The
// new name lets recovery distinguish the file from an unfinished upload.
func (s *Store) seal(k key.Key, rec *register.Record, st *stagedValue, upload, name string) error {
	trailer := keyfile.AppendTrailer(nil, k, rec, st.blockSums)
	if _, err := st.file.WriteAt(trailer, st.length); err != nil {
		return err
	}
	if err := s.syncFile(st.file, name); err != nil {
		return err
	}
	if err := s.fs.Rename(upload, name); err != nil {
		return err
	}
	if err := s.stagingSyncs.do(func() error { return s.syncDir(stagingDir) }); err != nil {
		return err
	}
	return st.file.Close()
}

// A sharedSync lets concurrent writers share the syncs of a folder.
type sharedSync struct {
	turn      chan struct{} // held during a sync; guards succeeded
	begun     atomic.Uint64 // number of the latest sync
	succeeded uint64        // number of the latest one that has succeeded
}

// do returns nil once a sync has succeeded that began after this call.
func (g *sharedSync) do(sync func() error) error {
	tooEarly := g.begun.Load()
	g.turn <- struct{}{}
	defer func() { <-g.turn }()
	if g.succeeded > tooEarly {
		return nil
	}
	n := g.begun.Add(1)
	err := sync()
	if err == nil {
		g.succeeded = n
	}
	return err
}

// reuseBytes handles a record that is proposed again without its value. It takes the bytes from the key's current
// record, which must have the same Version. A large value is staged again and returned. A small value becomes inline,
// and the result is nil.
func (s *Store) reuseBytes(ctx context.Context, it *item) (*stagedValue, error) {
	cur, body, err := s.Read(ctx, it.Key)
	if damage, ok := errors.AsType[*register.DamageError](err); ok {
		return nil, fmt.Errorf("version %v: %w: %w", it.Rec.Version, register.ErrNoBytes, damage)
	}
	if err != nil {
		return nil, err
	}
	if !cur.Present() || cur.Version != it.Rec.Version {
		if body != nil {
			body.Close()
		}
		return nil, fmt.Errorf("version %v: %w", it.Rec.Version, register.ErrNoBytes)
	}
	defer body.Close()
	if cur.Value.Inline != nil {
		it.Rec.Value.Inline = cur.Value.Inline
		return nil, nil
	}
	it.Rec.Value.Stage = it.Rec.Ballot
	name := uploadPath(it.Rec.Ballot)
	f, err := s.fs.Create(name)
	if err != nil {
		return nil, diskError("stage a value", err)
	}
	st, err := s.writeBlocks(ctx, f, body)
	if err != nil {
		f.Close()
		return nil, errors.Join(diskError("stage a value", err), s.fs.Remove(name))
	}
	return st, nil
}
