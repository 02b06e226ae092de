//go:build race

package virtual

import "runtime"

// In Go 1.26, all timers of a synctest bubble share one context of the race detector. If two threads fire timers at
// once, the detector can crash with "CHECK failed"; see go.dev/issue/78156. One processor rules that out. The detector
// still finds races, because it looks for missing synchronization, not for simultaneous access.
func init() { runtime.GOMAXPROCS(1) }
