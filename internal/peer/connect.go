package peer

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/estorajed/estorajed/internal/peer/wire"
	"github.com/estorajed/estorajed/internal/ring"
)

// connect opens a session: it dials the peer and completes the handshake. It fails if that takes longer than limit.
func (p *Peer) connect(ctx context.Context, limit time.Duration) (_ *session, err error) {
	address, known := p.peers.config.Address(p.node)
	if !known {
		return nil, errNoMember
	}
	s := &session{peer: p, box: newOutbox(), over: make(chan struct{}), transfersDone: make(chan struct{}, 1), calls: map[uint64]*call{}}
	for _, conn := range []**grpc.ClientConn{&s.conn, &s.bulk} {
		if *conn, err = grpc.NewClient("passthrough:///"+address, p.peers.dialOptions()...); err != nil {
			if s.conn != nil {
				s.conn.Close()
			}
			return nil, err
		}
	}
	s.ctx, s.cancel = context.WithCancel(ctx)
	slow := time.AfterFunc(limit, s.cancel)
	defer func() {
		if err == nil && !slow.Stop() {
			err = context.DeadlineExceeded
		}
		if err != nil {
			slow.Stop()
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
	s.learn(s.handshake.GetState())
	s.heartbeats, err = client.Pulse(s.withHandshake(s.ctx, s.handshake.GetStart()))
	s.values = wire.NewPeerClient(s.bulk)
	s.bulk.Connect()
	return s, err
}

// reportOutdated calls Config.Outdated if the peer refused the connection because this node was removed or its data
// directory is stale.
func (p *Peer) reportOutdated(err error) {
	report := p.peers.config.Outdated
	switch code := status.Code(err); {
	case report == nil:
	case code == codes.DataLoss:
		report(p.node, stripGRPC(err))
	case code == codes.Aborted:
		report(p.node, fmt.Errorf("%w: %w", ErrExpelled, stripGRPC(err)))
	}
}

// withHandshake adds the handshake header to ctx. wantStart is the start number that the peer must have, or 0
// if any will do.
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
		err = &refusal{ReasonAddressee, "the address of " + p.node.String() + " leads to " + node.String() + " instead"}
	}
	if err != nil {
		p.peers.refused(err, p.node.String())
	}
	return h, err
}

// run connects to the peer, and reconnects whenever the session ends. It returns when ctx ends or the peer leaves the
// cluster.
func (p *Peer) run(ctx context.Context) {
	defer p.peers.ended(p)
	pause, limit := retryFirst, connectTimeoutMin
	for ctx.Err() == nil {
		if _, known := p.peers.config.Address(p.node); !known {
			return
		}
		s, err := p.connect(ctx, limit)
		if err == nil {
			p.setSession(s)
			if s.serve() > retryMost {
				pause = retryFirst
			}
			limit = connectTimeoutMin
		} else if ctx.Err() == nil {
			p.fail(err)
			limit = min(2*limit, connectTimeoutMax)
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
		pause = min(2*pause, retryMost)
	}
}

// setSession makes s the peer's current session.
func (p *Peer) setSession(s *session) {
	was, now := p.link.Load(), time.Now()
	p.link.Store(&linkState{session: s, since: now, start: s.handshake.GetStart(), release: s.handshake.GetRelease()})
	if up := p.peers.config.Events.Up; up != nil {
		up(p.node, s.handshake.GetStart(), now.Sub(was.since))
	}
}

// fail records why a connection attempt failed.
func (p *Peer) fail(err error) {
	was := *p.link.Load()
	was.cause = stripGRPC(err)
	p.link.Store(&was)
	if failed := p.peers.config.Events.Failed; failed != nil {
		failed(p.node, was.cause)
	}
}

// stripGRPC strips gRPC's additions from an error's text.
func stripGRPC(err error) error {
	st, is := status.FromError(err)
	switch {
	case !is:
		return err
	case st.Code() == codes.Canceled || st.Code() == codes.DeadlineExceeded:
		return errors.New("no answer in time")
	}
	text := st.Message()
	if _, dialing, cut := strings.Cut(text, "Error while dialing: "); cut {
		text = strings.TrimSuffix(dialing, `"`)
	}
	return errors.New(text)
}
