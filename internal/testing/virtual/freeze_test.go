package virtual

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// A frozen node delays other nodes' requests by a second at most. Once the other nodes have detected the freeze,
// their requests are no longer delayed.
func TestFrozenNodeDelaysRequestsOnlyOnce(t *testing.T) {
	const (
		delayedLimit  = time.Second
		normalLimit   = 50 * ms // limit for an undelayed request, given that a message takes up to 2 ms and a sync up to 1 ms
		detectionTime = downAfter + 2*heartbeatInterval
	)
	for _, frozen := range []int{0, 1, 2} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(uint64(frozen), profile{nodes: 3, replicas: 3, keys: 1, maxDelay: 2 * ms, maxSync: ms, tombstoneAge: time.Minute}, NewCounts())
			w.healed.Store(true) // disables the random faults
			w.runScenario(func() {
				w.machines[frozen].freeze(4 * time.Second)
				frozenAt := time.Now()
				var load sync.WaitGroup
				for i, m := range w.machines {
					if i == frozen {
						continue
					}
					for n := range 20 { // each client has its own key, so only the frozen node can delay it
						load.Go(func() {
							c := &client{world: w, id: 1, rng: newRNG(1)}
							for seq := 0; time.Since(frozenAt) < 3*time.Second; seq++ {
								k, began := key.Key(fmt.Sprintf("s%d.%d", i, n)), time.Now()
								opName, err := "a write", error(nil)
								if seq%2 == 0 {
									_, _, err = send(m.incarnation.Load(), func() (register.Outcome, error) {
										return m.incarnation.Load().coord.Write(context.Background(), k, register.Change{Kind: register.Data}, bytes.NewReader(c.newValue(uint64(seq+1))), -1)
									})
								} else {
									opName = "a read"
									_, _, err = c.get(context.Background(), m.incarnation.Load(), k, false)
								}
								limit := delayedLimit
								if began.Sub(frozenAt) > detectionTime {
									limit = normalLimit
								}
								if took := time.Since(began); err != nil || took > limit {
									t.Errorf("%s at %v, started %v after %v froze, took %v; want at most %v and no error (error: %v)",
										opName, m.id, began.Sub(frozenAt), w.machines[frozen].id, took, limit, err)
								}
							}
						})
					}
				}
				load.Wait()
			})
			if len(w.violations) > 0 {
				t.Error(w.violations)
			}
		})
	}
}
