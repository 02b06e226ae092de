package cluster

import (
	"cmp"
	"context"
	"math"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/features"

	"github.com/estorajed/estorajed/internal/base/exclusive"
)

// Settings of the embedded etcd. Users never wait for etcd, so its timeouts are long. Short timeouts would cause
// needless elections whenever user traffic slows the leader down. Long timeouts delay the replacement of a dead leader,
// but that does less harm.
const (
	heartbeatInterval = 200 * time.Millisecond
	electionTimeout   = 2 * time.Second
	retention         = "1h" // how long old revisions are kept; a node that is further behind rereads everything
	streamsMax        = 1000 // concurrent streams per client
	minPingInterval   = time.Second
)

// How much of its log etcd keeps. An entry may hold a policy of half a megabyte, so etcd's defaults would take gigabytes.
// A voter that is further behind gets a copy of the database, which is small.
const (
	snapshotEntries = 100 // between two snapshots
	catchUpEntries  = 50  // stay in memory after a snapshot
	walFilesMax     = 2
)

// defaultQuota is the database's size limit in bytes: 512 MiB, of which a cluster of 1000 nodes uses 1%. On 32-bit
// machines it is 204 MiB. etcd maps up to twice the quota, and a second database while it receives a snapshot. That
// must fit into the address space.
const defaultQuota = min(512<<20, math.MaxInt/10)

// clusterToken distinguishes estorajed's etcd clusters from unrelated ones.
const clusterToken = "estorajed"

// etcdConfig returns the settings of this node's etcd. For a new cluster, initialVoters lists the voters: the nodes
// that run etcd. If this node joins a running etcd cluster, existingMembers lists the voters instead, in the format of
// candidate.Initial.
func etcdConfig(c Config, initialVoters []Initial, existingMembers string, p ports) *embed.Config {
	e := embed.NewConfig()
	e.Name, e.Dir = c.Name, c.Dir
	e.ListenPeerUrls, e.ListenClientUrls = httpURLs(p.peer.Addr().String()), httpURLs(p.client.Addr().String())
	useTLS := c.Network != nil
	self := Initial{c.Name, c.Host, c.PeerPort}
	for _, v := range initialVoters {
		if v.Name == c.Name && existingMembers == "" {
			self = v
		}
	}
	if existingMembers != "" {
		useTLS = strings.Contains(existingMembers, c.Name+"="+self.peerURL(true)) // use the scheme in the member list
	}
	e.AdvertisePeerUrls = httpURLs(self.address())
	if useTLS {
		e.AdvertisePeerUrls[0].Scheme = "https"
	}
	e.AdvertiseClientUrls = httpURLs(net.JoinHostPort(c.Host, strconv.Itoa(c.ClientPort)))
	var list []string
	for _, v := range initialVoters {
		list = append(list, v.Name+"="+v.peerURL(useTLS))
	}
	if !containsName(initialVoters, c.Name) { // the cluster exists already, and etcd knows its members
		list = []string{self.Name + "=" + self.peerURL(useTLS)}
	}
	e.InitialCluster, e.InitialClusterToken = strings.Join(list, ","), clusterToken+c.formation
	if existingMembers != "" {
		e.InitialCluster, e.ClusterState = existingMembers, embed.ClusterStateFlagExisting
	}

	e.TickMs, e.ElectionMs = uint(heartbeatInterval.Milliseconds()), uint(electionTimeout.Milliseconds())
	e.PreVote, e.StrictReconfigCheck = true, true
	e.AutoCompactionMode, e.AutoCompactionRetention = embed.CompactorModePeriodic, retention
	e.SnapshotCount, e.SnapshotCatchUpEntries, e.MaxWalFiles = snapshotEntries, catchUpEntries, walFilesMax
	e.QuotaBackendBytes = cmp.Or(c.Quota, defaultQuota)
	e.CompactHashCheckTime = cmp.Or(c.HashCheckPeriod, e.CompactHashCheckTime)
	e.MaxConcurrentStreams = streamsMax
	e.GRPCKeepAliveMinTime = minPingInterval
	e.EnableGRPCGateway = false
	e.UserHandlers = map[string]http.Handler{probeRoute: http.HandlerFunc(serveProbe)}
	// CompactHashCheck compares the voters' data at each compaction. InitialCorruptCheck, which compares the data at
	// startup, stays off. A voter answers another voter's startup check only after its own check has finished. So
	// voters that start together would block each other.
	if gates, ok := e.ServerFeatureGate.(interface{ SetFromMap(map[string]bool) error }); ok {
		_ = gates.SetFromMap(map[string]bool{string(features.CompactHashCheck): true}) // fails for unknown names only
	}
	return e
}

func httpURLs(address string) []url.URL { return []url.URL{{Scheme: "http", Host: address}} }

// ports holds etcd's two listeners. This node opens them at startup, so that a port conflict is reported at once. The
// node closes the listeners just before etcd binds the same ports.
type ports struct {
	peer, client net.Listener
}

func openPorts(ctx context.Context, c Config) (ports, error) {
	peer, err := exclusive.Port(ctx, "etcd-peer-port", c.Bind, c.PeerPort)
	if err != nil {
		return ports{}, err
	}
	client, err := exclusive.Port(ctx, "etcd-client-port", c.Bind, c.ClientPort)
	if err != nil {
		peer.Close()
		return ports{}, err
	}
	return ports{peer, client}, nil
}

// close closes the listeners. It may be called more than once.
func (p ports) close() {
	p.peer.Close()
	p.client.Close()
}
