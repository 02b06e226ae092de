// Package peer carries messages between nodes. It has a server, which answers the other nodes, and a client (Peer) for
// each other node.
//
// Small operations share one stream per peer (Talk). Callers put envelopes into an outbox. One goroutine takes all
// queued envelopes and sends them as one batch. So under high load, many envelopes share the cost of a system call, a
// frame and a wake-up. Under low load, an envelope does not wait for others. Answers are batched in the same way, in
// the order in which they are ready.
//
// Values that are too long for an envelope have a stream each (Stage, Fetch), on a separate connection and with flow
// control. So neither end buffers more than a flow-control window of a value, and small messages do not queue behind
// long values.
//
// Heartbeats (Pulse) tell whether the other node is alive. They share the connection of the small operations, but have
// a stream of their own. So they overtake queued operations, and a goroutine that does nothing else answers them. A
// session ends when its connection breaks, or when nothing was received for DownAfter; while the nodes are overloaded,
// longer silence is allowed. All pending operations then fail at once. New operations fail without waiting until there
// is a new session. Errors that match register.ErrUnreachable say that the other node certainly did not begin the
// operation. After other errors, it may have.
//
// A life is one run of a node's process, and a session connects two lives. Each stream begins with a Hello, which names
// both nodes, the cluster, the version of the wire protocol and the start numbers. A node refuses the stream if any of
// these is wrong: another cluster, an unknown node, or a start number below one that was seen before. A node with such
// a start number was most likely restored from an old disk image. The handshake ensures that an envelope reaches only
// the life that it addresses. No envelope is sent twice.
//
// Each node remembers the furthest progress that it has seen of every other node (KnownProgress). Progress consists of
// the life's start number and name, the journal's log sequence number, and the ring table's epoch. Every batch and
// every answer to a heartbeat carries the log sequence number. If a node's data directory is behind the remembered
// progress, the other nodes refuse the node and tell it why. A node that starts asks the others for what they remember
// of it (Recall). A node answers Recall even before it serves other requests (Begin).
//
// The package knows nothing of quorums, and retries nothing but connections.
//
// Where to read on: peer.go has the API. session.go and call.go send operations; requests.go and work.go carry them
// out. progress.go detects old copies of data directories.
package peer
