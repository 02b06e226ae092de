package tether

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestSievePassesOnWhatTheCommandLacks(t *testing.T) {
	receivers := map[string]receiver{"caller": atCaller, "witness": atWitness, "guard": atGuard}
	for _, tc := range []struct {
		name, reports  string // each has a time in milliseconds, a receiver and a signal
		inGroup, apart string // what is passed on to a command in the caller's group, and to one outside
	}{
		{"kill", "0 caller 15", "[15]", "[15]"},
		{"a second kill", "0 caller 15, 100 caller 15", "[15 15]", "[15 15]"},
		{"different signals keep their order", "0 caller 15, 1 caller 2", "[15 2]", "[15 2]"},
		{"killall", "0 guard 15, 1 caller 15", "[15]", "[15]"},
		{"timeout", "0 caller 15, 5 caller 15, 150 witness 15", "[]", "[15]"},
		{"a slow timeout", "0 caller 15, 200 caller 15, 201 witness 15", "[]", "[15]"},
		{"a slow timeout, the witness first", "0 caller 15, 200 witness 15, 201 caller 15", "[]", "[15]"},
		{"all processes, the caller first", "0 caller 15, 100 guard 15, 200 witness 15", "[]", "[]"},
		{"all processes, the caller last", "0 witness 15, 100 guard 15, 900 caller 15", "[]", "[]"},
		{"the group twice", "0 witness 2, 1 caller 2, 100 caller 2, 101 witness 2", "[]", "[2 2]"},
		{"the group, then kill", "0 witness 2, 1 caller 2, 100 caller 2", "[2]", "[2 2]"},
		{"kill, then the group", "0 caller 2, 600 witness 2, 601 caller 2", "[2]", "[2 2]"},
		{"another signal hides none", "0 witness 1, 1 caller 15", "[15]", "[15]"},
		{"an old signal hides none", "0 witness 15, 1100 caller 15", "[15]", "[15]"},
	} {
		for peers, want := range map[receiver]string{atWitness: tc.inGroup, atWitness | atGuard: tc.apart} {
			var s sieve
			var got []syscall.Signal
			var clock time.Duration
			runUntil := func(ms int) {
				for ; clock.Milliseconds() < int64(ms); clock += time.Millisecond {
					for _, d := range s.sift(peers, clock) {
						got = append(got, d.signal)
					}
				}
			}
			for text := range strings.SplitSeq(tc.reports, ",") {
				var ms, signal int
				var at string
				if _, err := fmt.Sscan(text, &ms, &at, &signal); err != nil {
					t.Fatal(err)
				}
				runUntil(ms)
				s.add(syscall.Signal(signal), receivers[at], clock)
			}
			if runUntil(5000); fmt.Sprintf("%d", got) != want {
				t.Errorf("%s, with the peers %b: passed on %d, want %s", tc.name, peers, got, want)
			}
		}
	}
}
