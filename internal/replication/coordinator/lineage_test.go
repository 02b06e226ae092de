package coordinator

import (
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
)

// A Lineage remembers more past states of a frequently written key than fit into a record's history.
func TestLineageKeepsRecentStatesOfHotKeys(t *testing.T) {
	const writes = 3 * lineageMax
	for _, tc := range []struct {
		name             string
		interval         time.Duration
		wantMin, wantMax int
	}{
		{"a hot key", time.Millisecond, lineageMax - register.HistoryDepth, 2 * lineageMax},
		{"a quiet key", DefaultTimeout, 0, 0},
	} {
		t.Run(tc.name, func(t *testing.T) {
			state := func(i int) register.HistoryEntry {
				s := register.Stamp{Time: register.Time(0).Add(time.Duration(i) * tc.interval), Node: 1}
				return register.HistoryEntry{Version: s, Operation: s}
			}
			var l Lineage
			for i := 9; i <= writes; i += 3 { // other nodes coordinate the writes in between
				r := register.Record{Ballot: state(i).Version, Version: state(i).Version, Operation: state(i).Operation}
				for back := range register.HistoryDepth {
					r.History = append(r.History, state(i-1-back))
				}
				l.Note(&r)
			}
			depth := 0
			for prev, known := l.Predecessor(state(writes - 1)); known; prev, known = l.Predecessor(prev) {
				if depth++; prev != state(writes-1-depth) {
					t.Fatalf("predecessor %d is %v, want %v", depth, prev, state(writes-1-depth))
				}
			}
			if depth < tc.wantMin || depth > tc.wantMax {
				t.Errorf("the lineage reaches %d states back, want %d to %d", depth, tc.wantMin, tc.wantMax)
			}
		})
	}
}
