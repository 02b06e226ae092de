package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"strings"
	"sync"

	"github.com/estorajed/estorajed/internal/base/valueio"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/hang"
	"github.com/estorajed/estorajed/internal/store/keyfile"
	"github.com/estorajed/estorajed/internal/store/vfs"
)

// An openFile is a key file whose trailer (the metadata after the value) has been read and checked.
type openFile struct {
	vfs.File
	keyfile.Trailer
	name string
}

// openKey opens a key's value file or tombstone file. It returns nil if there is none.
func (s *Store) openKey(folder string, k key.Key) (*openFile, error) {
	file, err := s.openFile(s.keyPath(folder, k, register.Data), k, false)
	if file != nil || err != nil {
		return file, err
	}
	return s.openFile(s.keyPath(folder, k, register.Tombstone), k, false)
}

// openFile opens one file and reads its trailer. If bypassCache is set, it reads from the disk, not from the page
// cache. It returns nil if there is no such file.
func (s *Store) openFile(name string, k key.Key, bypassCache bool) (*openFile, error) {
	f, err := s.fs.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if isCorruption(err) {
		return nil, damageError(name, err)
	}
	if err != nil {
		return nil, diskError("open a key file", err)
	}
	if bypassCache {
		f.DropCache()
	}
	t, err := keyfile.ReadTrailer(f)
	if err == nil && t.Key != k {
		err = fmt.Errorf("the file belongs to a different key, %q", string(t.Key))
	}
	if err != nil {
		f.Close()
		return nil, damageError(name, err)
	}
	return &openFile{File: f, Trailer: t, name: name}, nil
}

// openChecked is like openFile. It also reports damage if a value is in the folder for tombstones, or if a tombstone is
// outside that folder.
func (s *Store) openChecked(name string, k key.Key, bypassCache bool) (*openFile, error) {
	f, err := s.openFile(name, k, bypassCache)
	if f != nil && strings.Contains(name, "/"+deletedDir+"/") != (f.Rec.Kind == register.Tombstone) {
		f.Close()
		return nil, &register.DamageError{Where: name, What: fmt.Sprintf("the file is in the wrong folder for a %v", f.Rec.Kind)}
	}
	return f, err
}

// readTrailer returns the record in a key file's trailer, or the zero Record if there is no such file.
func (s *Store) readTrailer(name string, k key.Key, bypassCache bool) (register.Record, error) {
	f, err := s.openChecked(name, k, bypassCache)
	if f == nil || err != nil {
		return register.Record{}, err
	}
	defer f.Close()
	return f.Rec, nil
}

// verifyFile reads a whole key file from the disk and returns the record from the file's trailer. If the value is
// damaged, it returns both the record and an error. If there is no such file, it returns the zero Record and no error.
// If the pace callback is not nil, verifyFile calls it after each block with the number of bytes read.
func (s *Store) verifyFile(name string, k key.Key, pace func(bytes int64) error) (register.Record, error) {
	f, err := s.openChecked(name, k, true)
	if f == nil || err != nil {
		return register.Record{}, err
	}
	defer f.Close()
	err = f.verifyBlocks(pace)
	// Drop the pages that were just read. Otherwise verifying many files would push hot files out of the page cache.
	f.DropCache()
	return f.Rec, err
}

// verifyBlocks reads every block and returns an error for the first damaged one. If pace is not nil, verifyBlocks calls
// it after each block with the number of bytes read.
func (f *openFile) verifyBlocks(pace func(bytes int64) error) error {
	buf := make([]byte, keyfile.BlockSize)
	for i := range f.Blocks {
		b, err := f.readBlock(i, buf)
		if err != nil {
			return err
		}
		if pace == nil {
			continue
		}
		if err := pace(int64(len(b))); err != nil {
			return err
		}
	}
	return nil
}

// readBlock reads one block into buf. It returns a *register.DamageError if the block is damaged.
func (f *openFile) readBlock(i int, buf []byte) ([]byte, error) {
	b, err := f.ReadBlock(f.File, i, buf)
	if err != nil {
		return nil, damageError(f.name, err)
	}
	return b, nil
}

// readValue reads a value that fits into one block.
func (f *openFile) readValue() ([]byte, error) {
	if f.Rec.Value.Length == 0 {
		return []byte{}, nil
	}
	return f.readBlock(0, make([]byte, f.Rec.Value.Length))
}

// VerifyKeyFile verifies a whole key file. It returns the file's key and record, but not the value's bytes. It needs no
// open store. It returns a *register.DamageError if the file is damaged, or if its name does not match the key inside
// it.
func VerifyKeyFile(fsys vfs.FS, name string) (key.Key, register.Record, error) {
	f, err := fsys.Open(name)
	if err != nil {
		return "", register.Record{}, err
	}
	defer f.Close()
	t, err := keyfile.ReadTrailer(f)
	if err != nil {
		return "", register.Record{}, &register.DamageError{Where: name, What: err.Error()}
	}
	if base := path.Base(name); base != key.FileName(t.Key) && base != key.FoldedName(t.Key) {
		return t.Key, t.Rec, &register.DamageError{Where: name, What: "the file's name does not match the key stored in the file"}
	}
	return t.Key, t.Rec, (&openFile{File: f, Trailer: t, name: name}).verifyBlocks(nil)
}

// memoryBody reads a value that is in memory.
type memoryBody struct{ bytes.Reader }

func (*memoryBody) Close() error { return nil }

func newMemoryBody(rec *register.Record) io.ReadSeekCloser {
	if !rec.Present() {
		return nil
	}
	b := &memoryBody{}
	b.Reset(rec.Value.Inline)
	return b
}

// fileBody reads a large value block by block. It checks each block before it returns any byte of it.
type fileBody struct {
	*openFile
	ctx   context.Context
	store *Store

	off        int64                    // offset of the next byte to return
	blockIndex int                      // index of the block that was read last
	block      []byte                   // that block's bytes, backed by buf; nil if no block is loaded
	buf        *[keyfile.BlockSize]byte // from the store's pool, nil until the first read
	abandoned  bool                     // a read of the disk hangs; that read now owns the file and the buffer
}

// Read reads from at most one block per call. It returns a *register.DamageError if the block is damaged.
func (b *fileBody) Read(p []byte) (int, error) {
	if b.off >= b.Rec.Value.Length {
		return 0, io.EOF
	}
	if b.abandoned {
		return 0, register.ErrHung
	}
	if i := int(b.off / keyfile.BlockSize); b.block == nil || b.blockIndex != i {
		if b.buf == nil {
			b.buf = b.store.blocks.get()
		}
		if err := b.loadBlock(i); err != nil {
			return 0, err
		}
	}
	n := copy(p, b.block[b.off%keyfile.BlockSize:])
	b.off += int64(n)
	return n, nil
}

func (b *fileBody) loadBlock(i int) (err error) {
	file, buf := b.openFile, b.buf[:]
	b.blockIndex = i
	b.block, err = hang.Call(b.store.cfg.Disk, func() ([]byte, error) { return file.readBlock(i, buf) }, func([]byte) { file.Close() })
	if err == nil || errors.Is(err, register.ErrHung) {
		b.abandoned = errors.Is(err, hang.ErrAbandoned)
		return err
	}
	return b.store.reportDamage(b.ctx, b.Key, err)
}

// Seek sets where the next Read begins.
func (b *fileBody) Seek(offset int64, whence int) (int64, error) {
	offset, err := valueio.Position(b.off, b.Rec.Value.Length, offset, whence)
	if err != nil {
		return offset, err
	}
	b.off = offset
	return offset, nil
}

// Close closes the file and returns the buffer to the pool.
func (b *fileBody) Close() error {
	if b.abandoned {
		return nil
	}
	if b.buf != nil {
		b.store.blocks.Put(b.buf)
		b.buf, b.block = nil, nil
	}
	return b.openFile.Close()
}

// blockPool holds buffers of one block each. A reader of a large value borrows one, and so does the writer of a key file.
type blockPool struct{ sync.Pool }

func (p *blockPool) get() *[keyfile.BlockSize]byte {
	if b, ok := p.Get().(*[keyfile.BlockSize]byte); ok {
		return b
	}
	return new([keyfile.BlockSize]byte)
}
