package peer

import (
	"time"

	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// Kind is the kind of a request to another node.
type Kind uint8

// The kinds of request. Stage uploads a long value and Fetch downloads one, each on its own stream. All other requests
// share one stream, on which each request or answer is wrapped in a wire.Envelope.
const (
	KindAsk Kind = iota
	KindRead
	KindExecute
	KindGet
	KindUnstage
	KindTable
	KindCancel
	KindDigests
	KindList
	KindScan
	KindFeed
	KindStatus
	KindStage
	KindFetch
)

func (k Kind) String() string {
	return [...]string{"ask", "read", "carry", "get", "unstage", "table", "cancel", "digests", "list", "scan", "feed", "status", "stage", "fetch"}[k]
}

// isKnownKind reports whether this release can handle envelopes of kind k. A later release may send other kinds; this
// node answers them with an error.
func isKnownKind(k wire.Kind) bool { return k > wire.Kind_NONE && k <= wire.Kind_STATUS }

// Reasons for which a peer went down.
const (
	DownSilent  = "silent"  // nothing was received for DownAfter or longer
	DownBroken  = "broken"  // the connection broke
	DownStopped = "stopped" // the peer said that it is stopping
)

// Events holds callbacks that report what happens in this package. Nil callbacks are skipped. Callbacks run
// synchronously, so they must return quickly. No locks are held during the calls.
type Events struct {
	// Message is called for each request or answer. The argument "out" is true if this node is the sender.
	Message func(kind Kind, out bool)
	// Frame is called with the size of each gRPC message. The argument "out" is true if this node is the sender.
	Frame func(out bool, bytes int)
	// Refused is called when a connection or stream is refused, or a message cannot be decoded. The sender argument is
	// a node ID or a network address, and text describes the problem.
	Refused func(reason, sender, text string)
	// Up is called when a session (an established link) with a node starts. The start argument is the node's
	// incarnation number, which grows with each restart. The downtime argument says how long the node was down.
	Up func(node ring.NodeID, start uint64, downtime time.Duration)
	// Down is called when the session with the node ends.
	Down func(node ring.NodeID, reason string, cause error)
	// Failed is called when an attempt to open a session with the node fails.
	Failed func(node ring.NodeID, cause error)
	// Lossy is called when large packets to the node begin to get lost, and when they arrive again.
	Lossy func(node ring.NodeID, lossy bool)
	// Overloaded is called when an operation is refused because of overload. Either a queue to the node is full, or the
	// local server is running too many operations for that node.
	Overloaded func(node ring.NodeID)
}

// reportEnvelope calls Message for a sent or received envelope. It ignores envelopes of unknown kinds.
func (e *Events) reportEnvelope(k wire.Kind, out bool) {
	if isKnownKind(k) {
		e.reportMessage(Kind(k-wire.Kind_ASK), out)
	}
}

func (e *Events) reportMessage(k Kind, out bool) {
	if e.Message != nil {
		e.Message(k, out)
	}
}

func (e *Events) reportOverload(node ring.NodeID) {
	if e.Overloaded != nil {
		e.Overloaded(node)
	}
}
