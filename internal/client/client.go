// Package client is the HTTP client of estorajed's commands and test rigs.
//
// Do sends any request and streams both bodies. Call is Do for callers that want only a success. The methods in node.go
// ask a node's endpoints. Errors are one line for the user, and have one of the types in errors.go.
package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// A Config says which server a Client talks to, and how.
type Config struct {
	URL   url.URL     // of a node or a balancer; a path is put in front of every request's path
	TLS   *tls.Config // for https; nil trusts the system's CAs
	Token string      // empty if the server needs none
	Conns int         // idle connections to keep for reuse; 0 means 2
}

// A Client talks to one server. It is safe for concurrent use, and copies share their connections.
//
// It follows no redirect and uses no proxy, so a token reaches only the server that was named. It decompresses nothing,
// so a value arrives as it was stored.
type Client struct {
	// Timeout limits each request, including the reading of its response. 0 means no limit.
	Timeout time.Duration

	base    string // without a slash at the end
	address string // host:port, for messages
	token   string
	http    *http.Transport
}

// idleTimeout is shorter than a node's, so that a request rarely meets a connection that the node is closing.
const idleTimeout = 20 * time.Second

// New returns a client. It opens no connection yet.
func New(c Config) Client {
	return Client{
		base: strings.TrimRight(c.URL.String(), "/"), address: c.URL.Host, token: c.Token,
		http: &http.Transport{TLSClientConfig: c.TLS, MaxIdleConnsPerHost: c.Conns, IdleConnTimeout: idleTimeout, DisableCompression: true},
	}
}

// URL returns the server's URL, without a slash at the end.
func (c Client) URL() string { return c.base }

// CloseIdleConnections closes the connections that are kept for reuse. The client stays usable.
func (c Client) CloseIdleConnections() { c.http.CloseIdleConnections() }

// A Request is one HTTP request. Only Path is required.
type Request struct {
	Method string // "" is GET
	Path   string // escaped; see KeyPath
	Query  url.Values
	Header http.Header
	Body   io.Reader // streamed; the length is announced if this is a reader of package bytes or strings
}

// KeyPath returns the path of a key.
func KeyPath(key string) string { return (&url.URL{Path: "/" + key}).EscapedPath() }

// Do sends a request and returns the response, whatever its status. The caller must close the response's body.
// If no response arrives, or its body is cut short, the error is a *ConnectionError.
func (c Client) Do(ctx context.Context, r Request) (*http.Response, error) {
	cancel := context.CancelFunc(func() {})
	if c.Timeout > 0 {
		ctx, cancel = context.WithTimeout(ctx, c.Timeout)
	}
	req, err := http.NewRequestWithContext(ctx, cmp.Or(r.Method, http.MethodGet), c.base+r.Path, r.Body)
	if err != nil {
		cancel()
		return nil, err
	}
	req.URL.RawQuery = r.Query.Encode()
	maps.Copy(req.Header, r.Header)
	if c.token != "" {
		req.Header.Set("Authorization", "Bearer "+c.token)
	}
	resp, err := c.http.RoundTrip(req)
	if err != nil {
		cancel()
		return nil, &ConnectionError{Address: c.address, Err: err, timeout: c.Timeout}
	}
	resp.Body = &body{resp.Body, c, cancel}
	return resp, nil
}

// Call is like Do, but turns a status other than 2xx into a *StatusError.
func (c Client) Call(ctx context.Context, r Request) (*http.Response, error) {
	resp, err := c.Do(ctx, r)
	if err != nil || resp.StatusCode/100 == 2 {
		return resp, err
	}
	defer resp.Body.Close()
	return nil, newStatusError(c.address, resp)
}

// A body is a response's body. It gives read errors their type, and ends the request's timeout when it is closed.
type body struct {
	io.ReadCloser
	client Client
	cancel context.CancelFunc
}

func (b *body) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err != nil && err != io.EOF {
		err = &ConnectionError{Address: b.client.address, Err: err, timeout: b.client.Timeout, inBody: true}
	}
	return n, err
}

func (b *body) Close() error {
	defer b.cancel()
	return b.ReadCloser.Close()
}
