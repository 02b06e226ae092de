// Package sleep waits for a time, but not beyond the end of a context.
package sleep

import (
	"context"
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
