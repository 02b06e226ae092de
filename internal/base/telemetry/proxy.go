package telemetry

import (
	"bufio"
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"golang.org/x/net/http/httpproxy"
	"google.golang.org/grpc"
)

// proxyFromEnv returns a function that selects a URL's proxy according to HTTP_PROXY, HTTPS_PROXY and NO_PROXY. The
// daemon overwrites NO_PROXY with * in its own environment, so that its embedded etcd uses no proxy. getenv must return
// the values from before that change.
func proxyFromEnv(getenv func(string) string) func(*url.URL) (*url.URL, error) {
	_, httpProxy := firstEnv(getenv, "HTTP_PROXY", "http_proxy")
	_, httpsProxy := firstEnv(getenv, "HTTPS_PROXY", "https_proxy")
	_, noProxy := firstEnv(getenv, "NO_PROXY", "no_proxy")
	return (&httpproxy.Config{HTTPProxy: httpProxy, HTTPSProxy: httpsProxy, NoProxy: noProxy}).ProxyFunc()
}

// grpcOptions returns the gRPC options for connecting to the collector, through a proxy if there is one. Like gRPC
// itself, it always uses HTTPS_PROXY, even for a collector without TLS.
func grpcOptions(u *url.URL, proxy func(*url.URL) (*url.URL, error)) []otlptracegrpc.Option {
	options := []otlptracegrpc.Option{otlptracegrpc.WithEndpointURL(u.String())}
	proxyURL, err := proxy(&url.URL{Scheme: "https", Host: u.Host})
	if proxyURL == nil || err != nil {
		return options
	}
	address := u.Host
	if u.Port() == "" {
		address = net.JoinHostPort(u.Hostname(), "443")
	}
	// Let the proxy resolve the collector's host name, which may not be resolvable from this machine.
	return append(options, otlptracegrpc.WithEndpoint("passthrough:///"+address), otlptracegrpc.WithDialOption(
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return dialTunnel(ctx, proxyURL, address) }),
	))
}

// A tunnel is a connection through a proxy. All reads go through reader, which may have buffered bytes beyond the
// proxy's response to CONNECT.
type tunnel struct {
	net.Conn
	reader *bufio.Reader
}

func (t tunnel) Read(p []byte) (int, error) { return t.reader.Read(p) }

// dialTunnel opens a tunnel to address by sending the proxy a CONNECT request (RFC 9110, section 9.3.6).
func dialTunnel(ctx context.Context, proxy *url.URL, address string) (_ net.Conn, err error) {
	port := proxy.Port()
	if port == "" {
		port = "80"
	}
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", net.JoinHostPort(proxy.Hostname(), port))
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	defer func() {
		if err != nil {
			conn.Close()
		}
	}()
	header := ""
	if password, _ := proxy.User.Password(); proxy.User != nil {
		header = "Proxy-Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(proxy.User.Username()+":"+password)) + "\r\n"
	}
	if _, err := io.WriteString(conn, "CONNECT "+address+" HTTP/1.1\r\nHost: "+address+"\r\n"+header+"\r\n"); err != nil {
		return nil, err
	}
	reader := bufio.NewReader(conn)
	resp, err := http.ReadResponse(reader, &http.Request{Method: http.MethodConnect})
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("the proxy %s answered the CONNECT request with %s", proxy.Host, resp.Status)
	}
	return tunnel{conn, reader}, nil
}
