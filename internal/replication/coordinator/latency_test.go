package coordinator_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
	"github.com/estorajed/estorajed/internal/replication/replica/replicatest"
)

// A coordinator hedges a late request by also asking another replica. If all nodes are equally slow, it stops hedging.
// It still notices quickly when a node stops answering.
func TestLatenessIsRelativeToUsualLatency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hedges := 0
		c := newCluster(t, 3, func(_ int, config *coordinator.Config, _ *replicatest.Store) {
			config.Events.Hedged = func(context.Context, ring.NodeID) { hedges++ }
		})
		m := c.nodes[0]
		m.mustPut(t, "k", "value")
		synctest.Wait()
		for _, other := range c.nodes[1:] {
			other.shouldDrop = func(register.Message) bool {
				time.Sleep(100 * time.Millisecond)
				return false
			}
			other.dropsMessages.Store(true)
		}
		read := func() time.Duration {
			began := time.Now()
			m.expect(t, "k", "value")
			return time.Since(began)
		}
		for range 100 {
			read()
		}
		if hedges == 0 {
			t.Error("no request was hedged when the replicas first became slow")
		}
		hedges = 0
		for range 100 {
			read()
		}
		if hedges > 0 {
			t.Errorf("%d requests were hedged at the usual latency, want 0", hedges)
		}
		for _, other := range c.nodes[1:] {
			other.shouldDrop = func(register.Message) bool { return other == c.nodes[1] }
		}
		if took := max(read(), read()); took < 100*time.Millisecond || took > 250*time.Millisecond {
			t.Errorf("a read with one unresponsive node took %v, want 100 to 250 ms", took)
		}
		time.Sleep(2 * time.Second)
		for range 200 {
			read()
		}
		time.Sleep(2 * time.Second)
		if took := max(read(), read()); took > 50*time.Millisecond {
			t.Errorf("after latency recovered, a read with one unresponsive node took %v, want at most 50 ms", took)
		}
	})
}
