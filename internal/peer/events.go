package peer

import (
	"time"

	"github.com/estorajed/estorajed/internal/peer/wire"
	"github.com/estorajed/estorajed/internal/ring"
)

// Kind is the kind of a request to another node.
type Kind uint8

// The kinds. Stage and Fetch have a stream for each request; the others travel in envelopes.
const (
	KindAsk Kind = iota
	KindRead
	KindCarry
	KindGet
	KindUnstage
	KindTable
	KindCancel
	KindDigests
	KindList
	KindStage
	KindFetch
)

func (k Kind) String() string {
	return [...]string{"ask", "read", "carry", "get", "unstage", "table", "cancel", "digests", "list", "stage", "fetch"}[k]
}

// known tells whether this release can handle envelopes of kind k. A later release may send other kinds; this node
// answers them with a fault.
func known(k wire.Kind) bool { return k > wire.Kind_NONE && k <= wire.Kind_LIST }

// Reasons for which a peer went down.
const (
	DownSilent  = "silent"  // nothing was received for DownAfter or longer
	DownBroken  = "broken"  // the connection broke
	DownStopped = "stopped" // the peer said that it stops
)

// Events report what happens in this package. A nil func is not called. The funcs delay other work, so they must return
// quickly. No locks are held during the calls.
type Events struct {
	// Message: a request or an answer was sent (out) or received.
	Message func(kind Kind, out bool)
	// Frame: a gRPC message of so many bytes was sent (out) or received.
	Frame func(out bool, bytes int)
	// Refused: a connection or stream was refused, or a message could not be read. The argument from is a node or an
	// address; text says what is wrong.
	Refused func(reason, from, text string)
	// Up: a session with the node has begun. The argument after is how long the node was down.
	Up func(node ring.NodeID, start uint64, after time.Duration)
	// Down: the session with the node ended.
	Down func(node ring.NodeID, reason string, cause error)
	// Failed: an attempt to open a session with the node failed.
	Failed func(node ring.NodeID, cause error)
	// Overloaded: an operation was refused. Either a queue to the node is full, or the node has too many operations in
	// progress here.
	Overloaded func(node ring.NodeID)
}

// enveloped reports an envelope, if its kind is known.
func (e *Events) enveloped(k wire.Kind, out bool) {
	if known(k) {
		e.message(Kind(k-wire.Kind_ASK), out)
	}
}

func (e *Events) message(k Kind, out bool) {
	if e.Message != nil {
		e.Message(k, out)
	}
}

func (e *Events) overloaded(node ring.NodeID) {
	if e.Overloaded != nil {
		e.Overloaded(node)
	}
}
