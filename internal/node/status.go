package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/api"
	"github.com/estorajed/estorajed/internal/base/release"
	"github.com/estorajed/estorajed/internal/base/socket"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/cluster/peer"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
	"github.com/estorajed/estorajed/internal/store/hang"
)

func toAPINode(m cluster.Member) apitypes.Node {
	return apitypes.Node{ID: uint32(m.Node), Name: m.Name, Address: net.JoinHostPort(m.Host, strconv.Itoa(m.Port)), Scheme: m.Scheme}
}

// peerAddress is where another member listens for its peers.
func (n *Node) peerAddress(id ring.NodeID) (hostPort string, known bool) {
	m, known := n.member(id)
	return peerAddressOf(m), known
}

// nodes returns the nodes that serve the API now, as far as this node knows.
func (n *Node) nodes() []apitypes.Node {
	list := []apitypes.Node{}
	view, parts := n.view.Load(), n.parts.Load()
	if view == nil || parts == nil {
		return list
	}
	up := map[ring.NodeID]bool{n.identity.Node: n.fitness().Ready()}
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

// members returns all nodes of the cluster, whether they are up or not.
func (n *Node) members() (list []apitypes.Node) {
	if view := n.view.Load(); view != nil {
		for _, m := range view.Members {
			list = append(list, toAPINode(m))
		}
	}
	return list
}

func (n *Node) placement(k key.Key) (apitypes.Placement, error) {
	if n.parts.Load() == nil {
		return apitypes.Placement{}, readiness{n}.notReadyError()
	}
	_, part := n.locate(k)
	table := n.table()
	p := apitypes.Placement{Partition: part, Epoch: table.Epoch, Replicas: []apitypes.Node{}, KeyHash: n.observer.HashKey(k)}
	for id := range table.Sets[part].Members() {
		node := apitypes.Node{ID: uint32(id)}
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
func (n *Node) copies(ctx context.Context, k key.Key) []apitypes.Copy {
	ctx, cancel := context.WithTimeout(ctx, copiesTimeout)
	defer cancel()
	_, part := n.locate(k)
	set := n.table().Sets[part]
	holders := slices.Collect(set.Members())
	list := make([]apitypes.Copy, len(holders))
	var wg sync.WaitGroup
	for i, id := range holders {
		list[i].Node = n.nameOf(id)
		wg.Go(func() {
			a, err := n.look(ctx, k, id, set.Epoch)
			api.DescribeCopy(&list[i], a, err)
		})
	}
	wg.Wait()
	return list
}

// look asks one replica for its record of k.
func (n *Node) look(ctx context.Context, k key.Key, id ring.NodeID, epoch uint64) (register.Answer, error) {
	var holder coordinator.Replica = n.parts.Load().replica
	disk := n.disk
	if id != n.identity.Node {
		peer := n.peerFor(id)
		if peer == nil || !peer.Up() {
			return register.Answer{}, errors.New("the node is down")
		}
		holder, disk = peer, nil
	}
	look := register.Message{To: id, Epoch: epoch, Phase: register.Look, Evidence: 1}
	return hang.Call(disk, func() (register.Answer, error) { return holder.Ask(ctx, k, look) }, nil)
}

func (n *Node) status() apitypes.Status {
	s, _ := n.statusAndVerdict(n.secretState())
	return s
}

// secretState returns apitypes.Status.Secret. It reads files.
func (n *Node) secretState() string {
	switch {
	case n.config.SecretState == nil:
		return ""
	case n.DiskHangs(), n.faultState.noDescriptors.Load(): // the file is not to blame
		return apitypes.SecretCurrent
	}
	return n.config.SecretState()
}

// statusAndVerdict also returns the verdict behind the status. It is zero while the node is forming its cluster. The
// findings are the remembered ones.
func (n *Node) statusAndVerdict(secret string) (s apitypes.Status, _ health.Verdict) {
	defer n.memory.Complete(&s)
	s = apitypes.Status{Node: n.identity.Name, Tokens: n.config.Tokens.Digest(), Secret: secret, Members: []apitypes.Member{}, Moves: []string{}, Faults: []health.Fault{}}
	s.Rules, s.Prefixes, s.Own = n.rules.Load().Digest(), n.prefixStatuses(), n.policy.OwnSettings()
	s.Exposed = new(!n.config.IsLoopback && !n.config.Tokens.Required() && (n.config.Certificates == nil || !n.config.Mutual))
	if s.CA = n.caPin(); n.policy.Held() {
		s.Policy = n.policy.Serial()
	}
	parts := n.parts.Load()
	if parts == nil {
		s.Etcd, s.Waiting = n.etcdStatus(nil, nil), n.waitReason()
		s.Problems, s.Etcd.Problem = n.ownProblems(nil, false)
		s.Verdict = notServing + s.Waiting
		s.Members = append(s.Members, n.memberStatus(n.initialMember))
		return s, health.Verdict{}
	}
	view := n.view.Load()
	v, moves := n.verdict(view), parts.rebalancer.Status()
	s.Cluster, s.Epoch, s.Partitions = view.Settings.Cluster, view.Table.Epoch, len(view.Table.Sets)
	s.Upkeep, s.Restoring = new(n.upkeep()), n.policy.Restoring()
	s.Replicas, s.WantedReplicas = minReplicaCount(view.Table), view.Settings.Replicas
	s.Etcd, s.Repair, s.ZoneRisk = n.etcdStatus(view, v.Reports), n.repairStatus(parts), health.ZoneRisk(moves.Plan, v.Members)
	if largest := n.largest.Load(); largest != nil {
		s.Largest = *largest
	}
	describeMoves(&s, moves, view.NameOf)
	if n.serving() {
		setCounts(&s, v.Assessment)
		s.Faults, s.Survives = append(s.Faults, v.Faults...), v.Survives(s.Etcd.Voters)
		s.Verdict, s.Outlook, s.Forgotten = v.String(), v.Outlook(movesOf(moves)), v.Awaited()
		s.Problems, s.Etcd.Problem = n.ownProblems(v.Reports, v.Served())
		s.Verdict, s.Warnings = health.Join(s.Verdict, n.longValuesProblem()), n.foreignWarnings(view)
		if s.Restoring {
			s.Verdict = "No keys are served yet: " + n.restoreProblem()
		}
		if !v.Served() { // programs written for earlier releases look for an outage here
			s.Etcd.Problem = health.Join(v.Trouble(), s.Etcd.Problem)
		}
	} else {
		a, _ := n.assessment()
		setCounts(&s, a)
		s.Problems, s.Etcd.Problem = n.ownProblems(nil, false)
		s.Waiting = n.waitReason()
		s.Verdict = notServing + s.Waiting
	}
	s.Members = n.memberStatuses(view, v.Reports)
	return s, v
}

const notServing = "This node serves no keys yet: "

func setCounts(s *apitypes.Status, a ring.Assessment) {
	s.Degraded, s.Damaged, s.ReadOnly, s.Unavailable = a.Count[ring.Degraded], a.Count[ring.Damaged], a.Count[ring.ReadOnly], a.Count[ring.Unavailable]
	s.Complete, s.Survives = a.Complete, max(a.Spare, 0)
}

func (n *Node) memberStatuses(view *cluster.View, reports map[ring.NodeID]health.Report) (list []apitypes.Member) {
	peers := map[ring.NodeID]peer.Status{}
	for _, p := range n.parts.Load().peers.Status() {
		peers[p.Node] = p
	}
	intent := n.cluster.Intent()
	held, primary := countPartitions(view.Table)
	for _, m := range view.Members {
		member := n.memberStatus(m)
		if m.Node != n.identity.Node {
			applyPeerStatus(&member, peers[m.Node])
			member.LookupFails = socket.LookupFails(member.Address)
		}
		member.Partitions, member.Primary = held[m.Node], primary[m.Node]
		member.Incomplete, member.Full = reports[m.Node].Incomplete.Len(), reports[m.Node].Full
		member.DiskError, member.Recent = reports[m.Node].DiskError, reports[m.Node].Requests
		member.Full = member.Full || member.Storage != nil && member.Storage.RefusedBytes > 0
		member.Weight, member.Drained, member.Leaving = intent.Weight(m), intent.IsDraining(m), intent.Nodes[m.Name].Remove
		member.GaveBack = member.Drained && intent.Nodes[m.Name].Full
		list = append(list, member)
	}
	return list
}

func (n *Node) repairStatus(parts *parts) *apitypes.Repair {
	status := parts.repair.Status()
	s := &apitypes.Repair{Digest: fmt.Sprintf("%016x", parts.repair.Digest()), CatchingUp: status.CatchingUp, Peers: []apitypes.PeerCopies{}}
	trailing := parts.coord.Status().Trailing
	for _, p := range status.Peers {
		c := apitypes.PeerCopies{Name: n.nameOf(p.Node), OwedKeys: p.Owed + trailing[p.Node], OwedGrows: p.Grows, Differing: p.Differing}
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
func (n *Node) memberStatus(m cluster.Member) apitypes.Member {
	isSelf := m.Name == n.identity.Name
	if isSelf { // its record may be that of its last start
		m.Version, m.Level, m.Start = n.config.Version, release.Own, n.identity.Start
	}
	member := apitypes.Member{Node: toAPINode(m), State: health.Unknown, Weight: m.Weight, Zone: m.Zone, Version: m.Version, Release: m.Release(), Start: m.Start}
	if m.EtcdPeerPort != 0 {
		member.EtcdURL = map[bool]string{false: "http://", true: "https://"}[n.config.Network != nil] + net.JoinHostPort(m.Host, strconv.Itoa(m.EtcdPeerPort))
	}
	if !isSelf {
		return member
	}
	fit := n.fitness()
	member.UpSeconds = time.Since(n.openedAt).Round(time.Millisecond).Seconds()
	member.State, member.Ready, member.Reason = fit.State, fit.Ready(), fit.NotReady
	if end := n.certificateExpires(); !end.IsZero() {
		member.CertificateExpires = end.UTC().Format(time.RFC3339)
	}
	if parts := n.parts.Load(); parts != nil {
		status := parts.store.Status()
		member.Epoch = n.table().Epoch
		clusterStatus := n.cluster.Status()
		member.Expected, member.Requests = clusterStatus.ExpectedPrimary+clusterStatus.ExpectedReplicas, n.config.Metrics.KeyRequests()
		member.Traffic = new(n.config.Metrics.Traffic())
		member.Storage = &apitypes.Storage{Keys: status.Keys, Tombstones: status.Tombstones, Bytes: status.Bytes, FreeBytes: status.Usage.Free, SizeBytes: status.Usage.Size}
		member.Storage.RefusedBytes = n.fullDetector.refusedBytes(status, time.Now())
		member.Storage.Index = &apitypes.Index{Ready: status.Index.Ready, Progress: status.Index.Done, Bytes: status.Index.Bytes}
		if err := status.Index.Err; err != nil {
			member.Storage.Index.Reason = err.Error()
		}
	}
	return member
}

// applyPeerStatus fills in a peer's state from its heartbeats.
func applyPeerStatus(m *apitypes.Member, p peer.Status) {
	m.State, m.Epoch = cmp.Or(p.Report.State, health.Unknown), p.Epoch
	switch {
	case !p.Up:
		m.State, m.Reason = health.Down, "no heartbeats arrive from it"
		if !p.Since.IsZero() {
			m.DownSeconds = time.Since(p.Since).Round(time.Millisecond).Seconds()
		}
	case m.State.UnfitCause() != "":
		m.Reason = "its " + m.State.UnfitCause()
	case m.State == health.ReadOnly:
		m.Reason = health.Join("its disk has failed", p.Report.DiskError)
	case !p.Ready:
		m.Reason = "it says that it is not ready"
	default:
		m.Ready = true
	}
}

// etcdStatus describes etcd. reports has the members that are up; it and view are nil while the cluster is forming.
// Heartbeats miss a dead voter sooner than the polls of its etcd do.
func (n *Node) etcdStatus(view *cluster.View, reports map[ring.NodeID]health.Report) apitypes.Etcd {
	status := n.cluster.Status()
	e := apitypes.Etcd{IsVoter: status.IsVoter, HasLeader: status.HasLeader, Connected: status.Connected, Voters: []health.Voter{}, Revision: status.Revision, Bytes: status.Size}
	if status.FailedPermanently {
		e.Failure = map[bool]string{false: apitypes.EtcdGone, true: apitypes.EtcdBroken}[status.HasFiles]
	}
	for _, a := range status.Alarms {
		e.Alarms = append(e.Alarms, a.String())
	}
	for _, v := range status.Voters {
		v.Healthy = v.Healthy && !v.Damaged
		voter := health.Voter{Name: v.Name, Healthy: v.Healthy}
		if view != nil && n.serving() {
			_, m, err := nodeIntentFor(&cluster.Intent{}, view.Members, v.Name)
			_, up := reports[m.Node]
			voter.Healthy = v.Healthy && (up || slices.ContainsFunc(n.faults(), func(f health.Fault) bool { return f.Cuts(v.Name) }))
			voter.Former = !voter.Healthy && (err != nil || !m.Votes())
		}
		voter.Leader = v.Leader && voter.Healthy
		e.Voters = append(e.Voters, voter)
	}
	return e
}
