package peer

import (
	"context"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/base/socket"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// A peer without a session need not be dead. This file gathers its other signs of life, which name the broken part.

const (
	callValidFor = 1500 * time.Millisecond
	// A session outlasts the certificates that began it. So a peer that is up is inspected too, but less often. Once
	// any link has an obstacle, all are inspected often: the culprit is told by the links that work.
	inspectInterval   = 2 * time.Second
	inspectUpInterval = 12 * time.Second
)

// Path describes the link to the peer. ok is false if the peer shows no sign of life.
func (p *Peer) Path() (path health.Path, ok bool) {
	s, call := p.link.Load().session, p.lastCall.Load()
	hasCalled := call != nil && time.Since(call.at) <= callValidFor
	if hasCalled {
		path.Starved = call.starved
	}
	if path.Node = p.node; s != nil {
		path.RTT = time.Duration(s.rtt.Load())
	}
	switch obstacle := p.obstacle.Load(); {
	case obstacle != nil:
		path.Obstacle = *obstacle
	case s == nil && !hasCalled:
		return path, false
	case p.narrow.Load():
		path.Obstacle = health.LargePacketsLost
	case p.LookupFails():
		path.Obstacle = health.LookupFailed
	case s == nil:
		path.Obstacle = health.Cut
	case p.lossy.Load():
		path.Obstacle = health.SlowLink
	}
	return path, true
}

// LookupFails reports whether a recent lookup of the peer's name has failed, and none has succeeded since.
func (p *Peer) LookupFails() bool {
	address, _ := p.peers.config.Address(p.node)
	return socket.LookupFails(address)
}

// A heartbeatCall is a peer's heartbeat that has arrived.
type heartbeatCall struct {
	at      time.Time
	starved health.Cause
}

func (p *Peers) starved() health.Cause {
	if p.config.Starved == nil {
		return ""
	}
	return p.config.Starved()
}

// noteCall notes that a node's heartbeat has arrived.
func (p *Peers) noteCall(node ring.NodeID, starved health.Cause) {
	if !starved.Starves() {
		starved = ""
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if peer := p.peers[node]; peer != nil {
		peer.lastCall.Store(&heartbeatCall{time.Now(), starved})
	}
}

func (p *Peer) inspectLoop(ctx context.Context) {
	last, narrow := time.Now(), 0
	for now := range sleep.Every(ctx, inspectInterval) {
		address, known := p.peers.config.Address(p.node)
		if !known || p.Up() && now.Sub(last) < inspectUpInterval && !p.peers.knowOfObstacle() {
			continue
		}
		var obstacle *health.Cause
		cause := p.peers.config.Inspect(ctx, address, p.Up())
		if narrow++; cause != health.LargePacketsLost {
			narrow = 0
		}
		if cause != "" && (cause != health.LargePacketsLost || narrow >= narrowProofs) {
			obstacle = &cause
		}
		p.obstacle.Store(obstacle)
		last = now
	}
}

// knowOfObstacle reports whether this node, or one that it reaches, has found an obstacle in a link.
func (p *Peers) knowOfObstacle() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, peer := range p.peers {
		if peer.obstacle.Load() != nil || slices.ContainsFunc(peer.Report().Paths, func(path health.Path) bool { return path.Obstacle != "" }) {
			return true
		}
	}
	return false
}
