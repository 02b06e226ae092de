package seeds

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// A recorder stands for a test that may fail.
type recorder struct {
	testing.TB
	failed bool
	fatal  string
}

func (r *recorder) Failed() bool { return r.failed }

func (r *recorder) Fatalf(format string, args ...any) {
	r.fatal = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestRunSelectsSeeds(t *testing.T) {
	const limit = 5
	saved := flags
	t.Cleanup(func() { flags = saved })
	for _, tc := range []struct {
		name, turn string
		flags      selection
		eventAt    int // how many seeds it takes until no event is missing
		failing    uint64
		first      uint64
		count      int
		fatal      string
	}{
		{name: "the turn gives the seeds", turn: "7", first: 7_000_001, count: 2},
		{name: "no turn", first: 1, count: 2},
		{name: "an invalid turn", turn: "x", fatal: `TURN is "x"`},
		{name: "a replay needs no event", turn: "7", flags: selection{seed: 42}, eventAt: 9, first: 42, count: 1},
		{name: "a search runs for its time", flags: selection{base: 9, seconds: 7}, first: 9, count: 8},
		{name: "a search begins at the clock", turn: "7", flags: selection{seconds: 7, count: 3}, first: 946_684_800_000_000, count: 3},
		{name: "a missing event adds seeds", eventAt: 4, first: 1, count: 4},
		{name: "an event never occurs", eventAt: 9, first: 1, count: limit, fatal: `after 5 seeds the runs lack ["event"]`},
		{name: "a seed fails", eventAt: 9, failing: 3, first: 1, count: 3, fatal: "-seed 3"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Setenv("TURN", tc.turn)
			flags = tc.flags
			var got, want []uint64
			r := &recorder{TB: t}
			synctest.Test(t, func(*testing.T) {
				var wg sync.WaitGroup
				wg.Go(func() {
					Run(r, 2*raceDivisor, limit, func(seed uint64) {
						time.Sleep(time.Second)
						got, r.failed = append(got, seed), seed == tc.failing
					}, func() []string {
						if len(got) < tc.eventAt {
							return []string{"event"}
						}
						return nil
					})
				})
				wg.Wait()
			})
			for i := range uint64(tc.count) {
				want = append(want, tc.first+i)
			}
			if !slices.Equal(got, want) || !strings.Contains(r.fatal, tc.fatal) || tc.fatal == "" && r.fatal != "" {
				t.Errorf("ran %v and failed with %q, want %v and %q", got, r.fatal, want, tc.fatal)
			}
		})
	}
}
