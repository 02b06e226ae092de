package access

import (
	"context"
	"sort"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
)

const (
	// lostPolicyTimeout is how long a starting node waits for etcd to give it the policy that it has lost.
	lostPolicyTimeout = 10 * time.Second
	// After a pause this long, the other nodes may have taken this one for down, and a change may have succeeded without
	// it. They do so after 700 ms of silence, of which 200 may lie before the pause.
	pauseMin   = 450 * time.Millisecond
	askTimeout = time.Second // how long requests then wait for the answers of the peers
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

// wasPaused looks at awake first: noticePauses counts a round of questions before it renews awake.
func (h *Holder) wasPaused() bool { return h.Held() && (h.hasJustWoken() || h.asking.Load() > 0) }

func (h *Holder) hasJustWoken() bool {
	awake := h.awake.Load()
	return awake != nil && time.Since(*awake) > pauseMin
}

// noticePauses asks all peers for their policy after the process was frozen. Their heartbeats would come too late for
// the requests that have arrived meanwhile.
func (h *Holder) noticePauses(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	defer h.awake.Store(nil)
	for range sleep.Every(ctx, pollInterval) {
		members, now := h.config.Cluster.Members(), time.Now()
		hasWoken := h.Held() && h.hasJustWoken()
		for _, m := range members {
			if hasWoken && m.Name != h.config.Name {
				h.asking.Add(1)
				wg.Go(func() { // so that another pause meanwhile is noticed, too
					defer h.asking.Add(-1)
					h.fetchFrom(ctx, m.Node, askTimeout)
				})
			}
		}
		h.awake.Store(&now)
	}
}

// noticeExpiries ends the streams of each token that expires, as a revocation does. It polls, since the clock may jump.
func (h *Holder) noticeExpiries(ctx context.Context) {
	last := h.now()
	for range sleep.Every(ctx, pollInterval) {
		ends, now := h.inForce.Load().ends, h.now()
		if next := sort.Search(len(ends), func(i int) bool { return ends[i].After(last) }); next < len(ends) && !ends[next].After(now) {
			h.mu.Lock()
			h.config.Apply(h.Rules())
			h.mu.Unlock()
		}
		last = now
	}
}
