package cluster

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"go.etcd.io/etcd/server/v3/embed"

	"github.com/estorajed/estorajed/internal/access/security"
)

// With TLS between nodes, etcd listens on two unix sockets. A tlsProxy forwards connections from
// etcd's TCP ports to these sockets. The proxy applies the same certificate checks as other connections between nodes.
// Unlike etcd's own listeners, it can accept both TLS and plain text on one port.

// writeTimeout is how long a write may block. etcd has the same limit for its own TCP connections.
const writeTimeout = 5 * time.Second

type tlsProxy struct {
	// A socket's path is limited to about 100 bytes, and the path of etcd's directory may be too long. So the sockets
	// use the short path from openSocketFolder.
	releaseFolder func()
	peer, client  string // paths of the unix sockets
	ports         ports
}

// openTLSProxy listens on etcd's TCP ports, and changes the configuration e so that etcd listens on unix sockets
// instead.
func openTLSProxy(c Config, e *embed.Config) (*tlsProxy, error) {
	if err := os.MkdirAll(c.Dir, 0o700); err != nil {
		return nil, err
	}
	var err error
	if e.PeerTLSInfo.TrustedCAFile, e.PeerTLSInfo.CertFile, e.PeerTLSInfo.KeyFile, err = c.Network.Copy(c.Dir); err != nil {
		return nil, err
	}
	stale, _ := filepath.Glob(filepath.Join(c.Dir, "*.sock")) // a killed process leaves its sockets behind
	for _, socket := range stale {
		os.Remove(socket)
	}
	folder, releaseFolder, err := openSocketFolder(c.Dir)
	if err != nil {
		return nil, err
	}
	// Each start uses new socket names. The etcd server of an earlier, failed start may still be shutting down. It
	// would delete the new sockets if they had the old names.
	base := folder + "/" + strconv.FormatInt(time.Now().UnixNano(), 36)
	proxy := &tlsProxy{releaseFolder: releaseFolder, peer: base + "p.sock", client: base + "c.sock"}
	e.ListenPeerUrls, e.ListenClientUrls = []url.URL{{Scheme: "unix", Host: proxy.peer}}, []url.URL{{Scheme: "unix", Host: proxy.client}}
	p, err := openPorts(context.Background(), c)
	if err != nil {
		releaseFolder()
		return nil, err
	}
	proxy.ports = ports{c.Network.Listen(p.peer), c.Network.Listen(p.client, "h2")}
	go relay(proxy.ports.peer, proxy.peer)
	go relay(proxy.ports.client, proxy.client)
	return proxy, nil
}

func (p *tlsProxy) close() {
	p.ports.close()
	p.releaseFolder()
}

// relay proxies each accepted connection to the socket, until l is closed. If the dial fails, relay closes the
// connection.
func relay(l net.Listener, socket string) {
	for {
		conn, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // there may be too many open files
			time.Sleep(retryDelay)
			continue
		}
		go func() {
			defer conn.Close()
			backend, err := net.Dial("unix", socket)
			if err != nil {
				return
			}
			defer backend.Close()
			go func() {
				defer conn.Close()
				defer backend.Close()
				_, _ = io.Copy(writeTimeoutConn{backend}, conn)
			}()
			_, _ = io.Copy(writeTimeoutConn{conn}, backend)
		}()
	}
}

// writeTimeoutConn is a connection whose writes time out after writeTimeout.
type writeTimeoutConn struct{ net.Conn }

func (c writeTimeoutConn) Write(p []byte) (int, error) {
	_ = c.SetWriteDeadline(time.Now().Add(writeTimeout))
	return c.Conn.Write(p)
}

// A plainTransport is that of a node without TLS. It names the cause if a voter hangs up because it speaks only TLS.
type plainTransport struct{ http.RoundTripper }

func (t plainTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := t.RoundTripper.RoundTrip(r)
	if op, _ := errors.AsType[*net.OpError](err); err != nil && (op == nil || op.Op != "dial") && security.SpeaksTLS(r.Context(), r.URL.Host) {
		return nil, security.ErrSpeaksTLS
	}
	return resp, err
}
