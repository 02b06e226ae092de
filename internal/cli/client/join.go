package client

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"net/url"

	"github.com/estorajed/estorajed/internal/model/apitypes"
)

// Invite makes an invitation for one machine. name may be empty. It takes the node's own token.
func (c Client) Invite(ctx context.Context, name string) (i apitypes.Invitation, err error) {
	_, err = c.decode(ctx, Request{Method: http.MethodPost, Path: "/_invite", Query: url.Values{"name": {name}}}, &i)
	return i, err
}

// Join uses an invitation. It changes no membership, and the same machine may repeat it.
func (c Client) Join(ctx context.Context, r apitypes.JoinRequest) (a apitypes.JoinAnswer, err error) {
	body, err := json.Marshal(r)
	if err == nil {
		_, err = c.decode(ctx, Request{Method: http.MethodPost, Path: "/_join", Body: bytes.NewReader(body)}, &a)
	}
	return a, err
}
