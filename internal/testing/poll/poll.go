// Package poll is how tests and tools wait until something is true.
//
// Any test may import it. In a bubble of testing/synctest, its pauses and timeouts are in virtual time.
package poll

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
)

const (
	minPause = time.Millisecond
	maxPause = 50 * time.Millisecond
	// A pause lasts 1/pauseDivisor of the wait so far, so timing something with a cheap check adds about 2 %.
	pauseDivisor = 50
)

// UntilTrue waits until cond holds. After the timeout it ends the test, and says what it was waiting for.
func UntilTrue(t testing.TB, timeout time.Duration, what string, cond func() bool) (took time.Duration) {
	t.Helper()
	notYet := errors.New("still waiting until " + what)
	return Until(t, timeout, func() error {
		if !cond() {
			return notYet
		}
		return nil
	})
}

// Until waits until check returns nil. After the timeout it ends the test with the check's last error.
func Until(t testing.TB, timeout time.Duration, check func() error) (took time.Duration) {
	t.Helper()
	return UntilContext(t, timeout, func(context.Context) error { return check() })
}

// UntilContext is Until for a check that may block. The check's context ends at the timeout.
func UntilContext(t testing.TB, timeout time.Duration, check func(context.Context) error) (took time.Duration) {
	t.Helper()
	began := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), timeout) // t.Context has already ended in a cleanup
	defer cancel()
	if err := Await(ctx, func() error { return check(ctx) }); err != nil {
		t.Fatalf("timed out after %v: %v", timeout, err)
	}
	return time.Since(began)
}

// Await calls check until it returns nil or ctx ends. It is for tools, and for goroutines that must not end a test.
// It returns the last error from before ctx ended, if there is one: a later error may only say that ctx has ended.
func Await(ctx context.Context, check func() error) (lastErr error) {
	for began := time.Now(); ; {
		tried := time.Now()
		err := check()
		if err == nil {
			return nil
		}
		if lastErr == nil || ctx.Err() == nil {
			lastErr = err
		}
		// Checks take CPU time from what they wait for, so long waits and costly checks get longer pauses.
		pause := min(max(time.Since(began)/pauseDivisor, time.Since(tried), minPause), maxPause)
		if sleep.For(ctx, pause) != nil {
			return lastErr
		}
	}
}
