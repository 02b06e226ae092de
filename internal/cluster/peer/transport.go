package peer

import (
	"bytes"
	"context"
	"fmt"
	"net"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/mem"

	"github.com/estorajed/estorajed/internal/base/socket"
)

// gRPC clears a pooled buffer to its end before each use, and its own pool has no size between 32 KiB and 1 MiB. Each
// piece of a value would clear 1 MiB twice. The codec uses only the default pool, which must be set before any use.
func init() {
	experimental.SetDefaultBufferPool(mem.NewTieredBufferPool(256, 4<<10, 16<<10, 32<<10, pieceBytes+4<<10, 256<<10, 1<<20))
}

// noCredentials turns gRPC's own TLS off. If nodes use TLS, Config.Dial and Serve's listener provide it.
func noCredentials() credentials.TransportCredentials { return insecure.NewCredentials() }

type dialFunc = func(ctx context.Context, address string) (net.Conn, error)

// dialSmall dials a connection that passes a path with a wrong MTU.
func (p *Peers) dialSmall(ctx context.Context, address string) (net.Conn, error) {
	return p.dial(socket.WithSmallSegments(ctx), address)
}

func (p *Peers) dial(ctx context.Context, address string) (net.Conn, error) {
	dial := p.config.Dial
	if dial == nil {
		dial = socket.Dial
	}
	c, err := dial(ctx, address)
	if err == nil {
		socket.LimitUnsent(c, unsentBytesMax)
	}
	return c, err
}

// A prefaceListener checks that each connection begins with the HTTP/2 preface.
type prefaceListener struct {
	net.Listener
	peers *Peers
}

func (l *prefaceListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	socket.LimitUnsent(c, unsentBytesMax)
	return &prefaceConn{Conn: c, peers: l.peers, expected: []byte(preface)}, nil
}

// preface is what every HTTP/2 client sends first (RFC 9113, section 3.4).
const preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

// A prefaceConn checks that the client starts with the HTTP/2 preface. If the client sends anything else, Read calls
// Events.Refused, and gRPC then closes the connection.
type prefaceConn struct {
	net.Conn
	peers    *Peers
	expected []byte // the part of the preface that has not arrived yet
}

func (c *prefaceConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if len(c.expected) == 0 || n == 0 {
		return n, err
	}
	received := b[:min(n, len(c.expected))]
	if !bytes.HasPrefix(c.expected, received) {
		c.expected = nil
		why := fmt.Sprintf("it sent %q instead of the HTTP/2 preface, so it is not a node", received)
		if bytes.HasPrefix(received, []byte{0x16, 0x03}) { // a TLS handshake record
			why = "it speaks TLS, and this node plain text: if it is a node, write https:// in -initialCluster, and give this node -certs"
		}
		refusal := &refusal{ReasonGarbage, why}
		c.peers.reportRefusal(refusal, c.RemoteAddr().String())
		return n, refusal
	}
	c.expected = c.expected[len(received):]
	return n, err
}

// A countingCodec reports the size of each gRPC message. A stats.Handler could do the same, but would cost four
// allocations per message.
type countingCodec struct {
	encoding.CodecV2
	onFrame func(out bool, bytes int)
}

// frameHeaderBytes is how many bytes gRPC sends before each message.
const frameHeaderBytes = 5

func newCodec(onFrame func(out bool, bytes int)) encoding.CodecV2 {
	codec := encoding.GetCodecV2(proto.Name)
	if onFrame == nil {
		return codec
	}
	return countingCodec{codec, onFrame}
}

func (c countingCodec) Marshal(v any) (mem.BufferSlice, error) {
	data, err := c.CodecV2.Marshal(v)
	if err == nil {
		c.onFrame(true, frameHeaderBytes+data.Len())
	}
	return data, err
}

func (c countingCodec) Unmarshal(data mem.BufferSlice, v any) error {
	c.onFrame(false, frameHeaderBytes+data.Len())
	return c.CodecV2.Unmarshal(data, v)
}
