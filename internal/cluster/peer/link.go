package peer

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
	"github.com/estorajed/estorajed/internal/model/health"
)

// Heartbeats are small, so they pass a path with a wrong MTU. A probe is a heartbeat that is larger than a jumbo frame.
// One lost packet stalls a whole connection, so probes have their own. They test one direction; the peer tests the other.
const (
	probeBytes    = 16 << 10
	probeInterval = 1 * time.Second // also the least time that a probe may take
	probesLost    = 2               // in a row; then the path counts as lossy
	// A probe that is late proves nothing about the MTU. So it is repeated in small packets. Only if so many of those pass
	// in a row, and none in large packets, is random loss unlikely.
	narrowProofs = 3
)

var errLossy = errors.New("large messages to it are late or lost")

// Link describes the way to the peer. Only Lossy is known while the peer is down.
func (p *Peer) Link() health.Link {
	l := health.Link{Lossy: p.lossy.Load()}
	if s := p.link.Load().session; s != nil {
		r := s.reported.Load()
		l.RTT, l.Older, l.Remoteness, l.SlowSync = time.Duration(p.minRTT.Load()), !s.handshake.GetPaced(), r.Remoteness, r.SlowSync
		l.Lossy = l.Lossy || slices.Contains(r.Lossy, p.peers.config.Node)
	}
	return l
}

// Remoteness returns health.Report.Remoteness, as this node has last reported it.
func (p *Peers) Remoteness() time.Duration { return time.Duration(p.remoteness.Load()) }

// reviewLinks updates p.remoteness, and returns the peers that this node's large packets do not reach.
func (p *Peers) reviewLinks() (lossy []uint32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var rtts []int64
	for node, peer := range p.peers {
		if peer.Up() {
			rtts = append(rtts, peer.minRTT.Load())
		}
		if peer.lossy.Load() {
			lossy = append(lossy, uint32(node))
		}
	}
	if slices.Sort(rtts); len(rtts) > 0 {
		p.remoteness.Store(rtts[(len(rtts)-1)/2])
	}
	return lossy
}

// probeLoop probes the path while the peer is up. It outlasts sessions, because lost packets also end those.
func (p *Peer) probeLoop(ctx context.Context) {
	var conn *grpc.ClientConn
	hangUp := func() {
		if conn != nil {
			conn.Close()
			conn = nil
		}
	}
	defer hangUp()
	lost, narrow := 0, 0
	for range sleep.Every(ctx, probeInterval) {
		s := p.link.Load().session
		address, known := p.peers.config.Address(p.node)
		if s == nil || !known {
			hangUp()
			continue
		}
		var err error
		if conn == nil {
			if conn, err = p.peers.newClient(address, streamWindow, p.peers.dial); err != nil {
				continue
			}
		}
		timedOut, err := s.probe(ctx, conn)
		if err == nil {
			lost, narrow = 0, 0
			p.narrow.Store(false)
			p.setLossy(false)
			continue
		}
		hangUp()
		if timedOut && p.Up() {
			if lost++; lost >= probesLost {
				p.setLossy(true)
			}
			if narrow++; !p.passesInSmallPackets(ctx, address) {
				narrow = 0
			}
			p.narrow.Store(narrow >= narrowProofs)
		}
	}
}

func (p *Peer) passesInSmallPackets(ctx context.Context, address string) bool {
	s := p.link.Load().session
	if s == nil {
		return false
	}
	conn, err := p.peers.newClient(address, streamWindow, p.peers.dialSmall)
	if err != nil {
		return false
	}
	defer conn.Close()
	_, err = s.probe(ctx, conn)
	return err == nil
}

// probe sends one large heartbeat, and waits for the answer.
func (s *session) probe(ctx context.Context, conn *grpc.ClientConn) (timedOut bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timer := time.AfterFunc(probeInterval+4*time.Duration(s.rtt.Load()), cancel)
	stream, err := wire.NewPeerClient(conn).Pulse(s.withHandshake(ctx, 0))
	if err == nil {
		_ = stream.Send(&wire.Beat{Padding: make([]byte, probeBytes), Starved: string(s.peer.peers.starved())}) // Recv reports a broken stream
		_, err = stream.Recv()
	}
	return !timer.Stop(), err
}

// setLossy notes the result of the probes.
func (p *Peer) setLossy(lossy bool) {
	if p.lossy.Swap(lossy) == lossy {
		return
	}
	if s := p.link.Load().session; s != nil {
		s.resetBulk()
	}
	if report := p.peers.config.Events.Lossy; report != nil {
		report(p.node, lossy)
	}
}

// resetBulk breaks the connection for long values when a path turns lossy, or heals. That connection is stuck. Its
// transfers can then go on with other replicas, and new ones need not wait for TCP's backoff.
func (s *session) resetBulk() {
	if c := s.bulkSocket.Load(); c != nil {
		(*c).Close()
	}
}
