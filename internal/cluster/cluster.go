// Package cluster stores the state that all nodes must agree on: the cluster's settings, its members and their numbers,
// and the ring table.
//
// The nodes reach agreement through etcd, which uses Raft (Ongaro and Ousterhout, 'In Search of an Understandable
// Consensus Algorithm', 2014). etcd runs inside some of the nodes, the voters. All nodes are clients of the voters.
// etcd holds no user data and is not on the request path. While etcd is slow or down, reads and writes go on; only
// changes to the membership and the ring must wait. This independence from etcd has three consequences:
//
//   - A restart needs no answer from etcd: Run starts from the cluster state (a View) stored in the data directory.
//   - If the etcd inside this node fails, the process keeps serving. A supervisor restarts etcd if that is safe.
//     Status.Problem says what the operator should do.
//   - The timeouts in this package can be long, because no user request waits for them.
//
// A new cluster forms once, in this order:
//
//  1. Meet. New voters contact each other on etcd's peer port, before any of them starts its etcd.
//  2. Agree. The first node to propose settings stores them in a transaction. The others adopt them or refuse to start.
//  3. Register. Each node takes a node number that was never used before, and stores its own name and address.
//  4. Plan. The first ring table is created once every node of -initialCluster has registered.
//
// The "meet" step guards against a fault that etcd may not detect. Suppose that a voter loses its files and restarts
// with the same flags. It keeps its Raft identity, but has forgotten its votes. etcd notices the loss only if it can
// reach another voter while it starts. In this package, a voter without files starts its etcd only after every other
// voter has answered. If any answer shows that this voter's etcd has run before, the voter refuses to start.
//
// A node can join later: it registers in the same way, and adopts the settings. The next ring table gives it partitions
// (package rebalance). membership.go says how nodes leave, and how a lost one is replaced. autopilot.go adds and
// removes voters as nodes come and go. intent.go stores what operators ask for, such as a drain.
//
// An etcd watch reports later changes, but it may fall behind without failing. So the node repeats a full linearizable
// read once per watchPeriod, and whenever the watch breaks.
//
// A guide to the files: this file has the API, and keys.go lists what etcd stores. form.go creates a cluster, auto.go
// decides whether to, and watch.go watches it for changes. supervisor.go starts and restarts this node's etcd (server.go). alarms.go
// handles etcd's alarms. addresses.go and bridge.go let nodes find each other at new addresses.
package cluster

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/base/release"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// Config is what Start needs. Fields are required unless their comments say otherwise.
type Config struct {
	Name       string
	Dir        string // directory for etcd's files; used only if this node is a voter
	Bind       string // address to listen on; "" is all interfaces
	Host       string // address or name by which other nodes reach this node
	ClientPort int    // etcd's client port, used by all nodes
	PeerPort   int    // etcd's peer port, used by the other voters

	Network         *security.Network // TLS between nodes; nil means plain text
	Quota           int64             // size limit of etcd's database, in bytes; 0 selects the default
	HashCheckPeriod time.Duration     // how often etcd compares the hashes of its latest compaction; 0 selects the default
	Initial         []Initial         // all nodes of the new cluster; empty for a single node
	Join            bool              // on the first start, join the existing cluster of the nodes in Initial
	Auto            *Auto             // unless it is nil, an empty node decides by itself what to do; see auto.go
	// Wanted holds the settings that this node proposes or expects. Wanted.Cluster and Wanted.HashSeed come from the
	// data directory. The other fields come from the flags.
	Wanted     Settings
	StoredView *View  // the view stored in the data directory; nil on a first start
	Self       Member // this node's registration; Self.Node is 0 until a number is assigned
	// CheckDatabase verifies etcd's database file in a separate process before etcd opens it. If it is nil, the file
	// is not verified.
	CheckDatabase func(database string) error
	Certificates  *security.Certificates // shown to members whose API asks for a client certificate; may be nil
	OnViewChange  func(View)             // called by Run with each new view, one call at a time; may be nil
	Policy        Policy                 // may be nil
	OnSuperseded  func(error)            // this node must stop, as a rescue has replaced its etcd; may be nil
	RejoinHint    string                 // see RejoinHint
	Events        Events

	formation string // makes the id of a new etcd unique; see auto.go
}

// Events holds callbacks for events of interest to operators. A nil func is not called. The calls come from many
// goroutines.
type Events struct {
	Log                 func(level, message string, fields []any) // a log message of etcd, of level warn or above
	Failed              func(err error, retryIn time.Duration)    // this node's etcd failed, and restarts after retryIn
	FailedPermanently   func(err error)                           // this node's etcd is down until the process restarts
	Recovered           func(tries int)                           // this node's etcd runs again
	WatchLost           func(cause error)                         // the watch broke; this node learns of changes late
	LeaseLost           func(cause error)                         // this node lost its etcd lease, and may seem dead
	Full                func()                                    // etcd reached its quota, and accepts no changes
	SpaceReclaimed      func(err error)                           // etcd has space again, unless err is set
	VoterChanged        func(isVoter bool)                        // this node became a voter, or stopped being one
	DamagedVoterRemoved func(name string)                         // this node removed a voter whose data differed from the others'
	Defragmented        func(before, after int64, err error)      // etcd was defragmented; database sizes in bytes
}

// A Member is a node, as all nodes see it.
type Member struct {
	Node           ring.NodeID   `json:"node"`
	Name           string        `json:"name"`
	Directory      string        `json:"directory"` // id of the data directory: random, 32 hexadecimal digits
	Host           string        `json:"host"`
	Port           int           `json:"port"`
	PeerPort       int           `json:"peer_port"`
	EtcdClientPort int           `json:"etcd_client_port"`
	Zone           string        `json:"zone,omitempty"`
	Weight         float64       `json:"weight"`
	Version        string        `json:"version"`
	Scheme         string        `json:"scheme,omitempty"` // URL scheme of the API: "https", or "" for http
	TLS            bool          `json:"tls,omitempty"`    // the node accepts TLS from other nodes
	Start          uint64        `json:"start"`            // number of starts with this data directory
	Level          release.Level `json:"level,omitempty"`
	Joined         bool          `json:"joined,omitempty"`         // the node joined after the cluster was formed
	EtcdPeerPort   int           `json:"etcd_peer_port,omitempty"` // etcd's peer port, used by the other voters
	Guards         Guards        `json:"guards,omitzero"`
	// VoterID is the node's etcd member id, or "0" if the node is not a voter. Older releases leave it empty.
	VoterID string `json:"vote,omitempty"`
}

// clientURL is where that node's etcd serves clients, if the node is a voter.
func (m Member) clientURL() string {
	return "http://" + net.JoinHostPort(m.Host, strconv.Itoa(m.EtcdClientPort))
}

// A Cluster connects this node to the voters and, if the node is a voter, runs its etcd. Start creates the Cluster.
// Form makes this node a member on its first start. Run follows the cluster's changes. Stop closes the connections and
// stops etcd.
type Cluster struct {
	config     Config
	started    time.Time
	voters     []Initial                  // the voters known at startup
	log        *zap.Logger                // logger for etcd's client
	supervisor atomic.Pointer[supervisor] // nil: this node does not vote
	bootstrap  *bootstrap                 // nil unless this node is a voter of a new cluster
	survey     *survey                    // nil unless this node is empty, and has Config.Auto
	announcer  *bootstrap                 // nil unless this node is a voter that has restarted
	monitor    *voterMonitor
	probes     guardProbes
	// predecessorFirstSeen and predecessorLastSeen record when the predecessor was first and last seen alive. The
	// predecessor is the node that this node is to replace; both have the same name. Only Form uses these fields.
	predecessorFirstSeen, predecessorLastSeen time.Time
	// Only Form uses these, too; see awaitReached.
	isReached      bool
	firstUnreached time.Time

	mu         sync.Mutex
	client     *clientv3.Client // nil until a voter's address is known
	stopped    bool
	waitReason string
	announced  map[ring.NodeID]location // where other nodes have said that they are
	state      state                    // for Status
}

// Start opens etcd's ports, if this node is a voter. Waiting for other nodes and starting etcd are left to Form and
// Run. Start's errors are one-line messages for the user.
func Start(ctx context.Context, c Config) (*Cluster, error) {
	if len(c.Initial) == 0 && c.StoredView == nil {
		c.Initial = []Initial{{c.Name, c.Host, c.PeerPort}}
	}
	given, decides := c.Wanted, c.Auto != nil && c.StoredView == nil && !c.Join
	if decides {
		c.Wanted = c.Auto.founding(given)
	}
	if err := c.check(); err != nil {
		return nil, err
	}
	cl := &Cluster{config: c, started: time.Now(), voters: c.voters(), monitor: newVoterMonitor(c.Network), announced: map[ring.NodeID]location{}}
	// The logger of etcd's client needs no handler for fatal messages. Only etcd's server logs such messages, and the
	// server has its own logger.
	cl.log = newLogger(cl.forwardLog, func(error) {})
	if c.StoredView != nil {
		cl.setView(*c.StoredView)
		if name := voterWithoutTLS(c.StoredView.Members); name != "" && c.Network.Strict() {
			return nil, refuse("the voters do not use TLS yet: voter %s had no certificates when %s last read the cluster state; start with -tls=optional until all voters have certificates; remove any node that will not come back", name, c.Name)
		}
	}
	hasEtcdFiles := hasFiles(c.Dir)
	isVoter := containsName(cl.voters, c.Name)
	if hasEtcdFiles && c.isJoining() {
		return nil, refuse("-add is for a new node, but the data directory of %s was already used to start a cluster: start without -add, or give an empty directory", c.Name)
	}
	if !hasEtcdFiles && isVoter && c.StoredView != nil {
		cl.etcdFailed(fmt.Errorf("etcd's files are gone from %s: this node keeps running, but not as an etcd voter", c.Dir), 0)
		return cl, nil
	}
	if !hasEtcdFiles && !isVoter && !decides {
		return cl, nil
	}
	ports, err := openPorts(ctx, c)
	if err != nil {
		return nil, err
	}
	if !hasEtcdFiles && decides {
		cl.survey = &survey{ports: ports, given: given}
	} else {
		cl.supervisor.Store(newSupervisor(cl, ports))
	}
	if !hasEtcdFiles {
		cl.bootstrap = openBootstrap(c, ports)
	} else if c.StoredView != nil {
		cl.announcer = cl.openAnnouncer(ports)
	}
	return cl, nil
}

// forwardLog forwards the log messages of etcd's client. It drops them while this node's etcd is stopping or down,
// because errors are expected then.
func (c *Cluster) forwardLog(level, message string, fields []any) {
	if c.config.Events.Log != nil && !c.localEtcd().closing() {
		c.config.Events.Log(level, message, fields)
	}
}

// Knows reports whether a node is a member or has been one, by the newest view. That need not be on disk yet.
func (c *Cluster) Knows(node ring.NodeID) bool {
	v := c.view()
	return slices.Contains(v.Expelled, node) || slices.ContainsFunc(v.Members, func(m Member) bool { return m.Node == node })
}

// FoundedAlone reports whether this node is the only member that its cluster has ever had, and no backup was recovered
// into it. A node that has lost its disk can found such a cluster by accident.
func (c *Cluster) FoundedAlone() bool {
	v := c.view()
	return len(v.Members)+len(v.Expelled) == 1 && v.Upkeep.RestoredFrom == ""
}

// Waiting describes in one line what Form is waiting for. It returns "" if Form is not waiting.
func (c *Cluster) Waiting() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.waitReason
}

func (c *Cluster) setWaiting(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waitReason = fmt.Sprintf(format, args...)
}

// Stop cancels this node's requests to the voters, and then stops its etcd. It waits up to stopTimeout for a clean
// shutdown. Form and Run must have returned, or be about to.
func (c *Cluster) Stop() {
	c.mu.Lock()
	c.stopped = true
	client := c.client
	c.mu.Unlock()
	if client != nil {
		client.Close()
	}
	c.monitor.close()
	c.bootstrap.close()
	c.announcer.close()
	if c.survey != nil {
		c.survey.ports.close()
	}
	if sup := c.localEtcd(); sup != nil {
		sup.stop()
	}
}
