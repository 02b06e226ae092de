// Package sleep waits for a time, but not beyond the end of a context.
package sleep

import (
	"context"
	"iter"
	"time"
)

// For returns after d, or when ctx ends. The result is ctx.Err(), so nil means that the caller should go on.
func For(ctx context.Context, d time.Duration) error {
	if d > 0 {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// Every yields once in each period, until ctx ends. Like a ticker, it drops the periods that the loop's body overruns.
func Every(ctx context.Context, period time.Duration) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		tick := time.NewTicker(period)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case now := <-tick.C:
				if !yield(now) {
					return
				}
			}
		}
	}
}
