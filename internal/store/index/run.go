package index

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/estorajed/estorajed/internal/store/vfs"
)

// A Run is an open file of sorted entries. It is safe for concurrent use. A new Run has one reference, and the last
// Release closes the file. So a reader can finish although a merge has replaced the run.
type Run struct {
	footer
	name string
	file vfs.File
	size int64
	salt uint32
	refs atomic.Int32
}

func newRun(name string, file vfs.File, salt uint32) *Run {
	r := &Run{name: name, file: file, salt: salt}
	r.refs.Store(1)
	return r
}

// Retain adds a reference. The caller must already have one, or hold a lock that protects one.
func (r *Run) Retain() { r.refs.Add(1) }

// Release drops a reference.
func (r *Run) Release() {
	if r.refs.Add(-1) == 0 {
		r.file.Close()
	}
}

// DropCache makes the next reads come from the disk.
func (r *Run) DropCache() { r.file.DropCache() }

// Runs lists runs, oldest first.
type Runs []*Run

// Release releases each run.
func (runs Runs) Release() {
	for _, r := range runs {
		r.Release()
	}
}

// Size returns the total number of entries and bytes.
func (runs Runs) Size() (entries, bytes int64) {
	for _, r := range runs {
		entries, bytes = entries+r.entries, bytes+r.size
	}
	return entries, bytes
}

func (r *Run) damaged(err error) error { return fmt.Errorf("%w: %s: %w", ErrDamaged, r.name, err) }

func (r *Run) readFooter() (err error) {
	if r.size, err = r.file.Size(); err != nil {
		return err
	}
	var trailer [trailerSize]byte
	end := r.size - int64(trailerSize)
	if end < 0 {
		return errFormat
	}
	if n, err := r.file.ReadAt(trailer[:], end); n < trailerSize {
		return err
	}
	size := int64(binary.LittleEndian.Uint32(trailer[:]))
	if m := string(trailer[4:]); m != magic && m != undatedMagic || size > min(end, footerBytesMax) {
		return errFormat
	}
	b, err := r.read(extent{end - size, size}, nil)
	if err != nil {
		return err
	}
	return r.decode(b)
}

// read returns the bytes of an extent, verified and without the checksum. It reuses buf.
func (r *Run) read(e extent, buf []byte) ([]byte, error) {
	if e.size <= 4 || e.offset+e.size > r.size {
		return nil, errMalformed
	}
	buf = slices.Grow(buf[:0], int(e.size))[:e.size]
	if n, err := r.file.ReadAt(buf, e.offset); n < len(buf) {
		return nil, err
	}
	b, sum := buf[:e.size-4], buf[e.size-4:]
	if binary.LittleEndian.Uint32(sum) != checksum(r.salt, e.offset, b) {
		return nil, errChecksum
	}
	return b, nil
}

// A runCursor is the cursor of a run. It reads a block only when it has to leave the current one.
type runCursor struct {
	run    *Run
	path   []blockReader // the current block of each level, from the bottom
	target []byte        // reused by next
}

func (r *Run) cursor() *runCursor { return &runCursor{run: r, path: make([]blockReader, r.levels)} }

func (c *runCursor) seek(target []byte) (key, value []byte, err error) {
	if len(c.path) == 0 {
		return nil, nil, nil
	}
	return c.result(c.seekAt(0, target))
}

func (c *runCursor) next() (key, value []byte, err error) {
	b := &c.path[0]
	if len(b.rest) > 0 {
		return c.result(true, b.next())
	}
	c.target = append(append(c.target[:0], b.key...), 0)
	return c.seek(c.target)
}

func (c *runCursor) result(found bool, failure error) (key, value []byte, err error) {
	if failure != nil {
		return nil, nil, c.run.damaged(failure)
	}
	if !found {
		return nil, nil, nil
	}
	return c.path[0].key, c.path[0].value, nil
}

// seekAt moves one level to its first record that is not below the target.
func (c *runCursor) seekAt(level int, target []byte) (found bool, err error) {
	b, isRoot := &c.path[level], level == len(c.path)-1
	switch {
	case isRoot && b.buf == nil:
		err = c.load(b, c.run.root)
	case !isRoot && (b.buf == nil || bytes.Compare(c.path[level+1].key, target) < 0):
		if found, err := c.seekAt(level+1, target); !found {
			return false, err
		}
		d := decoder{rest: c.path[level+1].value}
		err = c.load(b, d.extent())
	}
	for err == nil && bytes.Compare(b.key, target) < 0 {
		if isRoot && len(b.rest) == 0 {
			return false, nil
		}
		err = b.next() // fails if the block ends before the key that its parent names
	}
	return err == nil, err
}

// load reads a block and moves to its first record.
func (c *runCursor) load(b *blockReader, e extent) (err error) {
	if b.buf, err = c.run.read(e, b.buf); err != nil {
		return err
	}
	b.rest, b.key = b.buf, b.key[:0]
	return b.next()
}
