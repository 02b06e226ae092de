// Package client is the HTTP client of estorajed's commands and test rigs.
//
// Do sends any request and streams both bodies. Call is Do for callers that want only a success. The methods in key.go
// work on one key, those in node.go ask a node's endpoints, and those in list.go list keys. A Pool repeats failed requests,
// at other nodes too. Errors are one line for the user, and have one of the types in errors.go.
package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/base/socket"
)

// A Config says which server a Client talks to, and how.
type Config struct {
	URL   url.URL     // of a node or a balancer; a path is put in front of every request's path
	TLS   *tls.Config // for https; nil trusts the system's CAs
	Token string      // empty if the server needs none
	// Renew, if set, is asked for the token before each request. A node makes its own token anew at each start.
	Renew  func() string
	Header http.Header // is added to each request
	Conns  int         // idle connections to keep for reuse; 0 means 2
	// Transport carries the requests instead of the network, as in a simulation. It is usually nil.
	Transport http.RoundTripper
}

// A Client talks to one server. It is safe for concurrent use, and copies share their connections.
//
// It follows no redirect and uses no proxy, so a token reaches only the server that was named. It decompresses nothing,
// so a value arrives as it was stored.
type Client struct {
	// Timeout limits each request, including the reading of its response. 0 means no limit.
	Timeout time.Duration
	// Silence limits how long the server may neither send nor take a byte. It suits transfers of any length, and does
	// not count the caller's own pauses. 0 means no limit.
	Silence time.Duration

	base    string // without a slash at the end
	address string // host:port, for messages
	host    string // to look up; empty with Config.Transport
	token   func() string
	header  http.Header
	http    http.RoundTripper
}

// idleTimeout is shorter than a node's, so that a request rarely meets a connection that the node is closing.
const idleTimeout = 20 * time.Second

// continueTimeout is how long a request with "Expect: 100-continue" holds its body back.
const continueTimeout = 5 * time.Second

// New returns a client. It opens no connection yet.
func New(c Config) Client {
	var host string
	if c.Transport == nil {
		host = c.URL.Hostname()
		c.Transport = &http.Transport{
			TLSClientConfig: c.TLS, MaxIdleConnsPerHost: c.Conns, IdleConnTimeout: idleTimeout, DisableCompression: true,
			ExpectContinueTimeout: continueTimeout, DialContext: socket.DialHTTP,
		}
	}
	if c.Renew == nil {
		c.Renew = func() string { return c.Token }
	}
	return Client{base: strings.TrimRight(c.URL.String(), "/"), address: c.URL.Host, host: host, token: c.Renew, header: c.Header, http: c.Transport}
}

// URL returns the server's URL, without a slash at the end.
func (c Client) URL() string { return c.base }

// CloseIdleConnections closes the connections that are kept for reuse. The client stays usable.
func (c Client) CloseIdleConnections() { (&http.Client{Transport: c.http}).CloseIdleConnections() }

// A Request is one HTTP request. Only Path is required.
type Request struct {
	Method string // "" is GET
	Path   string // escaped; see KeyPath
	Query  url.Values
	Header http.Header
	Body   io.Reader // streamed; the length is announced if this is a reader of package bytes or strings
	Size   int64     // the length to announce for any other Body; 0 means unknown
}

// KeyPath returns the path of a key.
func KeyPath(key string) string { return (&url.URL{Path: "/" + key}).EscapedPath() }

// errRestarted means that a request has waited at the port of a node that was starting, and so had its old token.
var errRestarted = errors.New("it has just restarted")

// Do sends a request and returns the response, whatever its status. The caller must close the response's body.
// If no response arrives, or its body is cut short, the error is a *ConnectionError.
func (c Client) Do(ctx context.Context, r Request) (*http.Response, error) {
	socket.AwaitName(ctx, c.host) // the time limits are for the server, not for DNS
	ctx, w := c.watch(ctx)
	req, err := http.NewRequestWithContext(ctx, cmp.Or(r.Method, http.MethodGet), c.base+r.Path, r.Body)
	if err != nil {
		w.close()
		return nil, err
	}
	req.URL.RawQuery = strings.ReplaceAll(r.Query.Encode(), "+", "%20") // a plus is ambiguous in a key
	if r.Size > 0 {
		req.ContentLength = r.Size
	}
	if c.Silence > 0 && req.Body != nil && req.Body != http.NoBody {
		req.Body = upload{req.Body, w}
	}
	maps.Copy(req.Header, c.header)
	maps.Copy(req.Header, r.Header)
	token := c.token()
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	w.start()
	resp, err := c.http.RoundTrip(req)
	w.answered()
	if err == nil && resp.StatusCode == http.StatusUnauthorized && c.token() != token {
		resp.Body.Close()
		err = errRestarted
	}
	if err != nil {
		w.close()
		return nil, &ConnectionError{Address: c.address, Err: w.explain(err), timeout: c.Timeout}
	}
	resp.Body = &body{resp.Body, c, w}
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
	client   Client
	watchdog *watchdog
}

func (b *body) Read(p []byte) (int, error) {
	b.watchdog.start()
	n, err := b.ReadCloser.Read(p)
	b.watchdog.stop()
	if err != nil && err != io.EOF {
		err = &ConnectionError{Address: b.client.address, Err: b.watchdog.explain(err), timeout: b.client.Timeout, inBody: true}
	}
	return n, err
}

func (b *body) Close() error {
	defer b.watchdog.close()
	return b.ReadCloser.Close()
}
