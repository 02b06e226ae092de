package peer

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// ErrForeign means that the remote node belongs to another cluster.
var ErrForeign = errors.New("it belongs to another cluster")

// ErrExpelled means that this node was removed from the cluster, or replaced.
var ErrExpelled = errors.New("this node is no longer a member")

// ErrRunning means that another process runs as this node. The remote node is that process, or is connected to it.
var ErrRunning = errors.New("another process runs as this node")

// announcementKey is the header that carries Config.Announcement.
const announcementKey = "addresses-bin"

// Recall asks the node at address what it knows about the progress of other nodes. It works even if one or both nodes
// are still starting, that is, before Peers.Begin. If the other node's release does not track progress, the result is
// empty. The other node may refuse the request with ErrForeign, ErrExpelled or ErrRunning. After any other error, the
// caller should act as if the node had not answered. If that node has a newer policy, Config.Policy learns it.
func (p *Peers) Recall(ctx context.Context, node ring.NodeID, address string) ([]KnownProgress, error) {
	conn, err := p.newClient(address, streamWindow, p.dial)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	var header metadata.MD
	extra, _ := metadata.FromOutgoingContext(ctx)
	ctx = metadata.NewOutgoingContext(ctx, metadata.Join(extra, encodeHandshake(p.handshake(node, 0)), p.announcement()))
	question := &wire.Question{}
	if p.config.Policy != nil {
		question.Policy = p.config.Policy.Serial()
	}
	m, err := wire.NewPeerClient(conn).Recall(ctx, question, grpc.Header(&header))
	p.takeAnnouncement(header)
	if status.Convert(err).Message() == unknownSender(p.config.Name, p.config.Name).Error() { // how older releases refuse a clone
		return nil, ErrRunning
	}
	switch status.Code(err) {
	case codes.OK:
	case codes.Unimplemented:
		return nil, nil
	case codes.AlreadyExists:
		return nil, fmt.Errorf("%w: %w", ErrRunning, stripGRPC(err))
	case codes.Aborted:
		return nil, fmt.Errorf("%w: %w", ErrExpelled, stripGRPC(err))
	case codes.PermissionDenied:
		return nil, fmt.Errorf("%w: %w", ErrForeign, stripGRPC(err))
	default:
		return nil, stripGRPC(err)
	}
	if record := m.GetPolicy(); len(record) > 0 && p.config.Policy != nil {
		p.config.Policy.Learn(record)
	}
	var list []KnownProgress
	for _, h := range m.GetNodes() {
		list = append(list, decodeKnown(h))
	}
	return list, nil
}

// removedKey is the header with which a removed node asks to be refused at once, in spite of Config.HasLeft.
const removedKey = "removed"

// KnowsRemoval reports whether the node at address has saved that this node is no longer a member.
func (p *Peers) KnowsRemoval(ctx context.Context, node ring.NodeID, address string) bool {
	_, err := p.Recall(metadata.AppendToOutgoingContext(ctx, removedKey, "true"), node, address)
	return errors.Is(err, ErrExpelled)
}

// Recall is the server side of Peers.Recall.
func (s *server) Recall(ctx context.Context, q *wire.Question) (*wire.Memory, error) {
	header, _ := metadata.FromIncomingContext(ctx)
	h, err := decodeHandshake(header)
	if err == nil {
		s.peers.heed(h)
		err = s.peers.checkSender(h)
	}
	if hasLeft := s.peers.config.HasLeft; err == nil && len(header.Get(removedKey)) > 0 && hasLeft != nil && hasLeft(ring.NodeID(h.GetNode())) {
		return nil, &refusal{reasonExpelled, "the sender has left the cluster"}
	}
	if err == nil && s.peers.connectedToOther(h) {
		// Not reported as a refusal: after a crash, the old session may outlast a quick restart.
		return nil, status.Errorf(codes.AlreadyExists, "%s is connected to it", s.peers.config.Name)
	}
	if err == nil { // also if the caller has the wrong address, since nodes may have swapped theirs
		s.peers.takeAnnouncement(header)
		_ = grpc.SetHeader(ctx, s.peers.announcement())
		err = s.peers.checkRecipient(h)
	}
	if err != nil {
		s.peers.reportRefusal(err, remoteAddr(ctx))
		return nil, err
	}
	m := &wire.Memory{}
	if policy := s.peers.config.Policy; policy != nil {
		m.Policy = policy.After(q.GetPolicy())
	}
	for _, h := range s.peers.Known() {
		m.Nodes = append(m.Nodes, h.encode())
	}
	return m, nil
}

// connectedToOther reports whether this node has a session with another incarnation of the Hello's sender.
func (p *Peers) connectedToOther(h *wire.Hello) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	peer := p.peers[ring.NodeID(h.GetNode())]
	if peer == nil {
		return false
	}
	s := peer.link.Load().session
	return s != nil && s.handshake.GetLife() != h.GetLife()
}

func (p *Peers) announcement() metadata.MD {
	if p.config.Announcement == nil {
		return nil
	}
	return metadata.Pairs(announcementKey, string(p.config.Announcement()))
}

func (p *Peers) takeAnnouncement(header metadata.MD) {
	if values := header.Get(announcementKey); len(values) == 1 && p.config.OnAnnouncement != nil {
		p.config.OnAnnouncement([]byte(values[0]))
	}
}
