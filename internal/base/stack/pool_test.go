package stack

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// These tests run in a synctest bubble, which fails if a goroutine is left behind.

func TestPoolReusesItsGoroutine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Pool
		defer p.Close()
		ran := 0
		for range 10 {
			p.Go(func() { ran++ })
			synctest.Wait()
		}
		if ran != 10 || len(p.idle) != 1 {
			t.Errorf("%d tasks ran and %d goroutines are idle, want 10 and 1", ran, len(p.idle))
		}
	})
}

func TestBlockedTasksDoNotDelayOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Pool
		defer p.Close()
		for range 2 { // the second burst finds idle goroutines, but too few
			var started atomic.Int64
			release := make(chan struct{})
			for range 2 * idleMax {
				p.Go(func() {
					started.Add(1)
					<-release
				})
			}
			synctest.Wait()
			if n := started.Load(); n != 2*idleMax {
				t.Errorf("%d tasks have started, want %d", n, 2*idleMax)
			}
			close(release)
			synctest.Wait()
			if len(p.idle) != idleMax {
				t.Errorf("%d goroutines are idle after the burst, want %d", len(p.idle), idleMax)
			}
		}
	})
}

func TestClosedPoolRunsTasksAndKeepsNoGoroutines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Pool
		var ran atomic.Int64
		release := make(chan struct{})
		p.Go(func() {
			<-release
			ran.Add(1)
		})
		p.Close()
		p.Go(func() { ran.Add(1) })
		close(release)
		synctest.Wait()
		if ran.Load() != 2 || len(p.idle) != 0 {
			t.Errorf("%d tasks ran and %d goroutines are idle, want 2 and 0", ran.Load(), len(p.idle))
		}
	})
}
