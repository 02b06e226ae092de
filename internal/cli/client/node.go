package client

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
)

// Ready asks whether the node serves. If it does not, the error is a *StatusError with the reason.
func (c Client) Ready(ctx context.Context) (apitypes.Result, error) {
	return c.result(ctx, Request{Path: "/_ready"})
}

// Settled is like Ready, but also fails until the node has settled after its start.
func (c Client) Settled(ctx context.Context) (apitypes.Result, error) {
	return c.result(ctx, Request{Path: "/_ready", Query: url.Values{"settled": {""}}})
}

// Date returns the time by the server's clock, or zero if it tells none.
func (c Client) Date(ctx context.Context) (time.Time, error) {
	resp, err := c.Do(ctx, Request{Method: http.MethodHead, Path: "/_health"})
	if err != nil {
		return time.Time{}, err
	}
	date, _ := http.ParseTime(resp.Header.Get("Date"))
	return date, resp.Body.Close()
}

// Status returns the cluster as the node sees it.
func (c Client) Status(ctx context.Context) (s apitypes.Status, err error) {
	_, err = c.decode(ctx, Request{Path: "/_cluster_status"}, &s)
	return s, err
}

// Top returns who loads the cluster now.
func (c Client) Top(ctx context.Context) (top apitypes.Top, err error) {
	_, err = c.decode(ctx, Request{Path: "/_top"}, &top)
	return top, err
}

// Events returns the cluster's timeline. since is a time, how long ago, or empty for all.
func (c Client) Events(ctx context.Context, since string) (t apitypes.Timeline, err error) {
	_, err = c.decode(ctx, Request{Path: "/_events", Query: url.Values{"since": {since}}}, &t)
	return t, err
}

// TokenUses returns the last use of each token.
func (c Client) TokenUses(ctx context.Context) (uses apitypes.TokenUses, err error) {
	_, err = c.decode(ctx, Request{Path: "/_tokens"}, &uses)
	return uses, err
}

// BugReport returns an archive that describes the cluster, and the names of the nodes that it lacks.
func (c Client) BugReport(ctx context.Context) (archive []byte, missing string, err error) {
	resp, err := c.Call(ctx, Request{Path: "/_report"})
	if err != nil {
		return nil, "", err
	}
	defer resp.Body.Close()
	if resp.Header.Get("Content-Type") != "application/gzip" {
		return nil, "", &ProtocolError{c.address, resp.StatusCode}
	}
	archive, err = io.ReadAll(resp.Body)
	return archive, resp.Header.Get(apitypes.MissingHeader), err
}

// Locate returns the partition and the replicas of a key. If withCopies is set, the node also asks each replica what it
// holds.
func (c Client) Locate(ctx context.Context, key string, withCopies bool) (p apitypes.Placement, err error) {
	r := Request{Path: "/_nodes/" + url.PathEscape(key)}
	if withCopies {
		r.Query = url.Values{"copies": {"true"}}
	}
	_, err = c.decode(ctx, r, &p)
	return p, err
}

// Command sends an admin command, such as "drain", "node_3", and returns the description of its effect. A *StatusError
// with status 409 or 503 means that nothing was changed; after a 503, a later attempt may succeed.
func (c Client) Command(ctx context.Context, words []string, query url.Values) (string, error) {
	var path strings.Builder
	path.WriteString("/_cluster")
	for _, word := range words {
		path.WriteString("/" + url.PathEscape(word))
	}
	result, err := c.result(ctx, Request{Method: http.MethodPost, Path: path.String(), Query: query})
	return result.Status, err
}

// Record tells the cluster of a backup or a certificate.
func (c Client) Record(ctx context.Context, r apitypes.Record) error {
	body, err := json.Marshal(r)
	if err == nil {
		_, err = c.result(ctx, Request{Method: http.MethodPost, Path: "/_upkeep", Body: bytes.NewReader(body)})
	}
	return err
}

func (c Client) result(ctx context.Context, r Request) (result apitypes.Result, err error) {
	status, err := c.decode(ctx, r, &result)
	if err == nil && result.Status == "" {
		err = &ProtocolError{c.address, status}
	}
	return result, err
}

const maxJSONSize = 16 << 20 // bytes

// decode sends a request, and decodes the JSON of its response into out.
func (c Client) decode(ctx context.Context, r Request, out any) (status int, err error) {
	resp, err := c.Call(ctx, r)
	if err != nil {
		return 0, err
	}
	return resp.StatusCode, c.decodeBody(resp, out)
}

func (c Client) decodeBody(resp *http.Response, out any) error {
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxJSONSize))
	if err == nil && json.Unmarshal(text, out) != nil {
		err = &ProtocolError{c.address, resp.StatusCode}
	}
	return err
}
