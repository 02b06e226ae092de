package security

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/base/socket"
)

// A Network connects nodes by mutual TLS. Both ends must present a certificate that is signed by a trusted CA. Even the
// dialing end's certificate must be valid for server authentication. An API client's certificate is not valid for
// server authentication, so a client cannot pose as a node. A nil Network uses plain text.
type Network struct {
	certificates   *Certificates
	allowPlainText bool // also accept plain text, and use it with nodes that have no TLS
	onRefused      func(address string, err error)
	nextReport     atomic.Int64 // when onRefused may next be called, in Unix nanoseconds
}

const (
	handshakeTimeout      = 5 * time.Second
	handshakesMax         = 1024        // concurrent handshakes per port
	refusalReportInterval = time.Second // minimum time between reports of refused connections; prevents log flooding
)

// NewNetwork returns a network that uses these certificates. The onRefused callback receives the address and the error
// of rejected connections.
func NewNetwork(c *Certificates, allowPlainText bool, onRefused func(address string, err error)) *Network {
	return &Network{certificates: c, allowPlainText: allowPlainText, onRefused: onRefused}
}

// Dial connects to another node. If that node has no TLS and n.allowPlainText is set, Dial falls back to plain text.
func (n *Network) Dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := socket.Dial(ctx, address)
	if err != nil || n == nil {
		return c, err
	}
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		c.Close()
		return nil, err
	}
	secured := tls.Client(c, n.certificates.ClientConfig(host))
	if err = secured.HandshakeContext(ctx); err == nil {
		return secured, nil
	}
	c.Close()
	if n.allowPlainText && isPlainTextServer(err) {
		return socket.Dial(ctx, address)
	}
	if _, notTLS := errors.AsType[tls.RecordHeaderError](err); notTLS {
		return nil, errors.New("it speaks plain text, and this node only TLS: give all nodes the same scheme in -initialCluster, or use -tls=optional while they differ")
	}
	return nil, err
}

// ErrLargePacketsLost means that a node answers small packets, but not the first large ones, which are the handshake's.
var ErrLargePacketsLost = errors.New("it answers, but the TLS handshake gets no answer")

const inspectTimeout = 2 * time.Second

// Inspect returns why a new connection to a node fails, or nil.
func (n *Network) Inspect(ctx context.Context, address string) error {
	dialCtx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	c, err := n.Dial(dialCtx, address)
	switch {
	case err == nil:
		c.Close()
	case dialCtx.Err() != nil && n.answersSmallPackets(ctx, address):
		return ErrLargePacketsLost
	}
	return err
}

// Distrusts reports whether the node at address shows a certificate that no trusted CA has signed.
func (n *Network) Distrusts(ctx context.Context, address string) bool {
	_, isUnknown := errors.AsType[x509.UnknownAuthorityError](n.Inspect(ctx, address))
	return isUnknown
}

// answersSmallPackets reports whether a handshake ends in time if its packets are small.
func (n *Network) answersSmallPackets(ctx context.Context, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout/2)
	defer cancel()
	c, err := n.Dial(socket.WithSmallSegments(ctx), address)
	if err == nil {
		c.Close()
	}
	return err == nil
}

// ErrSpeaksTLS explains why a node without TLS gets no answer from another.
var ErrSpeaksTLS = errors.New("it speaks TLS, and this node plain text: write https:// in -initialCluster, and give this node -certs")

// SpeaksTLS reports whether the server at address answers with a certificate. A node's TLS ports hang up on plain text
// without a word, so only a handshake can tell why.
func SpeaksTLS(ctx context.Context, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	c, err := socket.Dial(ctx, address)
	if err != nil {
		return false
	}
	defer c.Close()
	err = tls.Client(c, &tls.Config{ServerName: "probe.invalid", RootCAs: x509.NewCertPool()}).HandshakeContext(ctx)
	_, gotCertificate := errors.AsType[*tls.CertificateVerificationError](err)
	return gotCertificate
}

// Listen returns a listener that accepts only connections from other nodes. The listener advertises the given protocols
// through ALPN.
func (n *Network) Listen(l net.Listener, protocols ...string) net.Listener {
	if n == nil {
		return l
	}
	config := n.certificates.ServerConfig(false, protocols...)
	config.SessionTicketsDisabled = true // connections are long-lived, so resumption gains little
	config.ClientAuth, config.VerifyConnection = tls.RequireAnyClientCert, func(s tls.ConnectionState) error {
		return n.certificates.verifyPeer(s, x509.ExtKeyUsageServerAuth)
	}
	return NewHandshakeListener(l, handshakesMax, func(ctx context.Context, c net.Conn) net.Conn {
		secured, err := n.serverHandshake(ctx, c, config)
		if err == nil {
			return secured
		}
		c.Close()
		if now := time.Now().UnixNano(); ctx.Err() == nil && !IsProbeError(err) {
			if next := n.nextReport.Load(); now >= next && n.nextReport.CompareAndSwap(next, now+int64(refusalReportInterval)) {
				if opErr, ok := errors.AsType[*net.OpError](err); ok && opErr.Op == "remote error" {
					err = fmt.Errorf("the other side does not accept this node's certificate: %w", err)
				}
				n.onRefused(c.RemoteAddr().String(), err)
			}
		}
		return nil
	})
}

var errPlainText = errors.New("the other side speaks plain text: it may have no certificates, or its -initialCluster may use http://")

func (n *Network) serverHandshake(ctx context.Context, c net.Conn, config *tls.Config) (net.Conn, error) {
	defer context.AfterFunc(ctx, func() { c.Close() })()
	_ = c.SetDeadline(time.Now().Add(handshakeTimeout))
	p := &peekedConn{Conn: c}
	if _, err := io.ReadFull(c, p.first[:]); err != nil {
		return nil, err
	}
	if !IsTLS(p.first[0]) {
		if !n.allowPlainText {
			return nil, errPlainText
		}
		return p, c.SetDeadline(time.Time{})
	}
	secured := tls.Server(p, config)
	if err := secured.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	return secured, c.SetDeadline(time.Time{})
}

// A peekedConn replays the first byte, which was read to detect TLS.
type peekedConn struct {
	net.Conn
	first    [1]byte
	replayed bool
}

func (p *peekedConn) Read(b []byte) (int, error) {
	if p.replayed || len(b) == 0 {
		return p.Conn.Read(b)
	}
	p.replayed = true
	return copy(b, p.first[:]), nil
}

// NetConn returns the underlying connection, like tls.Conn.NetConn.
func (p *peekedConn) NetConn() net.Conn { return p.Conn }

// Copy copies the certificate files to a folder, for etcd to read. See Certificates.Copy.
func (n *Network) Copy(folder string) (cas, certificate, key string, err error) {
	return n.certificates.Copy(folder)
}

// Strict reports whether plain text is refused.
func (n *Network) Strict() bool { return n != nil && !n.allowPlainText }
