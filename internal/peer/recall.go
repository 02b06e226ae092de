package peer

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/estorajed/estorajed/internal/peer/wire"
	"github.com/estorajed/estorajed/internal/ring"
)

// ErrForeign means that the remote node belongs to another cluster.
var ErrForeign = errors.New("it belongs to another cluster")

// ErrExpelled means that this node was removed from the cluster, or replaced.
var ErrExpelled = errors.New("this node is no longer a member")

// Recall asks the node at address what it knows about the progress of other nodes. It works even if one or both nodes
// are still starting, that is, before Peers.Begin. If the other node's release does not track progress, the result is
// empty. The other node may refuse the request with ErrForeign or ErrExpelled. After any other error, the caller should
// act as if the node had not answered.
func (p *Peers) Recall(ctx context.Context, node ring.NodeID, address string) ([]KnownProgress, error) {
	conn, err := grpc.NewClient("passthrough:///"+address, p.dialOptions()...)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	m, err := wire.NewPeerClient(conn).Recall(metadata.NewOutgoingContext(ctx, encodeHandshake(p.handshake(node, 0))), &wire.Question{})
	switch status.Code(err) {
	case codes.OK:
	case codes.Unimplemented:
		return nil, nil
	case codes.Aborted:
		return nil, fmt.Errorf("%w: %w", ErrExpelled, stripGRPC(err))
	case codes.PermissionDenied:
		return nil, fmt.Errorf("%w: %w", ErrForeign, stripGRPC(err))
	default:
		return nil, stripGRPC(err)
	}
	var list []KnownProgress
	for _, h := range m.GetNodes() {
		list = append(list, KnownProgress{ring.NodeID(h.GetNode()), Progress{h.GetStart(), h.GetLife(), h.GetMark(), h.GetEpoch()}, h.GetBegan(), h.GetUnixSeconds()})
	}
	return list, nil
}

// Recall is the server side of Peers.Recall.
func (s *server) Recall(ctx context.Context, _ *wire.Question) (*wire.Memory, error) {
	header, _ := metadata.FromIncomingContext(ctx)
	h, err := decodeHandshake(header)
	if err == nil {
		err = s.peers.checkSender(h)
	}
	if err == nil {
		err = s.peers.checkRecipient(h)
	}
	if err != nil {
		s.peers.reportRefusal(err, remoteAddr(ctx))
		return nil, err
	}
	m := &wire.Memory{}
	for _, h := range s.peers.Known() {
		m.Nodes = append(m.Nodes, &wire.Heard{
			Node: uint32(h.Node), Start: h.Start, Life: h.IncarnationID, Mark: h.LSN, Epoch: h.Epoch, Began: h.StartLSN, UnixSeconds: h.ReportedAt,
		})
	}
	return m, nil
}
