package peer

import (
	"bytes"
	"io"
	"net"
	"sync"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/credentials"
)

// A windowSwitch gives each connection the window that its client offers. A gRPC server has only one, so the switch
// hands wide connections to a second server. Clients of older releases would fill a wide window for every upload.
type windowSwitch struct {
	credentials.TransportCredentials
	wide *handoff
}

func (s windowSwitch) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	seen := new(bytes.Buffer)
	start := io.TeeReader(c, seen)
	if _, err := io.CopyN(io.Discard, start, int64(len(preface))); err != nil {
		return nil, nil, err
	}
	frames := http2.NewFramer(nil, start)
	frames.SetMaxReadFrameSize(handshakeMax)
	frame, err := frames.ReadFrame()
	if err != nil {
		return nil, nil, err
	}
	c = &replayConn{c, seen}
	if settings, ok := frame.(*http2.SettingsFrame); ok {
		if window, _ := settings.Value(http2.SettingInitialWindowSize); window > streamWindow {
			s.wide.put(c)
			return nil, nil, credentials.ErrConnDispatched
		}
	}
	return s.TransportCredentials.ServerHandshake(c)
}

// A replayConn returns the bytes that were read from it already, and then the rest.
type replayConn struct {
	net.Conn
	seen *bytes.Buffer
}

func (c *replayConn) Read(b []byte) (int, error) {
	if c.seen.Len() > 0 {
		return c.seen.Read(b)
	}
	return c.Conn.Read(b)
}

// A handoff is a listener for connections that another listener has accepted.
type handoff struct {
	addr   net.Addr
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func newHandoff(addr net.Addr) *handoff {
	return &handoff{addr: addr, conns: make(chan net.Conn), closed: make(chan struct{})}
}

func (h *handoff) put(c net.Conn) {
	select {
	case h.conns <- c:
	case <-h.closed:
		c.Close()
	}
}

func (h *handoff) Accept() (net.Conn, error) {
	select {
	case c := <-h.conns:
		return c, nil
	case <-h.closed:
		return nil, net.ErrClosed
	}
}

func (h *handoff) Close() error {
	h.once.Do(func() { close(h.closed) })
	return nil
}

func (h *handoff) Addr() net.Addr { return h.addr }
