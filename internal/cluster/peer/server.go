package peer

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/estorajed/estorajed/internal/base/stack"
	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// A server answers other nodes.
type server struct {
	wire.UnsafePeerServer
	peers *Peers
	wg    sync.WaitGroup // goroutines that serve streams; gRPC does not wait for them
	pool  stack.Pool     // runs the operations that other nodes request
}

// Serve answers other nodes until ctx ends. It then refuses new operations and tells the peers that it is stopping. It
// returns when it has answered all operations in progress, or after drainTimeout. Serve closes l, and must be called
// only once.
func (p *Peers) Serve(ctx context.Context, l net.Listener) error {
	s := &server{peers: p}
	defer s.pool.Close()
	handoff := newHandoff(l.Addr())
	wide, narrow := s.newGRPC(wideWindow, noCredentials()), s.newGRPC(streamWindow, windowSwitch{noCredentials(), handoff})
	s.wg.Go(func() { _ = wide.Serve(handoff) }) // it ends only when it is stopped
	stop := func() { narrow.Stop(); wide.Stop() }
	stopped := make(chan struct{})
	cancel := context.AfterFunc(ctx, func() {
		defer close(stopped)
		close(p.draining)
		drainTimer := time.AfterFunc(p.drainTimeout, stop)
		defer drainTimer.Stop()
		var both sync.WaitGroup
		both.Go(narrow.GracefulStop)
		both.Go(wide.GracefulStop)
		both.Wait()
	})
	err := narrow.Serve(&prefaceListener{l, p})
	if cancel() {
		stop()
	} else {
		<-stopped
		err = nil
	}
	s.wg.Wait()
	return err
}

// newGRPC returns a gRPC server whose streams have the given window.
func (s *server) newGRPC(window int32, creds credentials.TransportCredentials) *grpc.Server {
	g := grpc.NewServer(
		grpc.Creds(creds), grpc.StreamInterceptor(s.admit),
		grpc.MaxRecvMsgSize(frameMax), grpc.MaxSendMsgSize(frameMax), grpc.MaxHeaderListSize(2*handshakeMax),
		grpc.StaticStreamWindowSize(window), grpc.StaticConnWindowSize(connectionWindow),
		grpc.MaxConcurrentStreams(2*streamsMax), grpc.ConnectionTimeout(handshakeTimeout),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: keepaliveInterval, Timeout: keepaliveInterval}),
		grpc.WaitForHandlers(true), grpc.ForceServerCodecV2(newCodec(s.peers.config.Events.Frame)),
	)
	g.RegisterService(&wire.Peer_ServiceDesc, s)
	return g
}

// newClient returns a connection whose streams have the given window. It dials on first use.
func (p *Peers) newClient(address string, window int32, dial dialFunc) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///"+address,
		grpc.WithTransportCredentials(noCredentials()), grpc.WithContextDialer(dial), grpc.WithNoProxy(),
		grpc.WithDisableRetry(), grpc.WithDisableServiceConfig(), grpc.WithDisableHealthCheck(), grpc.WithIdleTimeout(0),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: backoff.Config{BaseDelay: connectBackoffMin, Multiplier: 2, MaxDelay: connectBackoffMax}, MinConnectTimeout: connectTimeoutMax,
		}),
		grpc.WithStaticStreamWindowSize(window), grpc.WithStaticConnWindowSize(connectionWindow), grpc.WithMaxHeaderListSize(2*handshakeMax),
		grpc.WithDefaultCallOptions(
			grpc.MaxCallRecvMsgSize(frameMax), grpc.MaxCallSendMsgSize(frameMax), grpc.ForceCodecV2(newCodec(p.config.Events.Frame)),
			// Even with retries disabled, gRPC repeats a stream whose connection broke before the header was sent. It
			// repeats only what it has buffered, so an upload would arrive without its end.
			grpc.MaxRetryRPCBufferSize(0),
		),
	)
}

// admit serves a stream only if it begins with a valid handshake message (Hello).
func (s *server) admit(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	header, _ := metadata.FromIncomingContext(stream.Context())
	h, err := decodeHandshake(header)
	if err == nil {
		s.peers.heed(h)
	}
	select {
	case <-s.peers.begun:
	default:
		return status.Error(codes.Unavailable, errStarting.Error())
	}
	if err == nil {
		err = s.peers.admit(h)
	}
	if err == nil {
		err = s.peers.checkRecipient(h)
	}
	if err != nil {
		s.peers.reportRefusal(err, remoteAddr(stream.Context()))
		return err
	}
	select {
	case <-s.peers.draining:
		if info.FullMethod != wire.Peer_Pulse_FullMethodName { // without heartbeats, a session drops its running operations
			return status.Error(codes.Unavailable, errStopping.Error())
		}
	default:
	}
	if info.FullMethod == wire.Peer_Talk_FullMethodName {
		answer := s.peers.handshake(0, 0)
		if answer.State = s.peers.state(); proto.Size(answer) > handshakeMax/2 {
			// The lists of a large ring do not fit. The first heartbeat follows at once, and brings them.
			answer.State.Incomplete, answer.State.Damaged, answer.State.Unreachable, answer.State.Behind, answer.State.Paths = nil, nil, nil, nil, nil
			answer.State.Lags = nil
		}
		if err := stream.SendHeader(encodeHandshake(answer)); err != nil {
			return err
		}
	}
	err = handler(srv, &admittedStream{stream, context.WithValue(stream.Context(), callerKey{}, h)})
	if code := status.Code(err); code == codes.ResourceExhausted {
		s.peers.reportRefusal(&refusal{ReasonOversized, stripGRPC(err).Error()}, remoteAddr(stream.Context()))
	} else if code == codes.Internal {
		s.peers.reportRefusal(&refusal{ReasonMalformed, stripGRPC(err).Error()}, remoteAddr(stream.Context()))
	} else if r, ok := errors.AsType[*refusal](err); ok {
		s.peers.reportRefusal(r, s.peers.nameOf(ring.NodeID(h.GetNode())))
	}
	return err
}

// admittedStream wraps a stream that passed the handshake. Its context carries the caller's Hello.
type admittedStream struct {
	grpc.ServerStream
	ctx context.Context
}

func (a *admittedStream) Context() context.Context { return a.ctx }

type callerKey struct{}

// callerHello returns the Hello with which the stream began.
func callerHello(ctx context.Context) *wire.Hello {
	h, _ := ctx.Value(callerKey{}).(*wire.Hello)
	return h
}

// remoteAddr returns the client's network address, for use in log messages.
func remoteAddr(ctx context.Context) string {
	if p, known := peer.FromContext(ctx); known {
		return p.Addr.String()
	}
	return "unknown"
}
