package node

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/health"
)

// This file measures whether the process gets the processor time and the file descriptors that it needs.

const (
	napMin, napSpread = 50 * time.Millisecond, 100 * time.Millisecond // a fixed nap could keep in step with a CPU quota
	napsAveraged      = 20
	pauseValidFor     = 2 * time.Second // one pause must not look like a lasting symptom
)

// watchDelays measures how late the process wakes up. All its other work is as late. A nap that is very late is a pause.
func (s *faultState) watchDelays(ctx context.Context) error {
	var delays [napsAveraged]time.Duration
	var sum time.Duration
	var pausedAt time.Time
	for i := 0; ; i = (i + 1) % len(delays) {
		nap := napMin + rand.N(napSpread)
		due := time.Now().Add(nap)
		if sleep.For(ctx, nap) != nil {
			return nil
		}
		runtime.Gosched() // a timer's goroutine jumps the queue
		delay := time.Since(due)
		if delay >= health.LongPause {
			s.pause.Store(int64(delay))
			pausedAt, delay = time.Now(), delays[i]
		} else if time.Since(pausedAt) > pauseValidFor {
			s.pause.Store(0)
		}
		sum, delays[i] = sum+delay-delays[i], delay
		s.delay.Store(int64(sum / napsAveraged))
	}
}

// spareDescriptors is what a few requests need. A node with fewer fails some of them.
const spareDescriptors = 4

// lacksDescriptors reports whether the process has run out of file descriptors, or whether a part has failed of that.
func lacksDescriptors(failures ...error) bool {
	for range spareDescriptors {
		f, err := os.Open(os.DevNull)
		if err != nil {
			failures = append(failures, err)
			break
		}
		defer f.Close()
	}
	// etcd passes on only the text of an error, and also stops if the limit is near. The text of ENFILE begins like EMFILE's.
	return slices.ContainsFunc(failures, func(err error) bool {
		return err != nil && (strings.Contains(err.Error(), syscall.EMFILE.Error()) || strings.Contains(err.Error(), "file descriptor limit"))
	})
}

// systemError returns the system's part of an error. The rest may name a key's file.
func systemError(err error) string {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno.Error()
	}
	return ""
}
