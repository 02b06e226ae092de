package peer

import (
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// Reasons for which a connection, a stream or a frame is refused. An incarnation is one run of a node's process; its
// number (Start) grows with each run.
const (
	ReasonGarbage     = "garbage"   // the client does not speak HTTP/2
	ReasonMalformed   = "malformed" // the handshake message (Hello) is missing, or a message cannot be decoded
	ReasonOversized   = "oversized" // a frame exceeds frameMax
	ReasonVersion     = "version"   // the sender uses a different version of the wire protocol
	ReasonCluster     = "cluster"   // the sender belongs to another cluster
	ReasonNode        = "node"      // the sender is unknown, or uses this node's ID
	ReasonAddressee   = "addressee" // the connection reached the wrong node
	ReasonIncarnation = "life"      // the stream is addressed to another incarnation of this node
	ReasonStale       = "stale"     // the sender's incarnation number or data directory is out of date
	ReasonClone       = "clone"     // the sender uses a copy of this node's data directory
)

// reasonExpelled means that the sender was removed from the cluster. Events.Refused reports it as ReasonNode.
const reasonExpelled = "expelled"

// handshakeKey is the header that carries a Hello.
const handshakeKey = "hello-bin"

// A refusal says why a connection, a stream or a message is refused. Its text is for the operator of the refused node.
type refusal struct {
	reason string
	text   string
}

func (r *refusal) Error() string { return "refused: " + r.text }

// GRPCStatus converts the refusal to the gRPC status that the refused node receives. Some reasons have codes of their
// own, because the refused node reacts to them specially: see Peer.reportOutdated, ErrForeign and ErrExpelled.
func (r *refusal) GRPCStatus() *status.Status {
	switch r.reason {
	case ReasonStale:
		return status.New(codes.DataLoss, r.Error())
	case ReasonCluster:
		return status.New(codes.PermissionDenied, r.Error())
	case ReasonClone:
		return status.New(codes.AlreadyExists, r.Error())
	case reasonExpelled:
		return status.New(codes.Aborted, r.Error())
	}
	return status.New(codes.FailedPrecondition, r.Error())
}

// handshake returns this node's Hello for another node. wantStart is the incarnation number that the recipient must
// have, or 0 if any will do. A Hello sent in reply names no recipient, so both arguments are then 0.
func (p *Peers) handshake(to ring.NodeID, wantStart uint64) *wire.Hello {
	p.mu.Lock()
	known := p.progress[to]
	p.mu.Unlock()
	return &wire.Hello{
		Known: known.encode(), Version: Version, Cluster: p.config.Cluster, Node: uint32(p.config.Node), Name: p.config.Name, Start: p.config.Start,
		Release: p.config.Version, To: uint32(to), ToStart: wantStart, Life: p.config.IncarnationID, Lineage: true, Scan: true, Status: true, Policy: true, Paced: true,
		MemberSince: p.config.MemberSince, Compares: true,
		Past: &wire.Past{Start: p.config.InitialProgress.Start, Life: p.config.InitialProgress.IncarnationID, Mark: p.config.InitialProgress.LSN, Epoch: p.config.InitialProgress.Epoch},
	}
}

// encodeHandshake encodes a Hello as a header.
func encodeHandshake(h *wire.Hello) metadata.MD {
	h.Name, h.Release = truncateText(h.GetName()), truncateText(h.GetRelease())
	b, err := proto.Marshal(h)
	if err != nil {
		// Only invalid UTF-8 could cause this, and the calls to truncateText above have replaced any invalid bytes.
		panic("peer: cannot encode a Hello: " + err.Error())
	}
	return metadata.Pairs(handshakeKey, string(b))
}

// decodeHandshake decodes the Hello in a header.
func decodeHandshake(header metadata.MD) (*wire.Hello, error) {
	values := header.Get(handshakeKey)
	if len(values) != 1 || len(values[0]) > handshakeMax {
		return nil, &refusal{ReasonMalformed, "the stream does not begin with a Hello"}
	}
	h := &wire.Hello{}
	if proto.Unmarshal([]byte(values[0]), h) != nil || h.GetNode() == 0 {
		return nil, &refusal{ReasonMalformed, "the Hello cannot be read"}
	}
	return h, nil
}

// A ForeignCall comes from a node of another cluster, which expects one of its members at this node's address.
type ForeignCall struct {
	Name        string
	MemberSince int64 // when the caller founded or joined its cluster, in Unix milliseconds; 0 if that was before 0.7
	SameNumber  bool  // the expected member has this node's number
}

// heed tells this node what a caller's Hello says about it. The caller need not be known: an older copy of a data
// directory lacks the members that have joined since.
func (p *Peers) heed(h *wire.Hello) {
	c, sender, name := &p.config, ring.NodeID(h.GetNode()), truncateName(h.GetName())
	isForMe := ring.NodeID(h.GetTo()) == c.Node
	switch {
	case h.GetVersion() != Version:
	case h.GetCluster() != c.Cluster:
		if c.OnForeignCall != nil {
			c.OnForeignCall(ForeignCall{Name: name, MemberSince: h.GetMemberSince(), SameNumber: isForMe})
		}
	case sender != c.Node && (c.Expelled == nil || !c.Expelled(sender)):
		running := Progress{Start: c.Start, IncarnationID: c.IncarnationID, LSN: p.lsn()}
		if reason := decodeKnown(h.GetKnown()).Outdates(c.InitialProgress, running); isForMe && reason != "" && c.OnBehind != nil {
			c.OnBehind(name, reason)
		} else if _, isMember := c.Address(sender); !isMember && c.OnStranger != nil {
			c.OnStranger(sender, name)
		}
	}
}

// checkSender checks that the Hello's sender is another member of this cluster, and uses the same wire version.
func (p *Peers) checkSender(h *wire.Hello) error {
	node := ring.NodeID(h.GetNode())
	_, member := p.config.Address(node)
	switch {
	case h.GetVersion() != Version:
		return &refusal{ReasonVersion, fmt.Sprintf("the sender speaks version %d of the wire protocol, but %v speaks %d", h.GetVersion(), p.config.Name, Version)}
	case h.GetCluster() != p.config.Cluster:
		return &refusal{ReasonCluster, fmt.Sprintf("the sender belongs to cluster %s, but %v belongs to %s", truncateName(h.GetCluster()), p.config.Name, p.config.Cluster)}
	case !member && p.config.Expelled != nil && p.config.Expelled(node):
		return &refusal{reasonExpelled, fmt.Sprintf("%v was removed from the cluster, or replaced", p.nameOf(node))}
	case node == p.config.Node && h.GetName() == p.config.Name && h.GetLife() == p.config.IncarnationID:
		return &refusal{ReasonAddressee, "the address leads to the caller itself"}
	case node == p.config.Node && h.GetName() == p.config.Name:
		return &refusal{ReasonClone, fmt.Sprintf("the sender uses a copy of the data directory of %v, which is running", p.config.Name)}
	case !h.GetPolicy() && p.config.Policy != nil && p.config.Policy.Held():
		return &refusal{ReasonVersion, fmt.Sprintf("the cluster holds its tokens and rules, which the release of %v would ignore: upgrade or remove that node", truncateName(h.GetName()))}
	case node == p.config.Node || !member && (p.config.HasLeft == nil || !p.config.HasLeft(node)):
		return unknownSender(p.config.Name, truncateName(h.GetName()))
	}
	return nil
}

func unknownSender(recipient, sender string) error {
	return &refusal{ReasonNode, fmt.Sprintf("%v does not recognize %v as one of its peers", recipient, sender)}
}

// admit checks another node's Hello. Both ends of a connection run this check. admit also records how up to date the
// sender's data directory is, so that an older copy of that directory can be refused later.
func (p *Peers) admit(h *wire.Hello) error {
	if err := p.checkSender(h); err != nil {
		return err
	}
	node := ring.NodeID(h.GetNode())
	var knownStart uint64
	if p.config.HighestStart != nil {
		knownStart = p.config.HighestStart(node)
	}
	p.mu.Lock()
	reason, peer := p.checkProgress(h, knownStart), p.peers[node]
	p.mu.Unlock()
	if reason != "" {
		return &refusal{ReasonStale, fmt.Sprintf("the data directory of %s is an older copy, or a second process is using a copy of that directory: %s", h.GetName(), reason)}
	}
	if peer != nil {
		peer.endIfRestarted(h.GetStart())
	}
	return nil
}

// checkRecipient checks that a caller's Hello names this node. If the Hello asks for an incarnation number, that number
// must equal Config.Start.
func (p *Peers) checkRecipient(h *wire.Hello) error {
	if to := ring.NodeID(h.GetTo()); to != p.config.Node {
		return &refusal{ReasonAddressee, fmt.Sprintf("the caller has the wrong address for %v: it reached %v instead", p.nameOf(to), p.config.Name)}
	}
	if wantStart := h.GetToStart(); wantStart != 0 && wantStart != p.config.Start {
		return &refusal{ReasonIncarnation, fmt.Sprintf("the caller expects %v to have start number %d, but the actual start number is %d", p.config.Name, wantStart, p.config.Start)}
	}
	return nil
}

func truncateName(s string) string { return s[:min(len(s), nameMax)] }

// reportRefusal calls Events.Refused if err is a refusal. It ignores other errors.
func (p *Peers) reportRefusal(err error, from string) {
	if r, ok := errors.AsType[*refusal](err); ok && p.config.Events.Refused != nil {
		reason := r.reason
		if reason == reasonExpelled {
			reason = ReasonNode
		}
		p.config.Events.Refused(reason, from, r.text)
	}
}
