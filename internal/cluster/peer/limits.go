package peer

import "time"

// Version is the wire protocol's version. A node refuses nodes of other versions.
const Version = 1

// Heartbeats.
const (
	HeartbeatInterval    = 200 * time.Millisecond // interval between heartbeats
	DownAfter            = 700 * time.Millisecond // a peer is down after this much silence; longer under load
	silenceCheckInterval = 50 * time.Millisecond  // interval between checks for silence

	downAfterMax          = 3 * time.Second // upper bound to which load can extend DownAfter
	schedulerWaitsPerBeat = 10              // load extends DownAfter by this multiple of the Go scheduler's delay
)

// Connections.
const (
	connectTimeoutMin = 300 * time.Millisecond // timeout of the first connection attempt, including the handshake
	connectTimeoutMax = 1200 * time.Millisecond
	connectBackoffMin = 25 * time.Millisecond // pause after the first failed attempt; doubles each time
	connectBackoffMax = 200 * time.Millisecond
	handshakeTimeout  = 5 * time.Second // timeout for a new client's HTTP/2 handshake
	drainTimeout      = 5 * time.Second // how long a stopping server waits for running operations
	// keepaliveInterval is both the interval and the timeout of the server's keep-alive pings. If a client's host dies,
	// the server therefore notices within 2*keepaliveInterval.
	keepaliveInterval = 5 * time.Second
)

// Queue and message limits, per peer. An envelope is one request or answer.
const (
	queuedMax      = 4096     // envelopes that wait to be sent
	queuedBytesMax = 16 << 20 // total size of the envelopes that wait to be sent
	pendingMax     = 8192     // operations that wait for their answer
	handlersMax    = 4096     // operations that this node runs concurrently for one peer
	// Once answersMax answers are queued for a peer, this node stops reading that peer's requests.
	answersMax = 2 * handlersMax
	// Once the queued answers exceed answerBytesMax, reads stop returning values inline. The peer must then fetch even
	// short values on a separate stream.
	answerBytesMax    = 8 << 20
	batchEnvelopesMax = 512 // envelopes in one batch
	batchBytesMax     = 512 << 10
	envelopeMax       = 2 << 20   // bytes in one envelope; room for a ring table, or a short value and its record
	frameMax          = 4 << 20   // bytes of one message on the wire; larger ones are refused
	requestTimeoutMax = time.Hour // upper bound for the timeout in an incoming request
	handshakeMax      = 4 << 10   // bytes of an encoded handshake message
	nameMax           = 256       // maximum length of another cluster's id when quoted in an error
	digestsMax        = 16 << 10  // digests (hashes of groups of keys) in one answer
	entriesMax        = 8 << 10   // keys listed in one answer
	leavesMax         = 4 << 10   // leaves (the smallest groups of keys) in one inventory.ListRequest
	suspectsMax       = 128 << 10 // suspect leaves in the answer to a scan; more might not fit in an envelope
	unsentBytesMax    = 128 << 10 // unsent bytes in the kernel; more would delay heartbeats on a slow network
)

// Limits for long values, each of which is transferred on its own stream.
const (
	streamsMax   = 768              // concurrent transfers of long values per peer; those of clients, and those that trail
	pieceBytes   = 64 << 10         // bytes of a value in one message
	stallTimeout = 30 * time.Second // timeout for a transfer that makes no progress
)

// Flow control, in bytes; see window.go.
const (
	streamWindow     = 256 << 10 // what any transfer may have in flight
	wideWindow       = 8 << 20   // fills a link of 1 Gbit/s with a round trip of 50 ms
	fetchWindowsMax  = 32 << 20  // what all downloads of a node may have in flight beyond streamWindow each
	connectionWindow = 32 << 20  // gRPC's window of a whole connection; it does not bound memory
)

// Limits on faults, which are errors encoded for the wire.
const (
	faultDepthMax = 8    // levels of wrapped errors; deeper errors are sent as text only
	faultPartsMax = 32   // errors in one fault
	faultTextMax  = 1024 // bytes of each error text
)
