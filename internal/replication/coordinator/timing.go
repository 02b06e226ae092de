package coordinator

import (
	"context"
	"io"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/model/timing"
)

// This file finds the replicas that a step has waited for: those whose answer was outstanding for most of it. A quorum
// may have needed only one of them.

func isMostOf(part, whole time.Duration) bool { return part > whole*3/4 }

// timePhase records a phase that has ended, with or without a quorum.
func (p *proposer) timePhase(ctx context.Context, phase register.Phase, began time.Time) {
	took := time.Since(began)
	if took < timing.Resolution {
		return
	}
	nodes := make([]ring.NodeID, 0, membersMax)
	if p.fanout == nil {
		nodes = append(nodes, p.node)
	}
	for _, ex := range p.exchanges() {
		if ex.waiting {
			ex.took = time.Since(ex.sentAt)
		}
		if !ex.sentAt.Before(began) && isMostOf(ex.took, took) {
			nodes = append(nodes, ex.node)
		}
	}
	step := timing.Look
	switch phase {
	case register.Prepare:
		step = timing.Prepare
	case register.Accept:
		step = timing.Accept
	}
	timing.Add(ctx, step, took, nodes...)
}

// A timedBody tells the time that an upload waits for its client from the time that it waits for the replicas.
type timedBody struct {
	io.Reader
	began         time.Time
	waited, bytes atomic.Int64 // a hung disk may leave a reader behind
	laggards      []ring.NodeID
}

func (b *timedBody) Read(p []byte) (int, error) {
	began := time.Now()
	n, err := b.Reader.Read(p)
	b.waited.Add(int64(time.Since(began)))
	b.bytes.Add(int64(n))
	return n, err
}

// timeStage records an upload that has ended.
func (c *Coordinator) timeStage(ctx context.Context, b *timedBody) {
	took := time.Since(b.began) - time.Duration(b.waited.Load())
	timing.Add(ctx, timing.Stage, took, b.laggards...)
	if c.events.Staged != nil {
		c.events.Staged(ctx, b.bytes.Load(), took)
	}
}

// timeLaggards adds the time since its last call to the readers that were behind then. The caller holds mu.
func (s *spread) timeLaggards() {
	now := time.Now()
	for _, r := range s.readers {
		if !r.lagsSince.IsZero() {
			r.lagged += now.Sub(r.lagsSince)
		}
		if r.lagsSince = (time.Time{}); r.isBehind() {
			r.lagsSince = now
		}
	}
}

// laggards returns the replicas that were behind for longest.
func (s *spread) laggards() (nodes []ring.NodeID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.timeLaggards()
	var longest time.Duration
	for _, r := range s.readers {
		longest = max(longest, r.lagged)
	}
	for _, r := range s.readers {
		if isMostOf(r.lagged, longest) {
			nodes = append(nodes, r.node)
		}
	}
	return nodes
}
