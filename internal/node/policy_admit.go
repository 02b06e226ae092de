package node

import (
	"context"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/sleep"
)

const (
	// lostPolicyTimeout is how long a starting node waits for etcd to give it the policy that it has lost.
	lostPolicyTimeout = 10 * time.Second
	// After a pause this long, a node may have missed a change. It then waits as long for the answers of its peers.
	pauseMin = time.Second
)

// admit holds a request while the node may have missed a change of the policy: after a start, and after a pause.
func (n *Node) admit(ctx context.Context) error {
	_, err := readiness{n}.awaitReady(ctx)
	for err == nil && n.policy.wasPaused() {
		err = sleep.For(ctx, peerPollInterval)
	}
	return err
}

// catchUp is the last step of a start. A change may have come since the node has asked its peers.
func (h *policyHolder) catchUp(ctx context.Context) {
	h.fetchNewer(ctx)
	ctx, cancel := context.WithTimeout(ctx, lostPolicyTimeout)
	defer cancel()
	for h.Serial() == policy.Lost().Serial && sleep.For(ctx, policyPollInterval) == nil {
	}
}

func (h *policyHolder) wasPaused() bool {
	awake := h.awake.Load()
	return h.Held() && awake != nil && time.Since(*awake) > pauseMin
}

// noticePauses asks all peers for their policy after the process was frozen. Their heartbeats would come too late for
// the requests that have arrived meanwhile.
func (h *policyHolder) noticePauses(ctx context.Context) {
	defer h.awake.Store(nil)
	for range sleep.Every(ctx, policyPollInterval) {
		if h.wasPaused() {
			var asking sync.WaitGroup
			for _, p := range h.node.parts.Load().peers.Status() {
				asking.Go(func() { h.fetchFrom(ctx, p.Node, pauseMin) })
			}
			asking.Wait()
		}
		h.awake.Store(new(time.Now()))
	}
}
