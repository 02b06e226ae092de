package harness

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/estorajed/estorajed/internal/cli/client"
)

// RequestTimeout is the timeout of one request; the daemon's own timeouts are shorter.
const RequestTimeout = 30 * time.Second

// A Client speaks HTTP to one daemon, or to the balancer. It reads each response whole, so that tests can inspect it.
// It is safe for use by many goroutines.
type Client struct {
	API  client.Client
	Host string // host:port
}

// NewClient returns a client that keeps up to conns idle connections open. If the server has a method Token, the
// client sends its result.
func NewClient(server Server, conns int) Client {
	config := client.Config{URL: url.URL{Scheme: "http", Host: server.Address()}, Conns: conns}
	if s, ok := server.(interface{ Token() string }); ok {
		config.Token = s.Token()
	}
	api := client.New(config)
	api.Timeout = RequestTimeout
	return Client{API: api, Host: server.Address()}
}

// A Response holds the status, the headers and the complete body that a server sent.
type Response struct {
	Status int
	Header http.Header
	Body   []byte
}

func (r Response) ETag() string { return r.Header.Get("ETag") }

// String describes the response for error messages.
func (r Response) String() string {
	if r.Status < http.StatusBadRequest {
		return fmt.Sprintf("%d (%d bytes)", r.Status, len(r.Body))
	}
	return fmt.Sprintf("%d %s", r.Status, r.Body)
}

// Do sends one request for a key and reads the whole answer. Request headers are given as alternating names and values.
func (c Client) Do(ctx context.Context, method, key string, body io.Reader, header ...string) (Response, error) {
	r := client.Request{Method: method, Path: client.KeyPath(key), Header: http.Header{}, Body: body}
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	return c.send(ctx, r)
}

func (c Client) send(ctx context.Context, r client.Request) (Response, error) {
	resp, err := c.API.Do(ctx, r)
	if err != nil {
		return Response{}, err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		return Response{}, err
	}
	return Response{resp.StatusCode, resp.Header, b}, nil
}

func (c Client) Get(ctx context.Context, key string) (Response, error) {
	return c.Do(ctx, http.MethodGet, key, nil)
}

// GetEventual reads with eventual consistency, so a single replica may answer.
func (c Client) GetEventual(ctx context.Context, key string) (Response, error) {
	return c.send(ctx, client.Request{Path: client.KeyPath(key), Query: url.Values{"consistency": {"eventual"}}})
}

func (c Client) Put(ctx context.Context, key, value string, header ...string) (Response, error) {
	return c.Do(ctx, http.MethodPut, key, strings.NewReader(value), header...)
}

func (c Client) Delete(ctx context.Context, key string, header ...string) (Response, error) {
	return c.Do(ctx, http.MethodDelete, key, nil, header...)
}

// TraceID is the trace id that a response carries: the second field of the header traceresponse (W3C Trace Context).
func (r Response) TraceID() string {
	fields := strings.Split(r.Header.Get("Traceresponse"), "-")
	if len(fields) != 4 {
		return ""
	}
	return fields[1]
}

// NothingChanged reports whether the answer to a failed write says that nothing was changed. It returns false for an
// 'outcome unknown' answer. Such an answer may contain 'nothing was written', but only as a quote from one replica.
func (r Response) NothingChanged() bool {
	return bytes.Contains(r.Body, []byte("; nothing was ")) && !bytes.Contains(r.Body, []byte("outcome unknown"))
}

var digits = regexp.MustCompile("[0-9]+")

// CauseOf describes why a request failed, so that failures can be counted by cause. It returns "" for a success.
func CauseOf(resp Response, err error) string {
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return "connection refused"
	case errors.Is(err, context.DeadlineExceeded):
		return "no answer in time"
	case err != nil:
		return "connection broken"
	case resp.Status < http.StatusInternalServerError && resp.Status != http.StatusTooManyRequests:
		return ""
	}
	message, _, _ := strings.Cut(string(resp.Body), ";")
	message = digits.ReplaceAllString(strings.TrimPrefix(message, `{"error":"`), "#")
	return fmt.Sprintf("%d %.100s", resp.Status, message)
}
