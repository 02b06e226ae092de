// Package node builds one node from the parts in the other packages, and runs it.
//
// It is the only package that knows all the parts. build.go creates them from the bottom up: store, replica,
// coordinator, api. Package observe instruments each layer.
//
// The caller of Open locks the data directory (package datadir), so no other process writes there. The node first binds
// its ports, so that a busy port is reported at once. Then it checks that the directory does not belong to another
// node. At shutdown, the parts stop from the top down, starting with the API (run.go).
//
// On its first start a node does not know its cluster's settings, including the seed for hashing keys. The store cannot
// open yet, because it needs that seed to find a key's partition. The API opens anyway, so that it can report what the
// node is waiting for (readiness.go). Everything else is built once the cluster has formed (form.go). The node then
// stores the agreed settings, members and ring table in its data directory. After a restart, the node uses this stored
// view, so it needs no etcd quorum. Once etcd is available, the node learns of any changes. Each change goes to disk
// before the node uses it. So a restart never takes the node back to an older ring table.
//
// The data directory could have been replaced by an older copy. To detect this, nodes report their progress, such as
// their journal position, to each other. A starting node checks that its directory shows at least the progress that its
// peers remember (rollback.go). The node and its etcd take part in the cluster only after that check.
//
// commands.go carries out the operator's commands. condition.go and verdict.go gather the facts that package health
// judges, and status.go answers /_cluster_status. overview.go adds the other nodes' statuses, for the page.
// gates.go says when nodes may be stopped or replaced.
// faults.go looks for half-broken nodes, and findings.go keeps the list of findings. usage.go, timeline.go and
// bugreport.go ask all nodes, through gather.go. policy.go connects package access, which keeps the tokens and rules that the cluster holds.
package node

import (
	"context"
	"errors"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/estorajed/estorajed/internal/access"
	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/api"
	"github.com/estorajed/estorajed/internal/base/exclusive"
	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/feature/chain"
	"github.com/estorajed/estorajed/internal/feature/expiry"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/overview"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/node/bugreport"
	"github.com/estorajed/estorajed/internal/node/observe"
	"github.com/estorajed/estorajed/internal/store/datadir"
	"github.com/estorajed/estorajed/internal/store/disk"
	"github.com/estorajed/estorajed/internal/store/hang"
)

// Config configures a Node. A field is required unless its comment says otherwise.
type Config struct {
	Directory *datadir.Dir // opened by the caller; Open calls Directory.RecordStart
	Settings  datadir.Settings

	Host           string // address or name by which peers and clients reach this node
	Bind           string // address to listen on; "" is all interfaces
	IsLoopback     bool   // only this machine reaches Bind
	Port           int    // API port; 0 picks a free port
	PeerPort       int    // 0 picks a free port
	AdminPort      int    // loopback port for commands that change the cluster; 0 disables it
	EtcdClientPort int
	EtcdPeerPort   int
	InitialCluster []cluster.Initial // nil for a single-node cluster
	Add            bool              // on the first start, join the existing cluster that InitialCluster names
	Auto           *cluster.Auto     // with -secret, and without -add; else nil
	SoleSeed       string            // with -secret, the only node that -initialCluster lists; else ""
	Zone           string            // may be ""
	Weight         float64
	DrainDelay     time.Duration // time between reporting "not ready" and closing the listener
	DrainOnStop    bool          // move this node's partitions to other nodes before stopping
	StallTimeout   time.Duration // a client is disconnected after this long without progress; 0 selects the default
	Version        string

	Certificates *security.Certificates // TLS certificates; nil means plain text
	CAFolder     string                 // has the CA's key, if the node signs its own certificate
	PlainText    bool                   // accept plain text as well as TLS on the same ports, if Certificates is set
	Mutual       bool                   // the API's clients must have a certificate
	Network      *security.Network      // TLS between nodes; nil means plain text

	Tokens         *token.Tokens // of the token file; nil if there is none
	RequireTokens  bool          // see token.Tokens.IsAlwaysRequired
	LocalAddresses []string      // at which commands on this machine reach the API
	OpenMetrics    bool          // /metrics needs no token
	AllowOrigins   []string      // the foreign origins whose pages may use the API
	AllowHosts     []string      // see api.Config.AllowHosts
	SiteHost       string        // see api.Config.SiteHost

	MaxValueSize int64         // bytes
	CacheSize    int64         // bytes
	ReplaceAfter time.Duration // a node's partitions move to other nodes after it has been down this long
	ScrubPeriod  time.Duration // every file is checked for damage once per ScrubPeriod
	RepairRate   int64         // bytes per second that repair may bring to this node; 0 means no limit
	Rules        rules.Table   // for the requests that this node receives, unless the cluster holds a policy
	TraceSample  float64
	OTLPEndpoint string // may be ""
	Getenv       func(string) string
	// TokenFileChanged reports whether the settings now name another token file. It is needed with a token file.
	TokenFileChanged func() bool
	SecretState      func() string // returns apitypes.Status.Secret; nil without -secret

	Metrics       *observe.Metrics
	Logger        hclog.Logger
	AuditLogger   hclog.Logger            // see observe.Config
	RecentLog     *bugreport.Log          // the sink of Logger; may be nil
	Serving       func()                  // called once, when the node accepts requests; may be nil
	CheckDatabase func(name string) error // see cluster.Config.CheckDatabase; nil skips the check
}

// A Node is one running node. Open creates it, and Run runs it.
type Node struct {
	config   Config
	logger   hclog.Logger
	openedAt time.Time
	identity *datadir.Identity // constant once n.parts is set

	listener      net.Listener // for the public API
	peerListener  net.Listener
	adminListener net.Listener // nil if the admin port is disabled or could not be opened
	fs            *disk.FS
	disk          *hang.Detector // times the calls of fs
	tracer        *telemetry.Tracer
	observer      instrumentation
	server        *api.Server
	limits        api.Limits // of server
	clock         *expiry.Clock
	chain         *chain.Chain
	rules         atomic.Pointer[rules.Table]
	history       keepHistory
	policy        *access.Holder
	cluster       *cluster.Cluster
	stopCluster   func()         // stops n.cluster; idempotent
	initialMember cluster.Member // this node's member record, for use until the cluster has formed

	phase           atomic.Value                 // a health.State; see health.Facts.Phase
	repairRate      atomic.Int64                 // Config.RepairRate, or what SetRepairRate has set
	hashSeed        atomic.Uint64                // the cluster's seed for hashing keys
	parts           atomic.Pointer[parts]        // nil until the node knows its cluster
	view            atomic.Pointer[cluster.View] // nil until the node knows its cluster
	peersReady      chan struct{}                // closed once all peers are connected, or awaitPeers has timed out
	startupWaitDone chan struct{}                // once closed, requests fail instead of waiting for peersReady
	endStartupWait  func()                       // closes n.startupWaitDone; idempotent
	refusal         atomic.Pointer[string]       // why requests are refused; set while the data may be outdated or lost
	unsettled       atomic.Pointer[string]       // see gates.settle
	haltCtx         context.Context              // ends, with a cause, when the node must stop serving
	halt            context.CancelCauseFunc
	tables          tableState
	verdictCache    verdictCache
	overviewCache   shared[overview.Sources]
	requestsCache   shared[apitypes.RecentRequests]
	usageCache      shared[usageSamples]
	faultState      faultState
	memory          overview.Memory
	timeline        timelineKeeper
	fullDetector    fullDetector
	foreign         foreignState
	largest         atomic.Pointer[[]apitypes.Folder] // nil unless the disk is full
	removed         atomic.Bool                       // etcd has confirmed that the cluster no longer needs this node
	removalReported atomic.Bool                       // another node has said that this one was removed
	hasStranger     atomic.Bool                       // see onStranger
	leaving         atomic.Bool                       // true while handOffPartitions waits for partitions to move to other nodes
}

// Open binds the ports, including etcd's. If the node joined its cluster in an earlier run, Open also recovers the
// store and builds all parts. The node neither serves nor sends requests until Run is called. Open's errors are
// one-line messages for the user.
func Open(ctx context.Context, c Config) (_ *Node, err error) {
	n := &Node{config: c, logger: c.Logger, openedAt: time.Now(), disk: hang.New(), peersReady: make(chan struct{}), startupWaitDone: make(chan struct{})}
	n.endStartupWait = sync.OnceFunc(func() { close(n.startupWaitDone) })
	n.phase.Store(health.Starting)
	n.unsettled.Store(new(justStarted))
	n.SetRepairRate(c.RepairRate)
	n.foreign.fenced, n.foreign.fence = context.WithCancel(context.Background())
	n.haltCtx, n.halt = context.WithCancelCause(context.Background())
	defer func() {
		if err != nil {
			n.release(err)
		}
	}()
	recallAddresses(ctx, c)
	if n.listener, err = exclusive.Port(ctx, "port", c.Bind, c.Port); err != nil {
		return nil, err
	}
	if n.peerListener, err = exclusive.Port(ctx, "peer-port", c.Bind, c.PeerPort); err != nil {
		return nil, err
	}
	n.listenAdmin(ctx)
	if err := c.Directory.RecordStart(c.Settings); err != nil {
		return nil, err
	}
	n.identity = c.Directory.Identity
	view, err := n.loadStoredView()
	if err != nil {
		return nil, err
	}
	n.logRepairedFiles()
	if n.fs, err = disk.Open(c.Directory.Path); err != nil {
		return nil, c.Directory.Errorf("cannot be opened: %v", err)
	}
	if n.fs.SyncEach() {
		n.logger.Warn("syncfs may not report all errors on this system, so each file and folder is synced individually", "kind", n.fs.Kind())
	}
	n.tracer, err = telemetry.NewTracer(ctx, telemetry.TraceConfig{
		Endpoint: c.OTLPEndpoint, Sample: c.TraceSample, Node: c.Settings.Name, Cluster: n.clusterID(),
		Version: c.Version, Getenv: c.Getenv,
	}, c.Metrics.Metrics, c.Logger)
	if err != nil {
		return nil, err
	}
	n.initTokens()
	n.initPolicy()
	n.initObserver()
	n.initChain()
	n.timeline.open(n)
	if err := n.loadHistory(view); err != nil {
		return nil, err
	}
	if n.server, err = n.newAPIServer(); err != nil {
		return nil, err
	}
	if n.cluster, err = n.startCluster(ctx, view); err != nil {
		return nil, err
	}
	n.stopCluster = sync.OnceFunc(n.cluster.Stop)
	if view != nil {
		if err := n.build(view); err != nil {
			return nil, err
		}
	}
	return n, nil
}

// logRepairedFiles warns once about each metadata file that was restored from its backup copy.
func (n *Node) logRepairedFiles() {
	d := n.config.Directory
	for _, name := range d.Repaired {
		n.logger.Warn("a metadata file in the data directory was damaged and was restored from its backup copy: check the disk", "file", name)
	}
	d.Repaired = nil
}

// clusterID returns the cluster's id, or "" until the node has joined a cluster.
func (n *Node) clusterID() string {
	if n.identity.Node == 0 {
		return ""
	}
	return n.identity.Cluster
}

func (n *Node) hash(k key.Key) uint64 { return key.Hash(k, n.hashSeed.Load()) }

func (n *Node) table() *ring.Table { return n.view.Load().Table }

func (n *Node) locate(k key.Key) (hash uint64, partition int) {
	hash = n.hash(k)
	return hash, ring.Partition(hash, len(n.table().Sets))
}

// Address is the address of the API, as host:port.
func (n *Node) Address() string {
	return net.JoinHostPort(n.config.Host, strconv.Itoa(portOf(n.listener)))
}

func portOf(l net.Listener) int { return l.Addr().(*net.TCPAddr).Port }

// release frees the resources that Open acquired. It also works after Open has failed halfway.
func (n *Node) release(failure error) {
	defer n.halt(nil)
	if n.stopCluster != nil {
		n.stopCluster()
	}
	for _, l := range []net.Listener{n.listener, n.peerListener, n.adminListener} {
		if l != nil {
			l.Close()
		}
	}
	if n.fs != nil {
		n.fs.Close()
	}
	if n.timeline.stop != nil {
		n.timeline.stop(failure != nil && !errors.Is(failure, cluster.ErrLocalName)) // that one leads to a new start at once
	}
	n.config.Directory.Close()
}

// SetTraceSample changes the fraction of traces that are sampled; see Config.TraceSample.
func (n *Node) SetTraceSample(fraction float64) { n.tracer.SetSample(fraction) }

// SetRepairRate changes the limit of repair; see Config.RepairRate.
func (n *Node) SetRepairRate(bytesPerSecond int64) { n.repairRate.Store(bytesPerSecond) }
