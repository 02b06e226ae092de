package peer

import (
	"context"
	"errors"
	"fmt"

	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
)

// Describe returns what the peer's Config.Describe returns. If the peer's release lacks this request, Describe sends
// nothing and returns errors.ErrUnsupported.
func (p *Peer) Describe(ctx context.Context, topic string) ([]byte, error) {
	if s := p.link.Load().session; s != nil && !s.handshake.GetStatus() {
		return nil, errors.ErrUnsupported
	}
	answer, _, err := p.do(ctx, &wire.Envelope{Kind: wire.Kind_STATUS, Topic: topic})
	return answer.GetStatus(), err
}

// descriptionMax leaves room for the rest of the envelope.
const descriptionMax = envelopeMax / 2

func (op *inboundOperation) describe() (*wire.Envelope, error) {
	describe := op.peers.config.Describe
	if describe == nil {
		return nil, errors.New("this node does not describe itself")
	}
	description, err := describe(op.envelope.GetTopic())
	if len(description) > descriptionMax {
		return nil, fmt.Errorf("this node's status has %d bytes; at most %d can be sent", len(description), descriptionMax)
	}
	return &wire.Envelope{Status: description}, err
}
