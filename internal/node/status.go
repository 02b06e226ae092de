package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/api"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/coordinator"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/peer"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/ring"
)

// A Status is the response body of /_cluster_status: the cluster as this node sees it.
type Status struct {
	Cluster        string `json:"cluster"`
	Node           string `json:"node"` // the node that answers
	Epoch          uint64 `json:"epoch"`
	Partitions     int    `json:"partitions"`
	Replicas       int    `json:"replicas"`            // number of copies of the least replicated partition
	WantedReplicas int    `json:"configured_replicas"` // the setting -replicas

	// The verdict; see ring.Health. Each partition is counted under its worst state.
	Verdict     string `json:"verdict"` // one sentence
	Degraded    int    `json:"degraded_partitions"`
	Damaged     int    `json:"damaged_partitions"`
	ReadOnly    int    `json:"read_only_partitions"`
	Unavailable int    `json:"unavailable_partitions"`
	Complete    int    `json:"complete_copies"`     // reachable complete copies of the worst partition
	Survives    int    `json:"failures_survived"`   // further nodes that may fail, whichever they are
	Outlook     string `json:"outlook,omitempty"`   // when the missing copies will be back
	ZoneRisk    string `json:"zone_risk,omitempty"` // set if the loss of one zone would stop keys from being served

	Waiting   string     `json:"waiting,omitempty"`
	Members   []Member   `json:"members"`
	Moves     []string   `json:"moves"` // one line per moving partition, and one per node that is filling its copies
	Rebalance *Rebalance `json:"rebalance,omitempty"`
	Etcd      Etcd       `json:"etcd"`
	Repair    *Repair    `json:"repair,omitempty"` // the answering node's repair state
	Tokens    string     `json:"tokens,omitempty"` // hash of the answering node's file of client tokens
}

// Repair says how a node's copies compare with those of the others.
type Repair struct {
	Digest     string       `json:"digest"` // hash of all local copies; equal on nodes that hold the same data
	CatchingUp bool         `json:"catching_up"`
	Peers      []PeerCopies `json:"peers"`
}

// PeerCopies says how a node's copies compare with another node's.
type PeerCopies struct {
	Name      string `json:"name"`
	OwedKeys  int    `json:"owed_keys"`            // keys whose writes the peer missed and has not received yet
	Differing int    `json:"differing_partitions"` // partitions that differed at the last comparison
	// AgreedSeconds is the time since the copies of both nodes last matched. It is 0 until the first match after the
	// peer came up.
	AgreedSeconds float64 `json:"agreed_seconds,omitempty"`
}

// A Member describes one node in a Status. Expected, Storage and Requests are set only for the answering node.
type Member struct {
	api.Node
	State       string  `json:"state"` // "down", "unknown", or one of observe.States
	Ready       bool    `json:"ready"`
	Reason      string  `json:"reason,omitempty"` // why it is not ready
	DownSeconds float64 `json:"down_seconds,omitempty"`
	Weight      float64 `json:"weight"`
	Drained     bool    `json:"drained,omitempty"`   // a drain or a removal is in effect
	Leaving     bool    `json:"leaves,omitempty"`    // the node is being removed from the cluster
	Full        bool    `json:"full,omitempty"`      // its disk refuses writes for lack of space
	GaveBack    bool    `json:"gave_back,omitempty"` // it is drained because its disk filled up while it joined
	Zone        string  `json:"zone,omitempty"`
	Version     string  `json:"version"`
	Start       uint64  `json:"start"`           // how often the node has started on its current data directory
	Epoch       uint64  `json:"epoch,omitempty"` // epoch of the node's ring table

	Partitions int      `json:"partitions"`                      // partitions that the node holds
	Incomplete int      `json:"incomplete_partitions,omitempty"` // those of them that it is still filling
	Primary    int      `json:"primary"`                         // partitions whose first replica is this node
	Expected   float64  `json:"expected_partitions,omitempty"`   // the node's fair share of partitions
	Storage    *Storage `json:"storage,omitempty"`               // the node's disk
	Requests   uint64   `json:"requests_total,omitempty"`        // requests for keys since startup
}

// Storage is the state of a node's disk.
type Storage struct {
	Keys       int64 `json:"keys"`
	Tombstones int64 `json:"tombstones"`
	Bytes      int64 `json:"bytes"`
	FreeBytes  int64 `json:"free_bytes"`
	SizeBytes  int64 `json:"size_bytes"`
}

const (
	stateDown    = "down"
	stateUnknown = "unknown"
)

func toAPINode(m cluster.Member) api.Node {
	return api.Node{ID: m.Node, Name: m.Name, Address: net.JoinHostPort(m.Host, strconv.Itoa(m.Port)), Scheme: m.Scheme}
}

// peerAddress is where another member listens for its peers.
func (n *Node) peerAddress(id ring.NodeID) (hostPort string, known bool) {
	m, known := n.member(id)
	return net.JoinHostPort(m.Host, strconv.Itoa(m.PeerPort)), known
}

// nodes returns the nodes that serve the API now, as far as this node knows.
func (n *Node) nodes() []api.Node {
	list := []api.Node{}
	view, parts := n.view.Load(), n.parts.Load()
	if view == nil || parts == nil {
		return list
	}
	up := map[ring.NodeID]bool{n.identity.Node: n.ready() == nil}
	for _, p := range parts.peers.Status() {
		up[p.Node] = p.Up && p.Ready
	}
	for _, m := range view.Members {
		if up[m.Node] {
			list = append(list, toAPINode(m))
		}
	}
	return list
}

func (n *Node) placement(k key.Key) (api.Placement, error) {
	if n.parts.Load() == nil {
		return api.Placement{}, readiness{n}.notReadyError()
	}
	_, part := n.locate(k)
	table := n.table()
	p := api.Placement{Partition: part, Epoch: table.Epoch, Replicas: []api.Node{}}
	for id := range table.Sets[part].Members() {
		node := api.Node{ID: id}
		if m, known := n.member(id); known {
			node = toAPINode(m)
		}
		p.Replicas = append(p.Replicas, node)
	}
	return p, nil
}

// copiesTimeout bounds the time for asking all replicas what they hold.
const copiesTimeout = 2 * time.Second

// copies asks each replica of k for its record of k. It does not modify any replica.
func (n *Node) copies(ctx context.Context, k key.Key) []api.Copy {
	ctx, cancel := context.WithTimeout(ctx, copiesTimeout)
	defer cancel()
	_, part := n.locate(k)
	set := n.table().Sets[part]
	list := make([]api.Copy, 0, len(set.Current))
	for id := range set.Members() {
		list = append(list, api.Copy{Node: n.nameOf(id)})
	}
	var wg sync.WaitGroup
	i := 0
	for id := range set.Members() {
		c := &list[i]
		i++
		wg.Go(func() {
			var holder coordinator.Replica = n.parts.Load().replica
			if id != n.identity.Node {
				peer := n.peerFor(id)
				if peer == nil || !peer.Up() {
					c.SetFromAnswer(register.Answer{}, errors.New("the node is down"))
					return
				}
				holder = peer
			}
			a, err := holder.Ask(ctx, k, register.Message{To: id, Epoch: set.Epoch, Phase: register.Look, Evidence: 1})
			c.SetFromAnswer(a, err)
		})
	}
	wg.Wait()
	return list
}

func (n *Node) status() Status {
	s := Status{Node: n.identity.Name, Tokens: n.config.Tokens.Digest(), Members: []Member{}, Moves: []string{}}
	parts := n.parts.Load()
	if parts == nil {
		s.Etcd, s.Waiting = n.etcdStatus(nil, nil), n.waitReason()
		s.Etcd.Problem, s.Verdict = n.nodeProblem(false), notServing+s.Waiting
		s.Members = append(s.Members, n.memberStatus(n.initialMember))
		return s
	}
	v, moves := n.verdict(), parts.rebalancer.Status()
	view, reports := v.view, n.reports(v.view)
	s.Cluster, s.Epoch, s.Partitions = view.Settings.Cluster, view.Table.Epoch, len(view.Table.Sets)
	s.Replicas, s.WantedReplicas = minReplicaCount(view.Table), view.Settings.Replicas
	s.Etcd, s.Repair, s.ZoneRisk = n.etcdStatus(view, reports), n.repairStatus(parts), zoneRisk(moves.Plan, view.Members)
	s.describeMoves(moves, view.NameOf)
	if n.serving() {
		s.setCounts(v.Assessment)
		s.Verdict, s.Outlook, s.Etcd.Problem = v.String(), outlook(v, moves), n.nodeProblem(v.Served())
		if !v.Served() { // programs written for earlier releases look for an outage here
			s.Etcd.Problem = joinNonEmpty(v.trouble(), s.Etcd.Problem)
		}
	} else {
		a, _ := n.assessment()
		s.setCounts(a)
		s.Waiting, s.Etcd.Problem = n.waitReason(), n.nodeProblem(false)
		s.Verdict = notServing + s.Waiting
	}
	s.Members = n.memberStatuses(view, reports)
	return s
}

const notServing = "This node serves no keys yet: "

func (s *Status) setCounts(a ring.Assessment) {
	s.Degraded, s.Damaged, s.ReadOnly, s.Unavailable = a.Count[ring.Degraded], a.Count[ring.Damaged], a.Count[ring.ReadOnly], a.Count[ring.Unavailable]
	s.Complete, s.Survives = a.Complete, max(a.Spare, 0)
}

func (n *Node) memberStatuses(view *cluster.View, reports map[ring.NodeID]peer.State) (list []Member) {
	peers := map[ring.NodeID]peer.Status{}
	for _, p := range n.parts.Load().peers.Status() {
		peers[p.Node] = p
	}
	intent := n.cluster.Intent()
	held, primary := countPartitions(view.Table)
	for _, m := range view.Members {
		member := n.memberStatus(m)
		if m.Node != n.identity.Node {
			member.applyPeerStatus(peers[m.Node])
		}
		member.Partitions, member.Primary = held[m.Node], primary[m.Node]
		member.Incomplete, member.Full = reports[m.Node].Incomplete.Len(), reports[m.Node].Full
		member.Weight, member.Drained, member.Leaving = intent.Weight(m), intent.IsDraining(m), intent.Nodes[m.Name].Remove
		member.GaveBack = member.Drained && intent.Nodes[m.Name].Full
		list = append(list, member)
	}
	return list
}

func (n *Node) repairStatus(parts *parts) *Repair {
	status := parts.repair.Status()
	s := &Repair{Digest: fmt.Sprintf("%016x", parts.repair.Digest()), CatchingUp: status.CatchingUp, Peers: []PeerCopies{}}
	for _, p := range status.Peers {
		c := PeerCopies{Name: n.nameOf(p.Node), OwedKeys: p.Owed, Differing: p.Differing}
		if !p.AgreedAt.IsZero() {
			c.AgreedSeconds = max(time.Since(p.AgreedAt).Round(time.Millisecond).Seconds(), 0.001)
		}
		s.Peers = append(s.Peers, c)
	}
	return s
}

// minReplicaCount returns the smallest number of copies that any partition has.
func minReplicaCount(t *ring.Table) int {
	minCount := ring.ReplicasMax
	for _, s := range t.Sets {
		minCount = min(minCount, len(s.Current))
	}
	return minCount
}

// countPartitions counts the partitions that each node holds, and those where the node is first in the preference
// order.
func countPartitions(t *ring.Table) (held, primary map[ring.NodeID]int) {
	held, primary = map[ring.NodeID]int{}, map[ring.NodeID]int{}
	for _, s := range t.Sets {
		for id := range s.Members() {
			held[id]++
		}
		primary[s.Current[0]]++
	}
	return held, primary
}

// memberStatus builds a status from a member's registration. If the member is this node, the live state is added.
func (n *Node) memberStatus(m cluster.Member) Member {
	member := Member{Node: toAPINode(m), State: stateUnknown, Weight: m.Weight, Zone: m.Zone, Version: m.Version, Start: m.Start}
	if m.Name != n.identity.Name {
		return member
	}
	state, _ := n.reportedState()
	member.State, member.Ready, member.Version, member.Start = state, true, n.config.Version, n.identity.Start
	if err := n.ready(); err != nil {
		member.Ready, member.Reason = false, err.Error()
	}
	if parts := n.parts.Load(); parts != nil {
		status := parts.store.Status()
		member.Epoch = n.table().Epoch
		clusterStatus := n.cluster.Status()
		member.Expected, member.Requests = clusterStatus.ExpectedPrimary+clusterStatus.ExpectedReplicas, n.config.Metrics.KeyRequests()
		member.Storage = &Storage{Keys: status.Keys, Tombstones: status.Tombstones, Bytes: status.Bytes, FreeBytes: status.Usage.Free, SizeBytes: status.Usage.Size}
	}
	return member
}

// applyPeerStatus fills in a peer's state from its heartbeats.
func (m *Member) applyPeerStatus(p peer.Status) {
	switch {
	case !p.Up:
		m.State, m.Reason = stateDown, "no heartbeats arrive from it"
		if !p.Since.IsZero() {
			m.DownSeconds = time.Since(p.Since).Round(time.Millisecond).Seconds()
		}
	case !p.Ready:
		m.State, m.Reason = cmp.Or(p.State, stateUnknown), "it says that it is not ready"
	default:
		m.State, m.Ready = cmp.Or(p.State, stateUnknown), true
	}
	m.Epoch = p.Epoch
}
