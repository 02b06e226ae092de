// Package valueio has the two rules that every stream of a value's bytes follows: on disk, on the wire and in between.
//
// Only io.EOF ends a value, so a body that was cut off is never stored as a shorter value. A seek may go beyond the
// end of a value, but not before its start.
package valueio

import (
	"errors"
	"io"
)

// Fill reads until b is full or r ends. Unlike io.ReadFull, it tells a short last block from a reader that fails with
// io.ErrUnexpectedEOF.
func Fill(r io.Reader, b []byte) (n int, last bool, err error) {
	for n < len(b) && err == nil {
		var m int
		m, err = r.Read(b[n:])
		n += m
	}
	if err == io.EOF {
		return n, true, nil
	}
	return n, false, err
}

// Position returns where Seek(offset, whence) leads from position at, in a value of that length.
func Position(at, length, offset int64, whence int) (int64, error) {
	switch whence {
	case io.SeekCurrent:
		offset += at
	case io.SeekEnd:
		offset += length
	}
	if offset < 0 {
		return at, errors.New("seek before the start of a value")
	}
	return offset, nil
}
