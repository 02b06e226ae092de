package client

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/estorajed/estorajed/internal/model/apitypes"
)

const policyPath = "/_policy"

// Policy returns the cluster's tokens and rules as YAML, with their ETag.
func (c Client) Policy(ctx context.Context) (text []byte, etag string, err error) {
	resp, err := c.Call(ctx, Request{Path: policyPath})
	if err != nil {
		return nil, "", err
	}
	defer resp.Body.Close()
	if resp.Header.Get("Content-Type") != apitypes.PolicyType {
		return nil, "", &ProtocolError{c.address, resp.StatusCode}
	}
	text, err = io.ReadAll(io.LimitReader(resp.Body, maxJSONSize))
	return text, resp.Header.Get("ETag"), err
}

// ReplacePolicy replaces the policy that has this ETag. With revive, tokens that were revoked may come back.
func (c Client) ReplacePolicy(ctx context.Context, text, etag string, revive bool) (apitypes.Spread, error) {
	r := Request{Method: http.MethodPut, Header: http.Header{"If-Match": {etag}, "Content-Type": {apitypes.PolicyType}}, Body: strings.NewReader(text)}
	if revive {
		r.Query = url.Values{"revive": {"true"}}
	}
	return c.changePolicy(ctx, r)
}

// AdoptPolicy moves the nodes' own tokens and rules into the cluster.
func (c Client) AdoptPolicy(ctx context.Context) (apitypes.Spread, error) {
	return c.changePolicy(ctx, Request{Method: http.MethodPost})
}

// DropPolicy makes the nodes use their own tokens and rules again.
func (c Client) DropPolicy(ctx context.Context) (apitypes.Spread, error) {
	return c.changePolicy(ctx, Request{Method: http.MethodDelete})
}

func (c Client) changePolicy(ctx context.Context, r Request) (s apitypes.Spread, err error) {
	r.Path = policyPath
	status, err := c.decode(ctx, r, &s)
	if err == nil && len(s.InForce) == 0 {
		err = &ProtocolError{c.address, status}
	}
	return s, err
}

// StatusOf returns what another member has told the node of itself. It is zero if that member does not answer.
func (c Client) StatusOf(ctx context.Context, member string) (s apitypes.Status, err error) {
	_, err = c.decode(ctx, Request{Path: "/_cluster_status", Query: url.Values{"node": {member}}}, &s)
	return s, err
}
