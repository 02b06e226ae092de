package node

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/estorajed/estorajed/internal/api"
	"github.com/estorajed/estorajed/internal/api/admin"
	"github.com/estorajed/estorajed/internal/api/httpconn"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/cluster/peer"
	"github.com/estorajed/estorajed/internal/feature/watch"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/node/observe"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
	"github.com/estorajed/estorajed/internal/replication/listing"
	"github.com/estorajed/estorajed/internal/replication/rebalance"
	"github.com/estorajed/estorajed/internal/replication/repair"
	"github.com/estorajed/estorajed/internal/replication/replica"
	"github.com/estorajed/estorajed/internal/store"
	"github.com/estorajed/estorajed/internal/store/datadir"
)

// parts holds the components that a node builds once it knows its cluster.
type parts struct {
	store           *store.Store
	replica         *replica.Replica
	coord           *coordinator.Coordinator
	scanner         *replica.Scanner
	lister          *listing.Lister
	feed            *watch.Feed
	hub             *watch.Hub
	peers           *peer.Peers
	repair          *repair.Repairer
	rebalancer      *rebalance.Rebalancer
	progressAtStart peer.Progress // lets peers detect that the data directory is an older copy
	refusesWrites   atomic.Bool   // see Node.watchMissedWrites
	observedPeers   sync.Map      // ring.NodeID → coordinator.Peer; caches the instrumented connections
}

// instrumentation adds metrics, traces and logs to calls between components. The build tag 'unobserved' disables this
// instrumentation.
type instrumentation struct{ *observe.Observer }

// initObserver creates the observer that all components share.
func (n *Node) initObserver() {
	n.observer = instrumentation{observe.New(observe.Config{
		Metrics: n.config.Metrics, Tracer: n.tracer, Logger: n.logger, Audit: n.config.AuditLogger, Hash: n.hash,
		Name: n.identity.Name, NameOf: n.nameOf, ScrubPeriod: n.config.ScrubPeriod, Tokens: n.config.Tokens,
	})}
	n.observer.RegisterStatus(observe.Status{
		Node: n.fitness, Verdict: n.assessment, CertExpiry: n.certificateExpires, Connections: n.connections,
		TokensRefused: func() bool { return n.tokenProblem() != "" }, EndingTokens: n.config.Tokens.Ending, PolicySerial: n.policy.Serial,
		Faults: n.faults, Findings: n.memory.Findings, Usage: n.observer.UsageTotals, Upkeep: n.upkeep,
		PassesStrict: func() bool { return n.fitness().Ready() && n.isolation() == "" },
	})
}

// newAPIServer builds the API server. The server is created before the node knows its cluster, while n.parts is still
// nil.
func (n *Node) newAPIServer() (*api.Server, error) {
	o := n.observer
	var tlsConfig *tls.Config
	if c := n.config.Certificates; c != nil {
		tlsConfig = c.ServerConfig(n.config.Mutual, "h2", "http/1.1")
	}
	n.limits = apiLimits(descriptorLimit())
	n.limits.StallTimeout = n.config.StallTimeout
	return api.New(api.Config{
		TLS: tlsConfig, PlainText: n.config.PlainText,
		Keys: n.chain.Keys, List: readiness{n}.List, Export: readiness{n}.Export, MaxValueSize: n.config.MaxValueSize, Writable: n.writable,
		PurgesBusy: func() bool { p := n.parts.Load(); return p != nil && (p.repair.PurgesBusy() || n.chain.Expirer.Busy()) },
		TimeLeft:   n.chain.Expirer.TimeLeft, OnServed: n.chain.Expirer.Served, Now: n.clock.Now, Rules: n.rules.Load, CountRequest: n.chain.Ledger.CountRequest, MembersBelow: n.membersBelow,
		Destroy: n.chain.Keeper.Destroy, KeptSince: n.keptSince,
		Events: o.Requests(), Traceparent: o.AppendTraceparent, Hop: o.Hop, RecentRequests: n.recentRequests,
		NotReady: func() string { return n.fitness().NotReady }, Problem: n.problem, CutOff: n.cutOff, Isolated: n.isolation, Metrics: n.config.Metrics.Handler(),
		TeamMetrics: n.config.Metrics.HandlerForTeams(),
		Limits:      n.limits, Watcher: readiness{n},
		Nodes: n.nodes, Members: n.members, Locate: n.placement, Copies: n.copies, Overview: n.overview,
		Status:   func(mayRead func(string) bool) any { return n.statusWithin(mayRead) },
		StatusOf: n.statusOf, Policy: n.policy, Inviter: n.newInviter(),
		Restoring: n.policy.Restoring, Record: n.record, Without: gates{n}.without, Unsettled: func() string { return *n.unsettled.Load() },
		Admit: n.admit, Timeline: n.timeline.answer, Top: n.top, TokenUses: n.tokenUses, BugReport: n.bugReport,
		Remove: commands{n}.Remove, Commands: admin.Routes(commands{n}),
		Tokens: n.config.Tokens, OpenMetrics: n.config.OpenMetrics, ClientCertificates: n.config.Mutual, AllowOrigins: n.config.AllowOrigins,
		AllowHosts: append([]string{n.config.Host, n.config.SiteHost}, n.config.AllowHosts...), SiteHost: n.config.SiteHost,
	})
}

// build creates all of the node's components, starting with the store, and instruments them with metrics, traces and
// logs. It must be called at most once.
func (n *Node) build(view *cluster.View) (err error) {
	n.hashSeed.Store(view.Settings.HashSeed)
	n.view.Store(view)
	n.timeline.NoteView(view, view)
	o, p := n.observer, &parts{feed: watch.NewFeed(), hub: n.newHub()}
	storeEvents := o.StoreEvents()
	storeEvents.Replaced = n.chain.Ledger.Replaced
	p.store, err = store.Open(store.Config{
		FS: n.disk.Watch(n.fs), Disk: n.disk, SyncEach: n.fs.SyncEach(), Existing: n.identity.Initialized, Partitions: len(view.Table.Sets), Locate: n.locate, Events: storeEvents,
		CacheBytes: n.config.CacheSize,
	})
	if errors.Is(err, fs.ErrPermission) {
		err = fmt.Errorf("%w: give the user running estorajed read and write access to everything in the directory (chown -R)", err)
	}
	if err != nil {
		return n.config.Directory.Errorf("cannot be recovered: %s", err.Error())
	}
	if err := n.config.Directory.MarkInitialized(); err != nil {
		return err
	}
	copiedTombstones := new(atomic.Int64)
	p.replica = replica.New(replica.Config{
		Node: n.identity.Node, Store: notifyingStore{o.Store(p.store), n.chain.Expirer, p.feed, copiedTombstones}, Disk: n.disk, Events: o.ReplicaEvents(), Fetch: n.fetch, OnNewerEpoch: n.onPeerEpoch,
		Epoch: n.epoch, Distance: func(node ring.NodeID) int { return n.linkTo(node).Distance() },
	})
	p.coord = coordinator.New(coordinator.Config{
		Node: n.identity.Node, Local: p.replica, Clock: p.replica, StartTTL: n.clock.Start, Now: n.clock.Now, Peer: n.peerFor, OnNewerEpoch: n.onPeerEpoch,
		Outdated: func() bool { return n.outdatedTable() != nil },
		Table:    n.table, Hash: n.hash, Name: n.nameOf, Events: o.CoordinatorEvents(n.identity.Node),
		OnMissedWrite: func(node ring.NodeID, k key.Key) { p.repair.Missed(node, k) },
		OwnLink: func() health.Link {
			return health.Link{Remoteness: p.peers.Remoteness(), SlowSync: p.replica.SlowSync()}
		},
		Scratch: func(id register.Stamp, size int64) (coordinator.Scratch, error) { return p.store.Scratch(id, size) },
	})
	p.repair = repair.New(repair.Config{
		Node: n.identity.Node, Store: p.store, Replica: p.replica, Peer: n.repairPeerFor, Coordinator: p.coord, Clock: p.replica,
		Table: n.table, Hash: n.hash, Slow: p.coord.Slow, Events: n.noteRepairs(o.RepairEvents()), Rate: n.repairRate.Load, Link: n.linkTo,
		Tombstones: func() int64 { return p.store.Status().Tombstones - copiedTombstones.Load() }, // a backlog is no overload
		Records: func(part int) int64 {
			tally := p.store.Tally(part)
			return tally.Keys + tally.Tombstones
		},
	})
	p.scanner = &replica.Scanner{Node: n.identity.Node, Table: n.table, Epoch: n.partitionEpoch, Index: n.scanIndex, OnNewerEpoch: n.onPeerEpoch}
	p.lister = listing.New(o.Listing(n.identity.Node, n.listingConfig()))
	p.rebalancer = n.newRebalancer()
	var peerProgress []peer.KnownProgress
	if _, err := datadir.Load(n.config.Directory, datadir.PeerProgressFile, &peerProgress); err != nil {
		return err
	}
	n.logRepairedFiles()
	p.progressAtStart = n.storedProgress(p.store.LSN(), view.Table.Epoch)
	p.peers = peer.New(peer.Config{
		// This node.
		Cluster: view.Settings.Cluster, Node: n.identity.Node, Name: n.identity.Name, Version: n.config.Version,
		Start: n.identity.Start, IncarnationID: n.identity.IncarnationID, MemberSince: n.identity.MemberSince,
		Local: o.Local(localHandler{p.replica, p.coord, n}), Feed: p.feed.After, Describe: n.describe,
		// The other nodes.
		Address: n.peerAddress, NameOf: n.nameOf, Dial: n.config.Network.Dial, Inspect: n.inspect, Starved: n.faultState.starved, OnPeerState: n.onPeerState,
		Wall: p.replica.Wall, OnClock: n.hearClock, Agreed: n.clock.Agreed, OnAgreed: n.clock.Adopt,
		HighestStart: n.incarnationOf, HasLeft: n.hasJustLeft, Expelled: n.isExpelled,
		Announcement: n.cluster.Announcement, OnAnnouncement: n.cluster.Learn, Policy: n.policy,
		// Detecting a data directory that is outdated, or that belongs to another cluster.
		InitialProgress: p.progressAtStart, Known: peerProgress, LSN: p.store.LSN, WaitForBegin: true,
		OnOutdated: n.onRollbackReported, OnBehind: n.haltAsOlderCopy, OnStranger: n.onStranger, OnForeignCall: n.onForeignCall,
		// Telemetry.
		Events: p.notePeerLoss(o.PeerEvents()), Inject: o.Inject, Extract: o.Extract,
	})
	o.RegisterStatus(observe.Status{
		Store: func() store.Status { return n.storeStatus(p) }, Replica: p.replica.Status, Coordinator: p.coord.Status, Cluster: n.cluster.Status, Peers: p.peers.Status,
		Repair: p.repair.Status, Rebalancer: p.rebalancer.Status,
		Watch: func() (watch.Status, int, int) { return p.hub.Status(), n.limits.Polls, n.limits.Streams },
	})
	n.parts.Store(p)
	o.RegisterStatus(observe.Status{Expiry: n.chain.Expirer.Status, Prefixes: n.chain.Ledger.Status}) // it reads n.parts
	if joining := n.joiningPartitions(view.Table); len(joining) > 0 {
		n.tables.joining.Store(&joining)
	}
	return nil
}

// member finds a node among the known members.
func (n *Node) member(id ring.NodeID) (cluster.Member, bool) {
	if view := n.view.Load(); view != nil {
		for _, m := range view.Members {
			if m.Node == id {
				return m, true
			}
		}
	}
	return cluster.Member{}, false
}

// incarnationOf returns how often a member has started, as etcd last reported it. It returns 0 for an unknown node.
func (n *Node) incarnationOf(id ring.NodeID) uint64 {
	m, _ := n.member(id)
	return m.Start
}

func (n *Node) nameOf(id ring.NodeID) string {
	if view := n.view.Load(); view != nil {
		return view.NameOf(id)
	}
	return id.String()
}

// connections returns how many client connections are open, and their limit.
func (n *Node) connections() (open, limit int) { return n.server.Connections() }

// The limits on clients, if there are enough file descriptors. Each waiter has a connection in addition to those of
// other requests.
const (
	pollsMax       = 10_000
	streamsMax     = 1000
	connectionsMax = 4096 + pollsMax + streamsMax
)

// reservedDescriptors are kept for files and other nodes, but never more than half of all.
const reservedDescriptors = 4096

// apiLimits returns the API's limits for a number of file descriptors. With fewer connections, waiters keep their share.
func apiLimits(descriptors uint64) api.Limits {
	connections := max(1, int(min(descriptors-min(descriptors/2, reservedDescriptors), connectionsMax)))
	return api.Limits{
		Limits: httpconn.Limits{Connections: connections},
		Polls:  max(1, connections*pollsMax/connectionsMax), Streams: max(1, connections*streamsMax/connectionsMax),
	}
}

func descriptorLimit() uint64 {
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) != nil {
		return connectionsMax + reservedDescriptors
	}
	return limit.Cur
}
