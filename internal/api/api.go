// Package api is the public HTTP API. It turns each request into one operation on one key. It then turns the
// operation's outcome into a status, headers and a message.
//
// The key is the request's path without its first slash, percent-decoded once and otherwise unchanged: `a`, `a/`,
// `a//b`, `..` and `a/../b` are five different keys. The reserved paths are not keys: `/metrics`, and all paths that
// begin with `/_`. The router neither cleans paths nor redirects. Values stream in both directions through one
// buffer of size chunkBytes, so memory per request does not grow with a value's size.
//
// Every check that does not need the body runs before the server starts reading the body. A client that sends
// `Expect: 100-continue` therefore gets 100 only if the server wants the body. Conditions such as If-Match may be
// checked early too, but the write always checks them again, atomically.
//
// Every handler's response carries the trace id in the headers Traceresponse and Server-Timing. Except for the 404 for a
// missing key, every error response has a JSON body. That body says what is wrong, what to do about it and whether
// anything was changed. One function, responseFor (status.go), maps the errors of lower-level packages to status codes.
// net/http answers malformed requests by itself, in plain text, before any handler runs. malformed.go reports them.
//
// The package reports what happens through Events; the zero value reports nothing. A request's first event is Started,
// which may attach a trace to the request's context. Rejected, Failed and Panicked follow where they apply. Finished
// comes last, after the last byte was handed to the connection. Config.Traceparent retrieves the trace that Started
// attached.
//
// Where to read next: routes.go has the table of routes, and exchange.go has the handling common to all requests. read.go
// and write.go implement the operations on keys, list.go lists them, and wait.go and watch.go wait for them to change.
// lock.go and propfind.go serve Terraform and rclone, and versions.go and restore.go serve earlier values.
// origin.go, host.go, sandbox.go and site.go keep browsers safe. policy.go changes tokens and rules, and revocation.go ends the
// requests that they no longer allow.
// Package httpconn handles the connections.
package api

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/api/httpconn"
	"github.com/estorajed/estorajed/internal/base/release"
	"github.com/estorajed/estorajed/internal/feature/cas"
	"github.com/estorajed/estorajed/internal/feature/quota"
	"github.com/estorajed/estorajed/internal/feature/versions"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/model/usage"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

// List is listing.Lister.List.
type List = func(ctx context.Context, q listing.Query, yield func(listing.Page) error) error

// Config is what a Server is built from. All its functions, handlers and interfaces are required, except Traceparent
// and Admit.
type Config struct {
	Keys         cas.Keys // applies the rules of a write; see package chain
	MaxValueSize int64    // bytes; longer bodies get 413
	// Writable returns register.ErrFull, ErrFailed, ErrOverload or ErrStopped if a value of this size would be refused now. A size
	// of -1 means unknown. The server calls Writable before it reads a request body.
	Writable func(size int64) error
	// PurgesBusy reports whether expired keys or tombstones are removed without a rest. Fewer writes then run at once; see writeSlot.
	PurgesBusy func() bool
	Limits     Limits
	Events     Events

	// TimeLeft returns how long it takes until a read finds the record's value expired. The result is positive, so a
	// waiter may sleep that long and then read again. For a record that never expires, ok is false.
	TimeLeft func(*register.Record) (left time.Duration, ok bool)
	// OnServed is called when a GET or HEAD has found a value, but not for a read that a write makes.
	OnServed func(key.Key, *register.Record)
	Now      register.Calendar
	// Rules returns the rules for prefixes, which may change at any time.
	Rules func() *rules.Table
	// KeptSince is retention.History.Since.
	KeptSince func(k string, isPrefix bool, now time.Time) (since time.Time, ok bool)
	// Destroy is versions.Keeper.Destroy.
	Destroy func(context.Context, versions.Destruction) (lacksMarker bool, err error)
	// CountRequest is quota.Ledger.CountRequest.
	CountRequest func(k key.Key, result quota.Result, bytesIn, bytesOut int64)
	// MembersBelow returns the names of the members whose release has a lower level.
	MembersBelow func(release.Level) []string

	// TLS is the TLS configuration for Serve. It must offer h2 and http/1.1. If it is nil, Serve uses plain HTTP.
	TLS       *tls.Config
	PlainText bool // also accept plain HTTP on the TLS port

	CutOff    func() string                                 // see apitypes.Result.CutOff; may be nil
	Isolated  func() string                                 // why a balancer should prefer other nodes, or ""; may be nil
	Unsettled func() string                                 // why an orchestrator must not go on yet, or ""; may be nil
	Without   func(ctx context.Context, node string) string // see apitypes.Result.Without; may be nil

	Tokens      *token.Tokens // clients' permissions; nil allows everything without a token
	OpenMetrics bool          // leave /metrics open to clients without a token
	// Admit holds a request until the node knows the cluster's present tokens and rules, or refuses it.
	Admit     func(context.Context) error
	Policy    Policy                                       // implements /_policy
	Inviter   Inviter                                      // implements /_invite and /_join
	Restoring func() bool                                  // see policy.Policy.Restoring; may be nil
	Record    func(context.Context, apitypes.Record) error // implements /_upkeep

	ClientCertificates bool     // TLS asks clients for a certificate, so a browser may be logged in without a token
	AllowOrigins       []string // the foreign origins whose pages may use the API; see security.ParseOrigins
	AllowHosts         []string // further names under which a browser may reach a node on loopback; see checkHost
	SiteHost           string   // the name under which only public keys are served, without a sandbox; see site.go

	// Traceparent appends the request's W3C traceparent to b, if the request has a trace. The server puts the
	// traceparent into the response headers. Error bodies get only the trace id.
	Traceparent func(ctx context.Context, b []byte) []byte

	// Hop returns the name of the node that coordinated the request's operation, and how many hops away that node is.
	// The name is empty if the operation had no coordinator.
	Hop func(ctx context.Context) (coordinator string, hops int)

	// NotReady implements /_ready. It says why the node should get no requests now, or returns "".
	NotReady func() string
	// Problem describes any problem that does not stop the node from serving. /_ready includes this text in its
	// response. Problem returns "" if there is no such problem.
	Problem func() string
	Metrics http.Handler
	// TeamMetrics answers the tokens that get metrics only because they may read all keys. nil means Metrics.
	TeamMetrics http.Handler
	Nodes       func() []apitypes.Node                         // for /_nodes_discovery and /_nodes_discovery_plain
	Members     func() []apitypes.Node                         // like Nodes, but with those that are down
	Locate      func(key.Key) (apitypes.Placement, error)      // for /_nodes/{key}
	Copies      func(context.Context, key.Key) []apitypes.Copy // for /_nodes/{key}?copies=true
	// Status and Overview implement /_cluster_status and /_overview. They name only prefixes that the client may read.
	Status   func(mayRead func(prefix string) bool) any
	Overview func(mayRead func(prefix string) bool) *apitypes.Overview
	StatusOf func(node string) apitypes.Status // as that member reports it; zero if it does not
	// RecentRequests implements /_requests.
	RecentRequests func(ofAllNodes bool) apitypes.RecentRequests
	// Timeline returns the events of the latest period, and for up to a day each node's traffic.
	Timeline func(apitypes.Viewer, time.Duration) (apitypes.Timeline, map[string]apitypes.Series)
	// Top, TokenUses and BugReport implement /_top, /_tokens and /_report. They ask all nodes.
	Top       func(usage.Viewer) apitypes.Top
	TokenUses func() apitypes.TokenUses
	BugReport func(context.Context) (archive []byte, missing []string, err error)
	// List implements /_keys; see listing.Lister.List.
	List List
	// Export supplies the values for one list as an archive. keyRequests counts the requests for keys so far.
	Export func(ctx context.Context, keyRequests func() uint64) (*listing.Export, error)
	// Watcher implements /_watch and the parameter wait.
	Watcher Watcher
	// Remove implements DELETE /_nodes/delete/{node}. The named node hands its partitions to other nodes and leaves the
	// cluster. Remove returns a status message, or the reason for a refusal.
	Remove func(ctx context.Context, node string) (string, error)
	// Commands handles POST /_cluster/..., the commands that change the cluster.
	Commands http.Handler
}

// Limits bound the time and memory that clients can use. A field that is zero takes its default value.
type Limits struct {
	httpconn.Limits
	InFlight int // maximum concurrent requests on keys; further ones wait for a slot
	// Transfers bounds concurrent uploads and downloads of long values (over register.InlineMax). They are counted
	// separately from InFlight, so that they do not block short requests.
	Transfers    int
	Lists        int           // maximum concurrent lists; further ones wait for a slot
	Exports      int           // maximum concurrent lists in the tar form, which run far longer than others
	Polls        int           // maximum concurrent long polls; further ones wait for a slot
	Streams      int           // maximum concurrent streams of /_watch; further ones wait for a slot
	AdmitTimeout time.Duration // how long a request waits for a slot before it gets 429
	Refusals     int           // maximum 429 responses being written at once; further ones wait
}

// Defaults of the Limits that close a connection without a request.
const (
	DefaultHeaderTimeout = 5 * time.Second
	DefaultIdleTimeout   = 60 * time.Second
)

const (
	stallTimeout       = 10 * time.Minute
	stopTimeout        = 25 * time.Second
	defaultHeaderBytes = 16 << 10
	defaultConnections = 4096
	defaultInFlight    = 256
	defaultTransfers   = 512
	defaultLists       = 16
	defaultExports     = 8
	defaultPolls       = 10_000
	defaultStreams     = 1000
	pollTransfers      = 128 // long values being sent to long polls, which may all wake at once
	defaultStalled     = 256 // at most half of defaultTransfers, so that stalled clients cannot occupy all transfer slots
	admitTimeout       = 4 * time.Second
	defaultRefusals    = 4

	chunkBytes = 64 << 10 // size of the buffer that a value streams through
)

func (l Limits) withDefaults() Limits {
	l.HeaderTimeout = cmp.Or(l.HeaderTimeout, DefaultHeaderTimeout)
	l.IdleTimeout = cmp.Or(l.IdleTimeout, DefaultIdleTimeout)
	l.StallTimeout = cmp.Or(l.StallTimeout, stallTimeout)
	l.StopTimeout = cmp.Or(l.StopTimeout, stopTimeout)
	l.HeaderBytes = cmp.Or(l.HeaderBytes, defaultHeaderBytes)
	l.Connections = cmp.Or(l.Connections, defaultConnections)
	l.InFlight = cmp.Or(l.InFlight, defaultInFlight)
	l.Transfers = cmp.Or(l.Transfers, defaultTransfers)
	l.Lists = cmp.Or(l.Lists, defaultLists)
	l.Exports = cmp.Or(l.Exports, defaultExports)
	l.Polls = cmp.Or(l.Polls, defaultPolls)
	l.Streams = cmp.Or(l.Streams, defaultStreams)
	l.Stalled = cmp.Or(l.Stalled, defaultStalled)
	l.AdmitTimeout = cmp.Or(l.AdmitTimeout, admitTimeout)
	l.Refusals = cmp.Or(l.Refusals, defaultRefusals)
	return l
}

// A Server answers the public HTTP API. It is an http.Handler; Serve runs it on a listener and enforces the Limits.
type Server struct {
	config        Config                    // constant after New
	limits        Limits                    // constant after New
	router        *router                   // constant after New
	buffers       sync.Pool                 // holds *[chunkBytes]byte
	requests      semaphore                 // requests on keys
	transfers     semaphore                 // transfers of long values
	lists         semaphore                 // lists as text or JSON
	exports       semaphore                 // lists in the tar form
	polls         semaphore                 // long polls
	streams       semaphore                 // streams of /_watch
	slowedWrites  semaphore                 // writes while Config.PurgesBusy
	slowedAt      atomic.Pointer[time.Time] // when a write last found that so
	pollTransfers semaphore                 // transfers of long values that answer long polls
	refusals      semaphore                 // 429 responses being written
	keyRequests   atomic.Uint64             // requests on keys so far; exports slow down while it rises
	conns         *httpconn.Server          // constant after New
	revocations   revocations
}

// New checks the configuration and builds a server; it starts nothing.
func New(c Config) (*Server, error) {
	if c.Keys == nil {
		return nil, errors.New("api: Config.Keys is nil")
	}
	if c.MaxValueSize <= 0 {
		return nil, fmt.Errorf("api: Config.MaxValueSize is %d; it must be positive", c.MaxValueSize)
	}
	s := &Server{config: c, limits: c.Limits.withDefaults()}
	s.requests, s.transfers = make(semaphore, s.limits.InFlight), make(semaphore, s.limits.Transfers)
	s.lists, s.exports = make(semaphore, s.limits.Lists), make(semaphore, s.limits.Exports)
	s.polls, s.streams = make(semaphore, s.limits.Polls), make(semaphore, s.limits.Streams)
	s.pollTransfers, s.slowedWrites = make(semaphore, pollTransfers), make(semaphore, slowedWrites)
	s.refusals = make(semaphore, s.limits.Refusals)
	s.buffers.New = func() any { return new([chunkBytes]byte) }
	s.conns = s.newConns()
	var err error
	if s.router, err = s.newRouter(routes()); err != nil {
		return nil, err
	}
	return s, nil
}

func (s *Server) newConns() *httpconn.Server {
	c := &s.config
	return httpconn.New(httpconn.Config{
		Handler: s, TLS: c.TLS, PlainText: c.PlainText, NeedsToken: c.Tokens.Required, Limits: s.limits.Limits,
		RefusePlainText: s.refusePlainText, RefuseSlowHeader: s.refuseSlowHeader, Unreadable: s.reportUnreadable, HandshakeFailed: c.Events.TLSHandshakeFailed,
		Failed: func(err error) { c.Events.failed(context.Background(), err) },
	})
}

// Connections returns how many connections are open within Limits.Connections, and that limit.
func (s *Server) Connections() (open, limit int) { return s.conns.Connections(), s.limits.Connections }

// Serve answers requests from l until ctx ends; see httpconn.Server.Serve. A request that is cut off at shutdown is
// reported through Events.
func (s *Server) Serve(ctx context.Context, l net.Listener) error { return s.conns.Serve(ctx, l) }
