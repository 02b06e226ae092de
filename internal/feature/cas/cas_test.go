package cas

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"

	"github.com/estorajed/estorajed/internal/model/register"
)

func TestWriteRepeatsOnlyWhatIsSafe(t *testing.T) {
	unknown := &register.UnknownError{Cause: register.ErrPrecondition}
	for _, tc := range []struct {
		name            string
		size, overtaken int
		then, want      error
		writes          int
	}{
		{"a short value is written again", 5, 3, nil, nil, 4},
		{"a long one is not", register.InlineMax + 1, 1, nil, ErrOvertaken, 1},
		{"an unknown outcome ends the loop", 5, 0, unknown, unknown, 1},
		{"the last attempt only reads", 5, attemptsMax, nil, ErrOvertaken, attemptsMax - 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			value, _ := NewValue(bytes.NewReader(make([]byte, tc.size)))
			writes := 0
			_, err := value.Write(t.Context(), func() (register.Change, error) { return register.Change{}, nil }, func(_ register.Change, body io.Reader) (register.Outcome, error) {
				if n, _ := io.Copy(io.Discard, body); n != int64(tc.size) {
					t.Errorf("%s: a write has %d bytes", tc.name, n)
				}
				if writes++; writes <= tc.overtaken {
					return register.Outcome{}, register.ErrPrecondition
				}
				return register.Outcome{}, tc.then
			})
			if err != tc.want || writes != tc.writes {
				t.Errorf("%s: %v after %d writes", tc.name, err, writes)
			}
		})
	}
}

func TestAtEndWithholdsTheLastBytes(t *testing.T) {
	for _, size := range []int64{5, -1} {
		calls := 0
		body := AtEnd(iotest.DataErrReader(iotest.OneByteReader(strings.NewReader("value"))), size, func() error { calls++; return ErrOvertaken })
		if n, err := io.ReadFull(body, make([]byte, 5)); n != 4 || err != ErrOvertaken || calls != 1 {
			t.Errorf("with the size %d: %d bytes, %v, %d calls", size, n, err, calls)
		}
	}
}
