package coordinator

import (
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/register"
)

// A Lineage remembers more past states of a frequently written key than fit into a record's history.
func TestLineageKeepsRecentStatesOfHotKeys(t *testing.T) {
	const writes = 3 * lineageMax
	for _, tc := range []struct {
		name        string
		every       time.Duration
		least, most int
	}{
		{"a hot key", time.Millisecond, lineageMax - register.HistoryDepth, 2 * lineageMax},
		{"a quiet key", Patience, 0, 0},
	} {
		t.Run(tc.name, func(t *testing.T) {
			state := func(i int) register.Past {
				s := register.Stamp{Time: register.Time(0).Add(time.Duration(i) * tc.every), Node: 1}
				return register.Past{Version: s, Operation: s}
			}
			var l Lineage
			for i := 9; i <= writes; i += 3 { // other nodes coordinate the writes in between
				r := register.Record{Ballot: state(i).Version}
				for back := range register.HistoryDepth {
					r.History = append(r.History, state(i-1-back))
				}
				l.Note(&r)
			}
			reach := 0
			for at, known := l.Predecessor(state(writes - 1)); known; at, known = l.Predecessor(at) {
				if reach++; at != state(writes-1-reach) {
					t.Fatalf("predecessor %d is %v, want %v", reach, at, state(writes-1-reach))
				}
			}
			if reach < tc.least || reach > tc.most {
				t.Errorf("the lineage reaches %d states back, want %d to %d", reach, tc.least, tc.most)
			}
		})
	}
}
