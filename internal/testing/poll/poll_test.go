package poll

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// A fatalRecorder keeps the message that would end a test.
type fatalRecorder struct {
	testing.TB
	message string
}

func (r *fatalRecorder) Fatalf(format string, args ...any) { r.message = fmt.Sprintf(format, args...) }

func TestOnlyATimeoutFailsTheTest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, due := &fatalRecorder{TB: t}, time.Now().Add(time.Second)
		took := UntilTrue(r, time.Minute, "it is due", func() bool { return time.Now().After(due) })
		if r.message != "" || took < time.Second || took > time.Second+maxPause {
			t.Errorf("waiting for a second took %v and failed with %q", took, r.message)
		}
		UntilTrue(r, time.Minute, "pigs fly", func() bool { return false })
		if want := "timed out after 1m0s: still waiting until pigs fly"; r.message != want {
			t.Errorf("failed with %q, want %q", r.message, want)
		}
		cause := errors.New("the cause")
		UntilContext(r, time.Minute, func(ctx context.Context) (err error) {
			if err, cause = cause, nil; err == nil {
				<-ctx.Done()
				return ctx.Err()
			}
			return err
		})
		if want := "timed out after 1m0s: the cause"; r.message != want {
			t.Errorf("after a check that blocked: failed with %q, want %q", r.message, want)
		}
	})
}
