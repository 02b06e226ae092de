package peer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// connect dials the peer and completes the handshake. The resulting link is called a session. connect fails if it takes
// longer than the timeout. dial makes the connection for requests and heartbeats.
func (p *Peer) connect(ctx context.Context, timeout time.Duration, dial dialFunc) (_ *session, err error) {
	address, known := p.peers.config.Address(p.node)
	if !known {
		return nil, errNotMember
	}
	s := &session{peer: p, began: time.Now(), outbox: newOutbox(), done: make(chan struct{}), transfersDone: make(chan struct{}, 1), calls: map[uint64]*call{}}
	s.uploadWindow = make(chan struct{}, wideWindow/pieceBytes)
	if s.conn, err = p.peers.newClient(address, wideWindow, dial); err != nil {
		return nil, err
	}
	s.ctx, s.cancel = context.WithCancel(ctx)
	timer := time.AfterFunc(timeout, s.cancel)
	defer func() {
		if err == nil && !timer.Stop() {
			err = context.DeadlineExceeded
		}
		if err != nil {
			timer.Stop()
			s.close()
		}
	}()
	client := wire.NewPeerClient(s.conn)
	if s.requests, err = client.Talk(s.withHandshake(s.ctx, 0)); err != nil {
		return nil, err
	}
	header, err := s.requests.Header()
	if err == nil && len(header.Get(handshakeKey)) == 0 {
		_, err = s.requests.Recv() // the server refused the stream, and Recv returns its reason
	}
	if err != nil {
		p.reportOutdated(err)
		return nil, err
	}
	if s.handshake, err = p.checkServer(header); err != nil {
		return nil, err
	}
	s.recordPeerState(s.handshake.GetState(), time.Time{})
	window := int32(streamWindow)
	if s.handshake.GetPaced() {
		window = wideWindow
	}
	if s.bulkConn, err = p.peers.newClient(address, window, s.dialBulk); err != nil {
		return nil, err
	}
	s.heartbeats, err = client.Pulse(s.withHandshake(s.ctx, s.handshake.GetStart()))
	s.bulkClient = wire.NewPeerClient(s.bulkConn)
	s.bulkConn.Connect()
	return s, err
}

// dialBulk dials the connection for long values, and keeps it for resetBulk.
func (s *session) dialBulk(ctx context.Context, address string) (net.Conn, error) {
	c, err := s.peer.peers.dial(ctx, address)
	if err == nil {
		s.bulkSocket.Store(&c)
	}
	return c, err
}

// reportOutdated calls Config.OnOutdated if the peer refused the connection for one of two reasons: this node was
// removed, or this node's data directory is stale.
func (p *Peer) reportOutdated(err error) {
	report := p.peers.config.OnOutdated
	switch code := status.Code(err); {
	case report == nil:
	case code == codes.DataLoss:
		report(p.node, stripGRPC(err))
	case code == codes.Aborted:
		report(p.node, fmt.Errorf("%w: %w", ErrExpelled, stripGRPC(err)))
	}
}

// withHandshake adds the handshake header to ctx. wantStart is the incarnation number that the peer must have, or 0 if
// any will do. That number grows with each restart of the peer.
func (s *session) withHandshake(ctx context.Context, wantStart uint64) context.Context {
	return metadata.NewOutgoingContext(ctx, encodeHandshake(s.peer.peers.handshake(s.peer.node, wantStart)))
}

// checkServer checks the handshake message (Hello) that the server sent in its response header.
func (p *Peer) checkServer(header metadata.MD) (*wire.Hello, error) {
	h, err := decodeHandshake(header)
	if err == nil {
		err = p.peers.admit(h)
	}
	if node := ring.NodeID(h.GetNode()); err == nil && node != p.node {
		err = &refusal{ReasonAddressee, "the address of " + p.name() + " leads to " + p.peers.nameOf(node) + " instead"}
	}
	if err != nil {
		p.peers.reportRefusal(err, p.name())
	}
	return h, err
}

// run connects to the peer, and reconnects whenever the session ends. It returns when ctx ends or the peer leaves the
// cluster.
func (p *Peer) run(ctx context.Context) {
	defer p.peers.peerStopped(p)
	select {
	case <-p.peers.begun: // an earlier handshake would spoil the peer's answer to Recall
	case <-ctx.Done():
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p.peers.sessions.Go(func() { p.probeLoop(ctx) })
	if p.peers.config.Inspect != nil {
		p.peers.sessions.Go(func() { p.inspectLoop(ctx) })
	}
	backoff, timeout, fellSilent := connectBackoffMin, connectTimeoutMin, false
	for ctx.Err() == nil {
		if _, known := p.peers.config.Address(p.node); !known {
			return
		}
		// If a silent peer answers the next call, the old connection may have lost a large packet. So would each new one.
		dial := p.peers.dial
		if fellSilent || p.lossy.Load() {
			dial = p.peers.dialSmall
		}
		s, err := p.connect(ctx, timeout, dial)
		if err == nil {
			p.setSession(s)
			if s.serve() > connectBackoffMax {
				backoff = connectBackoffMin
			}
			timeout = connectTimeoutMin
		} else if ctx.Err() == nil {
			p.recordConnectError(err)
			timeout = min(2*timeout, connectTimeoutMax)
		}
		fellSilent = err == nil && s.endState.reason == DownSilent
		_ = sleep.For(ctx, backoff)
		backoff = min(2*backoff, connectBackoffMax)
	}
}

// setSession makes s the peer's current session.
func (p *Peer) setSession(s *session) {
	prev, now := p.link.Load(), time.Now()
	p.dropouts.noteBegin(s)
	p.link.Store(&linkState{session: s, since: now, start: s.handshake.GetStart()})
	if onUp := p.peers.config.Events.Up; onUp != nil {
		onUp(p.node, s.handshake.GetStart(), now.Sub(prev.since))
	}
}

// recordConnectError records why a connection attempt failed.
func (p *Peer) recordConnectError(err error) {
	st := *p.link.Load()
	st.cause, st.foreign = stripGRPC(err), status.Code(err) == codes.PermissionDenied
	p.link.Store(&st)
	if onFailed := p.peers.config.Events.Failed; onFailed != nil {
		onFailed(p.node, st.cause)
	}
}

// stripGRPC strips gRPC's additions from an error's text.
func stripGRPC(err error) error {
	st, ok := status.FromError(err)
	switch {
	case !ok:
		return err
	case st.Code() == codes.Canceled || st.Code() == codes.DeadlineExceeded:
		return errors.New("no answer in time")
	}
	text := st.Message()
	if _, dialMessage, found := strings.Cut(text, "Error while dialing: "); found {
		text = strings.TrimSuffix(dialMessage, `"`)
	}
	return errors.New(text)
}
