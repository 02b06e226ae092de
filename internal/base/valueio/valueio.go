// Package valueio has helpers for streaming a value's bytes. Every such stream, whether from disk, network or memory,
// follows two rules.
//
// First, only io.EOF marks the end of a value. Any other error is a failure, so a truncated request body is never
// stored as a shorter value. Second, a seek may go beyond the end of a value, but not before its start.
package valueio

import (
	"errors"
	"io"
)

// Fill reads from r until b is full or r returns an error. On io.EOF, it returns last == true and a nil error.
// Unlike io.ReadFull, it returns io.ErrUnexpectedEOF only if r does. The caller can therefore tell a short last block
// from a truncated stream.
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

// Position returns the position after Seek(offset, whence), given the current position pos and the value's length.
func Position(pos, length, offset int64, whence int) (int64, error) {
	switch whence {
	case io.SeekCurrent:
		offset += pos
	case io.SeekEnd:
		offset += length
	}
	if offset < 0 {
		return pos, errors.New("seek before the start of a value")
	}
	return offset, nil
}
