package store

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// A sync that is under way may have missed a writer's rename, so that writer needs the next one.
func TestWritersShareOnlyASyncThatBeganAfterThemAndSucceeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, results := sharedSync{turn: make(chan struct{}, 1)}, make(chan error)
		var writers sync.WaitGroup
		var durable atomic.Int32
		for range 5 {
			writers.Go(func() {
				if g.do(func() error { return <-results }) == nil {
					durable.Add(1)
				}
			})
			synctest.Wait()
		}
		for i, step := range []struct {
			result error
			want   int32
		}{{nil, 1}, {errors.New("too many open files"), 1}, {nil, 4}} {
			results <- step.result
			if synctest.Wait(); durable.Load() != step.want {
				t.Errorf("after sync %d, %d writers have succeeded, want %d", i+1, durable.Load(), step.want)
			}
		}
		writers.Wait()
	})
}
