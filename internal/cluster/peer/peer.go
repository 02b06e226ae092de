// Package peer carries messages between nodes. It has a server, which answers the other nodes, and a client (Peer) for
// each other node.
//
// Small operations share one stream per peer (Talk). Each request or answer travels in a message called an envelope.
// Callers queue their envelopes in an outbox. One goroutine takes all queued envelopes and sends them as one batch. So
// under high load, many envelopes share the cost of a system call, a frame and a wake-up. Under low load, an envelope
// does not wait for others. Answers are batched in the same way, in the order in which they are ready.
//
// A value that is too long for an envelope gets its own flow-controlled stream (Stage, Fetch) on a separate connection.
// So neither end buffers more than one flow-control window per value, and small messages do not queue behind long
// values. window.go sizes these windows.
//
// Heartbeats (Pulse) tell whether the other node is alive. They share the connection of the small operations, but have
// a stream of their own. They therefore overtake queued operations, and a dedicated goroutine answers them. They also
// measure the link, and large ones test its MTU (link.go).
//
// A session is an established link to a peer. It ends when its connection breaks, or when nothing was received for
// DownAfter (or longer, if the nodes are overloaded). When a session ends, all pending operations fail at once. Until
// the next session begins, new operations also fail at once. If an error matches register.ErrUnreachable, the other
// node certainly did not start the operation. After any other error, the operation may have started.
//
// An incarnation is one run of a node's process. The incarnation number (Start) grows with each run. A session connects
// one incarnation of this node to one incarnation of the peer. Each stream begins with a Hello, which names both nodes,
// the cluster, the version of the wire protocol and the incarnation numbers. A node refuses the stream if any of these
// is wrong. For example, it refuses a sender that is unknown or belongs to another cluster. It also refuses a sender
// whose incarnation number has decreased: that sender was most likely restored from an old disk image. The handshake
// ensures that an envelope addressed to one incarnation of a node never reaches another incarnation. No envelope is
// sent twice.
//
// For each peer, a node remembers the furthest progress that the peer has reported (KnownProgress). Progress has four
// parts: the incarnation number, the incarnation's random ID, the journal's log sequence number, and the ring table's
// epoch. Every batch and every answer to a heartbeat carries the log sequence number. If a node starts with less
// progress than its peers remember, its data directory is an old copy. The other nodes refuse a node that runs from
// such a copy, and tell it why. At startup, a node asks the others what progress they remember for it (Recall). A node
// answers Recall even while it is starting; it serves other requests only after Begin is called.
//
// The package knows nothing about quorums. It retries connection attempts, but never operations.
//
// Reading guide: this file has the API. session.go and call.go send operations; requests.go and operation.go carry them
// out. progress.go detects old copies of data directories.
package peer

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// Local serves requests from other nodes. It is safe for concurrent use.
type Local interface {
	// Ask, Read, Stage and Unstage act on this node's own replica. Ask answers a Paxos message. Stage stores a value
	// ahead of the write that will use it, and Unstage drops such a value.
	Ask(ctx context.Context, k key.Key, m register.Message) (register.Answer, error)
	Read(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error)
	Stage(ctx context.Context, id register.Stamp, body io.Reader, size int64) (register.Value, error)
	Unstage(v register.Value)
	// CanAnswerNow reports whether Ask is likely to answer m without blocking. If withValue is set, it returns true
	// only if the value can also be read without blocking.
	CanAnswerNow(k key.Key, m register.Message, withValue bool) bool
	// Execute coordinates a write that entered the cluster at another node. ctx ends when that node gives up, or when
	// its connection breaks.
	Execute(ctx context.Context, k key.Key, o register.Order) register.Report
	// Get coordinates a linearizable read.
	Get(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error)
	State() health.Report
	// Table returns the node's ring table in its encoded form.
	Table() []byte
	// Digests and List describe this node's copies to another node. Each answer fits in an envelope.
	Digests(ctx context.Context, from ring.NodeID, req inventory.DigestRequest) (inventory.Digests, error)
	List(ctx context.Context, l inventory.ListRequest) (inventory.Entries, error)
	// Scan reads this node's index for a list that uses the ring table of the given epoch.
	Scan(ctx context.Context, epoch uint64, r inventory.ScanRequest) (inventory.ScanAnswer, error)
}

// Policy is this node's copy of the cluster's tokens and rules. Recall brings a newer one.
type Policy interface {
	Held() bool                 // whether the cluster holds any
	Serial() uint64             // of this node's record
	After(serial uint64) []byte // returns that record if it is newer, or else nil
	Learn(record []byte)
}

// Config is what New needs. All fields are required unless their comments say otherwise.
type Config struct {
	Cluster         string      // 32 hexadecimal digits; nodes of other clusters are refused
	Node            ring.NodeID // this node
	Name            string
	Version         string          // software version of this node, sent to the peers
	Start           uint64          // incarnation number: grows with each start of the node
	IncarnationID   string          // random ID of this incarnation; only tests may leave it empty
	MemberSince     int64           // see ForeignCall; may be 0
	InitialProgress Progress        // progress of this node's data directory at startup
	Known           []KnownProgress // what Peers.Known returned before this node restarted
	WaitForBegin    bool            // if set, the server serves only Recall requests before Begin is called
	// Address returns a member's peer address. It is called for every incoming and outgoing connection.
	Address func(node ring.NodeID) (hostPort string, known bool)
	Dial    func(ctx context.Context, address string) (net.Conn, error) // defaults to TCP
	NameOf  func(node ring.NodeID) string                               // names a node in errors; may be nil
	// HasLeft reports whether node has just left the cluster. Its requests are then still accepted. May be nil.
	HasLeft func(node ring.NodeID) bool
	// Expelled reports whether node was removed from the cluster for good. May be nil.
	Expelled func(node ring.NodeID) bool
	// HighestStart returns the highest known incarnation number of a member. May be nil.
	HighestStart func(node ring.NodeID) uint64
	Local        Local
	LSN          func() uint64 // current log sequence number of the store; may be nil
	// Feed answers Peer.Feed. It may block until ctx ends, but not while this node stops. May be nil.
	Feed func(ctx context.Context, at inventory.FeedPosition) inventory.FeedPage
	// Describe answers Peer.Describe. It must not block. May be nil.
	Describe func(topic string) ([]byte, error)
	// Inspect tells what would keep a new connection from a node that runs, or returns "". May be nil.
	Inspect func(ctx context.Context, address string, isUp bool) health.Cause
	Starved func() health.Cause // see health.Path.Starved; may be nil
	// OnPeerState is called with the state that another node reports. The callback should advance this node's clock to
	// Report.Clock. Otherwise a write that this node forwards to the other node could arrive already expired, because
	// this node computes the write's deadline from its own clock. May be nil.
	OnPeerState func(health.Report)
	// Wall returns the wall clock that this node's heartbeats report. OnClock is called with that of another node, and
	// with the round-trip time of the heartbeat that brought it. Both may be nil.
	Wall    func() time.Time
	OnClock func(node ring.NodeID, wall time.Time, rtt time.Duration)
	// Agreed and OnAgreed do the same for the time on which the clocks have agreed, if a node knows it. Both may be nil.
	Agreed   func() (now time.Time, ok bool)
	OnAgreed func(now time.Time, rtt time.Duration)
	// OnOutdated is called when a peer reports that this node's data directory is stale, or that this node was removed
	// (ErrExpelled). It receives that peer's ID and the reason that the peer gave. May be nil.
	OnOutdated func(sender ring.NodeID, reason error)
	// OnBehind is called when a caller knows of more progress than this node has made, also before Begin. May be nil.
	OnBehind func(sender, reason string)
	// OnStranger is called when a node of this cluster calls that was never a member, also before Begin. May be nil.
	OnStranger func(sender ring.NodeID, name string)
	Events     Events
	// OnForeignCall is called when a node of another cluster calls, also before Begin. May be nil.
	OnForeignCall func(ForeignCall)
	// Announcement returns what this node knows about new addresses. Both ends of a Recall send it, and pass the other
	// end's to OnAnnouncement. Both may be nil.
	Announcement   func() []byte
	OnAnnouncement func([]byte)
	Policy         Policy // may be nil
	// Inject encodes the trace context of ctx; it returns "" if the trace is not being recorded. Extract continues the
	// trace at the other end. Both may be nil.
	Inject  func(ctx context.Context) (traceparent, tracestate string)
	Extract func(ctx context.Context, traceparent, tracestate string) context.Context
}

// Peers holds a client for each other node, and the server that answers those nodes.
type Peers struct {
	config       Config
	stallTimeout time.Duration // defaults to the constant of the same name; tests shorten it
	drainTimeout time.Duration // defaults to the constant of the same name; tests shorten it

	ctx      context.Context // parent context of all sessions
	cancel   context.CancelFunc
	sessions sync.WaitGroup
	draining chan struct{} // closed when the server is told to stop
	begun    chan struct{} // closed by Begin

	fetchWindows *semaphore.Weighted // see fetchWindow.pool
	remoteness   atomic.Int64        // see health.Report.Remoteness

	mu             sync.Mutex // guards the fields below; never held while waiting
	peers          map[ring.NodeID]*Peer
	progress       map[ring.NodeID]KnownProgress // furthest known progress of each other node
	requestStreams map[*requestStream]bool       // streams that are being served
	closed         bool
}

// New returns the Peers for this node. It opens no connections: Peers.To connects to each node on first use.
func New(c Config) *Peers {
	p := &Peers{
		config: c, stallTimeout: stallTimeout, drainTimeout: drainTimeout, draining: make(chan struct{}), begun: make(chan struct{}),
		peers: map[ring.NodeID]*Peer{}, progress: map[ring.NodeID]KnownProgress{}, requestStreams: map[*requestStream]bool{},
		fetchWindows: semaphore.NewWeighted(fetchWindowsMax),
	}
	p.MergeProgress(c.Known)
	if !c.WaitForBegin {
		p.Begin()
	}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	return p
}

// Begin starts serving all requests. Until then, the server answers only Recall, and no Peer connects. Call Begin once,
// and only if Config.WaitForBegin was set.
func (p *Peers) Begin() { close(p.begun) }

func (p *Peers) lsn() uint64 {
	if p.config.LSN == nil {
		return 0
	}
	return p.config.LSN()
}

func (p *Peers) nameOf(node ring.NodeID) string {
	if p.config.NameOf == nil {
		return node.String()
	}
	return p.config.NameOf(node)
}

// To returns the client for another node, or nil if the ID is this node's own or belongs to no known member. The first
// call for a node starts a loop that stays connected to that node until Close.
func (p *Peers) To(node ring.NodeID) *Peer {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, known := p.config.Address(node); !known || node == p.config.Node {
		return nil
	}
	if peer := p.peers[node]; peer != nil {
		return peer
	}
	peer := &Peer{peers: p, node: node}
	peer.link.Store(&linkState{since: time.Now(), cause: errNotConnected})
	p.peers[node] = peer
	if !p.closed {
		p.sessions.Go(func() { peer.run(p.ctx) })
	}
	return peer
}

// peerStopped records that a peer's reconnect loop has stopped. It forgets a peer that has left the cluster.
func (p *Peers) peerStopped(peer *Peer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	last := *peer.link.Load()
	last.session, last.cause = nil, errClosed
	if !p.closed {
		last.cause = errNotMember
		delete(p.peers, peer.node)
	}
	peer.link.Store(&last)
}

var (
	errNotConnected = errors.New("not connected yet")
	errClosed       = errors.New("this node is stopping")
	errNotMember    = errors.New("the peer is not a member any more")
)

// Close ends all connections that this node has made. Pending operations fail.
func (p *Peers) Close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.cancel()
	p.sessions.Wait()
}

// A Status describes one peer.
type Status struct {
	Node     ring.NodeID
	Up       bool          // there is a session
	Ready    bool          // the peer says that it takes requests; false while it is down
	Epoch    uint64        // ring epoch that the peer last reported
	RTT      time.Duration // smoothed round-trip time of heartbeats
	Queue    int           // envelopes that wait to be sent
	Pending  int           // operations that wait for their answer
	Streams  int           // long values in transfer
	Since    time.Time     // when Up last changed
	Lossy    bool          // large packets are lost, in either direction
	Compares bool          // the peer is up, and its release compares its copies when it loses another node
	Foreign  bool          // a node of another cluster answers at the peer's address
	Report   health.Report // all that the peer last said of itself; zero while it is down
}

// Status describes every peer that Peers.To has returned, sorted by node number.
func (p *Peers) Status() []Status {
	p.mu.Lock()
	list := make([]Status, 0, len(p.peers))
	for _, peer := range p.peers {
		list = append(list, peer.status())
	}
	p.mu.Unlock()
	slices.SortFunc(list, func(a, b Status) int { return cmp.Compare(a.Node, b.Node) })
	return list
}

// inject returns ctx's trace as W3C Trace Context, or empty strings if the trace is not being recorded.
func (p *Peers) inject(ctx context.Context) (traceparent, tracestate string) {
	if p.config.Inject == nil {
		return "", ""
	}
	return p.config.Inject(ctx)
}

// extract continues the trace that traceparent names.
func (p *Peers) extract(ctx context.Context, traceparent, tracestate string) context.Context {
	if p.config.Extract == nil {
		return ctx
	}
	return p.config.Extract(ctx, traceparent, tracestate)
}

// A linkState says whether a peer is up: it holds either the session, or the reason why there is none. It is immutable.
type linkState struct {
	session *session // nil while the peer is down
	since   time.Time
	cause   error  // why the peer is down
	foreign bool   // see Status.Foreign
	start   uint64 // the peer's incarnation number in the current or last session
	epoch   uint64 // ring epoch that the peer last reported; set only while the peer is down
}

// A Peer is one other node. It is safe for concurrent use.
type Peer struct {
	peers  *Peers
	node   ring.NodeID
	link   atomic.Pointer[linkState]
	minRTT atomic.Int64 // see health.Link.RTT
	lossy  atomic.Bool  // this node's large messages do not reach the peer in time
	narrow atomic.Bool  // they do if their packets are small, so the MTU is wrong

	dropouts dropoutLog
	lastCall atomic.Pointer[heartbeatCall]
	obstacle atomic.Pointer[health.Cause] // the latest result of Config.Inspect; nil if it found none
}

// Node returns the peer's number.
func (p *Peer) Node() ring.NodeID { return p.node }

// Up reports whether there is a session with the peer.
func (p *Peer) Up() bool { return p.link.Load().session != nil }

// Ready reports whether the peer is up and, according to its latest report, accepts requests.
func (p *Peer) Ready() bool {
	s := p.link.Load().session
	return s != nil && s.state().Ready
}

// Report returns the peer's latest report. It is zero while the peer is down.
func (p *Peer) Report() health.Report {
	if s := p.link.Load().session; s != nil {
		return s.state()
	}
	return health.Report{}
}

// KeepsLineage reports whether the peer is up and keeps a register.Lineage: a memory of a key's chosen states that
// reaches further back than Record.History.
func (p *Peer) KeepsLineage() bool {
	s := p.link.Load().session
	return s != nil && s.handshake.GetLineage()
}

// downError returns the error for an operation that was not sent because there is no session.
func (st *linkState) downError(name string) *DownError {
	return &DownError{Node: name, Since: st.since, Cause: st.cause, Unsent: true}
}

func (p *Peer) name() string { return p.peers.nameOf(p.node) }

func (p *Peer) status() Status {
	st := p.link.Load()
	s := Status{Node: p.node, Since: st.since, Epoch: st.epoch, Lossy: p.Link().Lossy, Foreign: st.foreign}
	if sess := st.session; sess != nil {
		state := sess.state()
		s.Up, s.Ready, s.Epoch, s.RTT = true, state.Ready, state.Epoch, time.Duration(sess.rtt.Load())
		s.Report, s.Compares = state, sess.handshake.GetCompares()
		s.Queue, _ = sess.outbox.queued()
		s.Pending, s.Streams = sess.countInFlight()
	}
	return s
}
