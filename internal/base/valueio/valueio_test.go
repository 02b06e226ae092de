package valueio

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestOnlyEOFEndsAValue(t *testing.T) {
	for _, tc := range []struct {
		name, text string
		readErr    error
		n          int
		last       bool
		err        error
	}{
		{"a full block", "abcde", io.EOF, 4, false, nil},
		{"a short last block", "ab", io.EOF, 2, true, nil},
		{"a body that was cut off", "ab", io.ErrUnexpectedEOF, 2, false, io.ErrUnexpectedEOF},
	} {
		r := iotest.OneByteReader(io.MultiReader(strings.NewReader(tc.text), iotest.ErrReader(tc.readErr)))
		if n, last, err := Fill(r, make([]byte, 4)); n != tc.n || last != tc.last || err != tc.err {
			t.Errorf("%s: Fill = %d, %v, %v; want %d, %v, %v", tc.name, n, last, err, tc.n, tc.last, tc.err)
		}
	}
}

func TestPositionAgreesWithTheStandardLibrary(t *testing.T) {
	for _, whence := range []int{io.SeekStart, io.SeekCurrent, io.SeekEnd} {
		for offset := int64(-6); offset <= 6; offset++ {
			r := strings.NewReader("abcd")
			_, _ = r.ReadByte()
			want, wantErr := r.Seek(offset, whence)
			if got, err := Position(1, 4, offset, whence); (err == nil) != (wantErr == nil) || err == nil && got != want {
				t.Errorf("offset %d, whence %d: Position = %d, %v; want %d, %v", offset, whence, got, err, want, wantErr)
			}
		}
	}
}
