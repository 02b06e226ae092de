package api

import (
	"cmp"
	"context"
	"encoding/json"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/errcode"
)

// An Inviter lets machines join the cluster. Errors: *errcode.Error.
type Inviter interface {
	// Invite makes an invitation. If name is not empty, the machine gets that name, and replaces a member that has it.
	Invite(name string) (apitypes.Invitation, error)
	// Join checks an invitation, and returns what the machine needs to start its node.
	Join(context.Context, apitypes.JoinRequest) (apitypes.JoinAnswer, error)
}

// nodeToken allows only the node's own token. An invitation yields the CA's key, which is more than an admin has.
func nodeToken(x *exchange) error {
	if t, _ := x.sentToken(); t != nil && t == x.server.config.Tokens.Node {
		return nil
	}
	return cmp.Or(anyToken(x), error(refuse(errcode.LocalOnly, "only root on a node may invite: run 'sudo estorajed invite' there, without a token; nothing was done")))
}

func (x *exchange) invite() error {
	invitation, err := x.server.config.Inviter.Invite(x.request.URL.Query().Get("name"))
	if err == nil {
		x.sendReport(invitation)
	}
	return err
}

const joinRequestMax = 4 << 10 // bytes

func (x *exchange) join() error {
	if x.request.TLS == nil {
		return refuse(errcode.TLSRequired, "a join needs TLS; nothing was done")
	}
	body, err := x.readShortBody(joinRequestMax)
	if err != nil {
		return err
	}
	var request apitypes.JoinRequest
	if json.Unmarshal(body, &request) != nil {
		return refuse(errcode.BadRequest, "the body is no request of 'estorajed join'; nothing was done")
	}
	answer, err := x.server.config.Inviter.Join(x.ctx, request)
	if err == nil {
		x.sendReport(answer)
	}
	return err
}
