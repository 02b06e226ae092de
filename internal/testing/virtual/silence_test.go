package virtual

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
)

// A frozen node delays other nodes' requests by a second at most. Once the other nodes have detected that it is down,
// it causes no further delay.
func TestFrozenNodeDelaysRequestsOnlyOnce(t *testing.T) {
	const (
		aSecond   = time.Second
		inPassing = 50 * ms // limit for an undelayed request, if a message takes 2 ms and a sync 1 ms
		noticed   = downAfter + 2*heartbeatInterval
	)
	for _, silent := range []int{0, 1, 2} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(uint64(silent), profile{nodes: 3, replicas: 3, keys: 1, delay: 2 * ms, sync: ms, tombstones: time.Minute}, NewCounts())
			w.over.Store(true) // disables the random faults
			w.runScenario(func() {
				w.machines[silent].freeze(4 * time.Second)
				gone := time.Now()
				var load sync.WaitGroup
				for i, s := range w.machines {
					if i == silent {
						continue
					}
					for n := range 20 { // each client has its own key, so only the frozen node can delay it
						load.Go(func() {
							c := &client{world: w, id: 1, rng: newRNG(1)}
							for turn := 0; time.Since(gone) < 3*time.Second; turn++ {
								k, began := key.Key(fmt.Sprintf("s%d.%d", i, n)), time.Now()
								what, err := "a write", error(nil)
								if turn%2 == 0 {
									_, _, err = write(context.Background(), s.life.Load(), k, register.Change{Kind: register.Data}, bytes.NewReader(c.value(uint64(turn+1))), -1)
								} else {
									what = "a read"
									_, _, err = c.get(context.Background(), s.life.Load(), k, false)
								}
								most := aSecond
								if began.Sub(gone) > noticed {
									most = inPassing
								}
								if took := time.Since(began); err != nil || took > most {
									t.Errorf("%s at %v, started %v after %v froze, took %v; want at most %v and no error (error: %v)",
										what, s.id, began.Sub(gone), w.machines[silent].id, took, most, err)
								}
							}
						})
					}
				}
				load.Wait()
			})
			if len(w.broken) > 0 {
				t.Error(w.broken)
			}
		})
	}
}
