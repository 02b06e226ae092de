package virtual

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// Repair waits many minutes for the answer to an update with a long value. The cluster must converge sooner, also if
// such an update or its answer is lost.
func TestLostUpdatesOfLongValuesAreRepaired(t *testing.T) {
	p := profile{nodes: 3, replicas: 3, keys: 1, dropRate: 100, maxDelay: 2 * ms, maxSync: ms, tombstoneAge: time.Minute}
	counts := NewCounts()
	runWorld(t, 1, p, counts, func(w *world) {
		w.runScenario(func() {
			absent := w.machines[2]
			absent.freeze(time.Minute)
			w.sleep(2 * downAfter)
			for i := range 50 { // enough that some of their updates get lost
				value := bytes.NewReader(make([]byte, register.InlineMax+1))
				w.clients.Go(func() {
					coord := w.machines[0].incarnation.Load().coord
					_, _ = coord.Write(context.Background(), key.Key(fmt.Sprint("long", i)), register.Change{Kind: register.Data}, value, value.Size())
				})
			}
			w.sleep(2 * time.Minute) // the node returns, and repair begins while messages still get lost
		})
	})
	if counts.Get("repair: taught") == 0 || counts.Get("requests lost") == 0 {
		t.Errorf("the run lacks repairs or losses: %v", counts)
	}
}
