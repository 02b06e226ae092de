// Package cas runs a compare-and-swap loop: a write whose condition comes from a read, until no other write has come
// between the two. Such a write takes effect as if it and the read were one step.
//
// It also declares Keys, the reads and writes on which all features stand.
package cas

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/register"
)

// Each further attempt means that another write has succeeded. The pause before it is random, and grows by pauseStep.
const (
	attemptsMax = 64
	pauseStep   = 2 * time.Millisecond
)

// ErrOvertaken says that other writes kept coming first. Nothing was changed.
var ErrOvertaken = errors.New("other writes changed the key while this one was under way")

// IsOvertaken reports whether a conditional write has certainly failed because the key has changed.
func IsOvertaken(err error) bool {
	_, unknown := errors.AsType[*register.UnknownError](err)
	return !unknown && errors.Is(err, register.ErrPrecondition)
}

// A Value is what the loop writes. The zero Value is that of a delete.
type Value struct {
	Head []byte // its first bytes, or all
	rest io.Reader
}

// NewValue reads the head of a value. A nil reader stands for a delete.
func NewValue(r io.Reader) (v Value, err error) {
	if v.rest = r; r != nil {
		v.Head, err = io.ReadAll(io.LimitReader(r, register.InlineMax+1))
	}
	return v, err
}

// IsLong reports whether the value is too long to be held in memory. It can then be written only once.
func (v Value) IsLong() bool { return len(v.Head) > register.InlineMax }

// Reader reads the value from its start.
func (v Value) Reader() io.Reader {
	switch {
	case v.rest == nil:
		return nil
	case v.IsLong():
		return io.MultiReader(bytes.NewReader(v.Head), v.rest)
	}
	return bytes.NewReader(v.Head)
}

// Write calls prepare, which reads the key and returns the change, and then write. An error from prepare ends the loop.
// It is called once more before Write gives up, so a client's own condition fails as it would without the loop.
func (v Value) Write(ctx context.Context, prepare func() (register.Change, error), write func(register.Change, io.Reader) (register.Outcome, error)) (outcome register.Outcome, err error) {
	attempts := 0
	err = Retry(ctx, func() (overtaken bool, err error) {
		change, err := prepare()
		if attempts++; err != nil || attempts == attemptsMax || attempts > 1 && v.IsLong() {
			return false, cmp.Or(err, ErrOvertaken)
		}
		outcome, err = write(change, v.Reader())
		return IsOvertaken(err), err
	})
	return outcome, err
}

// Retry repeats an attempt while other writes overtake it. It returns the last attempt's error, or ErrOvertaken.
func Retry(ctx context.Context, attempt func() (overtaken bool, err error)) error {
	for i := range attemptsMax {
		if overtaken, err := attempt(); !overtaken {
			return err
		}
		if sleep.For(ctx, time.Duration(rand.Float64()*float64(i)*float64(pauseStep))) != nil {
			break
		}
	}
	return ErrOvertaken
}
