package access

import (
	"context"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/sleep"
)

const (
	// lostPolicyTimeout is how long a starting node waits for etcd to give it the policy that it has lost.
	lostPolicyTimeout = 10 * time.Second
	// After a pause this long, a node may have missed a change. It then waits as long for the answers of its peers.
	pauseMin = time.Second
	// waitInterval is how often a request that waits looks again.
	waitInterval = 10 * time.Millisecond
)

// Admit holds a request while the node may have missed a change of the policy during a pause.
func (h *Holder) Admit(ctx context.Context) (err error) {
	for err == nil && h.wasPaused() {
		err = sleep.For(ctx, waitInterval)
	}
	return err
}

// CatchUp is the last step of a start. A change may have come since the node has asked its peers.
func (h *Holder) CatchUp(ctx context.Context) {
	h.fetchNewer(ctx)
	ctx, cancel := context.WithTimeout(ctx, lostPolicyTimeout)
	defer cancel()
	for h.IsLost() && sleep.For(ctx, pollInterval) == nil {
	}
}

func (h *Holder) wasPaused() bool {
	awake := h.awake.Load()
	return h.Held() && awake != nil && time.Since(*awake) > pauseMin
}

// noticePauses asks all peers for their policy after the process was frozen. Their heartbeats would come too late for
// the requests that have arrived meanwhile.
func (h *Holder) noticePauses(ctx context.Context) {
	defer h.awake.Store(nil)
	for range sleep.Every(ctx, pollInterval) {
		if h.wasPaused() {
			var asking sync.WaitGroup
			for _, m := range h.config.Cluster.Members() {
				if m.Name != h.config.Name {
					asking.Go(func() { h.fetchFrom(ctx, m.Node, pauseMin) })
				}
			}
			asking.Wait()
		}
		h.awake.Store(new(time.Now()))
	}
}
