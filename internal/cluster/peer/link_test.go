package peer

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/estorajed/estorajed/internal/base/socket"
	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// A narrowPath loses large packets while it is set. Like TCP, a connection then delivers nothing more.
type narrowPath struct {
	set       atomic.Bool
	congested atomic.Bool  // long writes get stuck in small packets too
	stuck     atomic.Int32 // connections
}

func (p *narrowPath) dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := socket.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	narrow := &narrowConn{Conn: c, path: p, closed: make(chan struct{})}
	raw, err := c.(interface{ NetConn() net.Conn }).NetConn().(*net.TCPConn).SyscallConn()
	if err != nil {
		return nil, err
	}
	_ = raw.Control(func(fd uintptr) { narrow.segment, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG) })
	return narrow, err
}

type narrowConn struct {
	net.Conn
	path    *narrowPath
	segment int // the kernel cuts writes into packets of this size
	closed  chan struct{}
	once    sync.Once
}

func (c *narrowConn) Write(b []byte) (int, error) {
	if c.path.set.Load() && min(len(b), c.segment) > 4000 || c.path.congested.Load() && len(b) > 4000 {
		c.path.stuck.Add(1)
		<-c.closed
	}
	return c.Conn.Write(b)
}

func (c *narrowConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err != nil {
		c.Close()
	}
	return n, err
}

func (c *narrowConn) SetWriteDeadline(time.Time) error { return c.Close() } // gRPC is about to close

func (c *narrowConn) Close() error {
	defer c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

func startNarrowPair(t *testing.T) (path *narrowPath, server *node, there, back *Peer) {
	path, network := &narrowPath{}, newNetwork(t)
	c := network.config(1, 1)
	c.Dial = path.dial
	server, client := network.start(network.config(2, 1)), network.start(c)
	return path, server, waitUp(t, client.To(2)), waitUp(t, server.To(1))
}

func TestBothEndsNoticeThatLargePacketsAreLost(t *testing.T) {
	t.Parallel()
	path, _, there, back := startNarrowPair(t)
	barrier(t, there)
	path.set.Store(true)
	upload := func() error {
		_, err := there.Stage(t.Context(), stampAt(1, 1), &patternReader{length: mebibyte}, mebibyte)
		return err
	}
	if err := upload(); err == nil || errors.Is(err, errStalled) || !there.Link().Lossy || !there.Up() {
		t.Fatalf("the upload ended with %v, and the link is %+v", err, there.Link())
	}
	if err := upload(); !errors.Is(err, errLossy) {
		t.Errorf("the next upload ended with %v", err)
	}
	poll.UntilTrue(t, testTimeout, "the other end knows", func() bool { return back.Link().Lossy })
	path.set.Store(false)
	poll.UntilTrue(t, testTimeout, "the path has healed", func() bool { return !there.Link().Lossy && !back.Link().Lossy })
	poll.Until(t, testTimeout, upload)
}

func TestMTUIsBlamedOnlyIfSmallPacketsPass(t *testing.T) {
	t.Parallel()
	path, _, there, _ := startNarrowPair(t)
	obstacle := func() health.Cause { p, _ := there.Path(); return p.Obstacle }
	path.congested.Store(true)
	poll.UntilTrue(t, 2*testTimeout, "the probes have failed often", func() bool {
		if obstacle() == health.LargePacketsLost {
			t.Fatal("a congested path is blamed for its MTU")
		}
		return path.stuck.Load() > 2*narrowProofs && obstacle() == health.SlowLink
	})
	path.set.Store(true)
	path.congested.Store(false)
	poll.UntilTrue(t, 2*testTimeout, "the MTU is blamed", func() bool { return obstacle() == health.LargePacketsLost })
}

func TestHeartbeatsTellOfStarvationAndDropouts(t *testing.T) {
	t.Parallel()
	network := newNetwork(t)
	c := network.config(2, 1)
	c.Starved = func() health.Cause { return health.CPUShortage }
	server, client := network.start(c), network.start(network.config(1, 1))
	peer := waitUp(t, client.To(2))
	waitUp(t, server.To(1))
	poll.UntilTrue(t, testTimeout, "the starvation is known", func() bool { p, _ := peer.Path(); return p.Starved == health.CPUShortage })
	server.stop(t)
	poll.UntilTrue(t, testTimeout, "the peer is down", func() bool { return !peer.Up() })
	if d := peer.Dropouts(); d.Count > 0 {
		t.Errorf("after an orderly stop: %+v", d)
	}
	network.start(network.config(2, 2))
	waitUp(t, peer).link.Load().session.end(DownBroken, errRestarted)
	if d := waitUp(t, peer).Dropouts(); d.Count != 1 || d.Crashes != 0 {
		t.Errorf("after a broken connection: %+v", d)
	}
}

func TestRequestsPassAPathThatLosesLargePackets(t *testing.T) {
	t.Parallel()
	path, server, peer, _ := startNarrowPair(t)
	server.local.ask = func(context.Context, key.Key, register.Message) (register.Answer, error) {
		return register.Answer{Reply: register.Accepted}, nil
	}
	ask := func() error {
		value := register.Value{Length: 8000, Inline: make([]byte, 8000)}
		_, err := peer.Ask(t.Context(), "k", register.Message{Phase: register.Accept, Record: fullRecord(value)})
		return err
	}
	barrier(t, peer)
	path.set.Store(true)
	if err := ask(); err == nil {
		t.Fatal("the first request has passed")
	}
	waitUp(t, peer)
	if err := ask(); err != nil {
		t.Errorf("in the next session: %v", err)
	}
	poll.UntilTrue(t, testTimeout, "the path is still reported", func() bool { return peer.Link().Lossy })
	waitUp(t, peer).link.Load().session.end(DownBroken, errRestarted)
	waitUp(t, peer)
	if err := ask(); err != nil {
		t.Errorf("after a session that broke for another reason: %v", err)
	}
}

// An upload begins on a connection that is stuck, and then breaks. gRPC would repeat its first pieces on the next one.
func TestUploadIsNotRepeatedWithoutItsEnd(t *testing.T) {
	t.Parallel()
	path, server, peer, _ := startNarrowPair(t)
	var arrived atomic.Int32
	server.local.stage = func(_ context.Context, id register.Stamp, body io.Reader, _ int64) (register.Value, error) {
		if id == stampAt(2, 1) {
			arrived.Add(1)
		}
		n, err := io.Copy(io.Discard, body)
		return register.Value{Length: n}, err
	}
	barrier(t, peer)
	path.set.Store(true)
	var uploads sync.WaitGroup
	for _, id := range []register.Stamp{stampAt(1, 1), stampAt(2, 1)} {
		body := &patternReader{length: mebibyte}
		uploads.Go(func() {
			if v, err := peer.Stage(t.Context(), id, body, -1); err == nil {
				t.Errorf("the peer has staged %d bytes", v.Length)
			}
		})
		poll.UntilTrue(t, testTimeout, "the upload is stuck", func() bool { return path.stuck.Load() > 0 && body.offset.Load() >= 2*pieceBytes })
	}
	path.set.Store(false)
	(*peer.link.Load().session.bulkSocket.Load()).Close()
	uploads.Wait()
	if arrived.Load() > 0 {
		t.Error("the second upload was repeated")
	}
}

func TestUploadThatMerelyEndsIsNotWhole(t *testing.T) {
	_, peer := startPair(t, nil)
	for _, staging := range []*wire.Staging{{Size: mebibyte}, {Size: -1, Paced: true}} {
		s := peer.link.Load().session
		stream, err := s.bulkClient.Stage(s.withHandshake(t.Context(), 0))
		if err != nil {
			t.Fatal(err)
		}
		_ = errors.Join(stream.Send(&wire.Upload{Staging: staging, Piece: make([]byte, pieceBytes)}), stream.CloseSend())
		if staged, err := stream.Recv(); err == nil {
			t.Errorf("%v: got %v", staging, staged)
		}
	}
}
