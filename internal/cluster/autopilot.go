package cluster

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// A voter is a node that runs a voting etcd member. The autopilot adds and removes voters as nodes come and go. It runs
// on the node that is the etcd leader, and makes one change at a time. A new voter starts as a learner (a non-voting
// etcd member), and is promoted once it has caught up. The autopilot removes a voter if its node has left the cluster
// or is leaving. It also removes a voter that has been down for longer than voterGoneAfter, if another node can vote
// instead, or if it was drained and votersKept remain.
//
// Each node's registration records whether the node is a voter (Member.VoterID). The choice of voters depends only on
// etcd's state, so a new leader continues the work of the old one.

const (
	autopilotInterval = 2 * time.Second
	voterGoneAfter    = time.Minute
	votersKept        = 3                // fewer survive no failure
	learnerTimeout    = time.Minute      // time for a learner to start and catch up; then another node is tried
	learnerRetryDelay = 10 * time.Minute // delay before a failed learner is tried again
)

// A candidate is the node that the autopilot has chosen as the next voter.
type candidate struct {
	Node    ring.NodeID `json:"node"`
	Member  string      `json:"member"`  // the node's etcd member id; see memberID
	Initial string      `json:"initial"` // all members of etcd, in the form of etcd's setting initial-cluster
}

// memberID formats an etcd member id for Member.VoterID. The value "0" (noVote) means that the node is not a voter.
func memberID(id uint64) string { return strconv.FormatUint(id, 16) }

const noVote = "0"

// electorate is the snapshot of cluster state from which the autopilot chooses voters.
type electorate struct {
	etcd           []*pb.Member
	nodes          []Member // sorted by node number
	maxVoters      int      // maximum number of voters
	twoNodeCluster bool     // the cluster began with two nodes and may keep two voters; others need an odd number
	leaving        func(Member) bool
	drained        func(Member) bool
	ready          func(Member) bool     // the node is up and eligible to become a voter
	recentlyReady  func(Member) bool     // the node is eligible, and was last seen alive at most voterGoneAfter ago
	up             func(*pb.Member) bool // the etcd member is healthy
	gone           func(*pb.Member) bool // the etcd member has been unhealthy for longer than voterGoneAfter
}

// A voterChange is one step towards the desired set of voters. At most one field is set.
type voterChange struct {
	remove  *pb.Member
	promote *pb.Member
	add     *Member
}

// next returns the next step, or the zero voterChange if there is nothing to do. etcd accepts a new learner only while
// all voters are up. So a voter that is down must be removed before its replacement can be added.
func (e *electorate) next() voterChange {
	var voters, down, leaving []*pb.Member
	for _, v := range e.etcd {
		m := e.owner(v)
		switch {
		case v.IsLearner && m != nil:
			return voterChange{promote: v}
		case v.IsLearner:
			return voterChange{} // the learner is still starting
		case m == nil:
			return voterChange{remove: v}
		}
		voters = append(voters, v)
		if !e.up(v) {
			down = append(down, v)
		}
		if e.leaving(*m) {
			leaving = append(leaving, v)
		}
	}
	wanted, spares := e.wantedVoters(len(voters)), e.spares(e.ready)
	// Count how many voters must be added to reach the next odd number. An even number gains nothing: four voters
	// survive only one failure, as three do.
	missing := 1
	if len(voters)%2 == 1 {
		missing = 2
	}
	for _, v := range down {
		m := *e.owner(v)
		dispensable := len(spares) > 0 || e.drained(m) && len(voters) > votersKept
		if e.leaving(m) || e.gone(v) && dispensable {
			return voterChange{remove: e.pickRemoval([]*pb.Member{v}, voters)}
		}
	}
	switch {
	case len(voters) > wanted:
		return voterChange{remove: cmp.Or(e.pickRemoval(leaving, voters), e.pickRemoval(voters, voters))}
	case len(down) > 0:
		return voterChange{}
	case len(leaving) > 0 && len(spares) > 0, len(voters) < wanted && len(spares) >= missing:
		return voterChange{add: &spares[0]}
	case len(leaving) > 0:
		return voterChange{remove: e.pickRemoval(leaving, voters)}
	case missing == 1 && len(voters) < wanted && len(e.spares(e.recentlyReady)) == 0 && !e.expectsSpare() && !(e.twoNodeCluster && len(voters) == 2):
		return voterChange{remove: e.pickRemoval(voters, voters)}
	}
	return voterChange{}
}

// expectsSpare reports whether a node was just removed from etcd, and will be a spare once it has noticed that.
func (e *electorate) expectsSpare() bool {
	return slices.ContainsFunc(e.nodes, func(m Member) bool {
		inEtcd := slices.ContainsFunc(e.etcd, func(v *pb.Member) bool { return memberID(v.ID) == m.VoterID })
		return m.VoterID != noVote && m.VoterID != "" && !inEtcd && !e.leaving(m) && e.recentlyReady(m)
	})
}

// pickRemoval chooses which of the voters in list should be removed first. It prefers a voter that is down, then the
// newest node. It returns nil if list is empty, or if the remaining voters would have no quorum.
func (e *electorate) pickRemoval(list, voters []*pb.Member) *pb.Member {
	if len(list) == 0 {
		return nil
	}
	first := slices.MinFunc(list, func(a, b *pb.Member) int {
		if e.up(a) != e.up(b) {
			return map[bool]int{false: -1, true: 1}[e.up(a)]
		}
		return cmp.Compare(e.owner(b).Node, e.owner(a).Node)
	})
	othersUp := 0
	for _, v := range voters {
		if v != first && e.up(v) {
			othersUp++
		}
	}
	if othersUp <= (len(voters)-1)/2 {
		return nil
	}
	return first
}

// owner returns the node that runs etcd member v. It returns nil if that node was removed or replaced, or has not yet
// recorded v's id in its registration.
func (e *electorate) owner(v *pb.Member) *Member {
	for i, m := range e.nodes {
		if m.VoterID == memberID(v.ID) || m.VoterID == "" && m.Name == v.Name {
			return &e.nodes[i]
		}
	}
	return nil
}

// wantedVoters returns how many voters there should be.
func (e *electorate) wantedVoters(current int) int {
	staying := 0
	for _, m := range e.nodes {
		if !e.leaving(m) {
			staying++
		}
	}
	if staying == 2 && current == 2 && e.twoNodeCluster {
		return 2
	}
	return oddAtMost(min(staying, e.maxVoters))
}

// spares returns the non-voting nodes that pass the given filter and are not leaving. Nodes in zones with fewer voters
// come first. Ties go to the lower node number.
func (e *electorate) spares(filter func(Member) bool) (list []Member) {
	zones := map[string]int{}
	for _, m := range e.nodes {
		if m.VoterID != noVote && m.Zone != "" {
			zones[m.Zone]++
		}
	}
	for _, m := range e.nodes {
		if m.VoterID == noVote && !e.leaving(m) && filter(m) {
			list = append(list, m)
		}
	}
	slices.SortStableFunc(list, func(a, b Member) int { return cmp.Compare(zones[a.Zone], zones[b.Zone]) })
	return list
}

// An autopilot holds the state that is kept between steps. Only the node that runs etcd's leader has one.
type autopilot struct {
	lastAlive    map[ring.NodeID]time.Time // when a node was last alive
	lastHealthy  map[uint64]time.Time      // when a member of etcd last answered
	failed       map[ring.NodeID]time.Time // when a node last ran out of time as a learner
	learner      string                    // etcd member id of the learner that is starting
	learnerSince time.Time                 // when that learner was first seen
}

// runAutopilot runs the autopilot while this node's etcd is the leader.
func (c *Cluster) runAutopilot(ctx context.Context) error {
	var p *autopilot
	for sleep.For(ctx, autopilotInterval) == nil {
		running := c.localEtcd().running()
		if running == nil || running.Server.Leader() != running.Server.MemberID() || corruptAlarm(running.Server) != nil {
			p = nil
			continue
		}
		if p == nil {
			p = &autopilot{lastAlive: map[ring.NodeID]time.Time{}, lastHealthy: map[uint64]time.Time{}, failed: map[ring.NodeID]time.Time{}}
		}
		if etcd, err := c.etcdClient(); err == nil {
			// Errors are expected, because etcd refuses membership changes for a few seconds after each change. The
			// next tick retries.
			_ = c.changeVoters(ctx, etcd, running.Server, p, time.Now())
		}
	}
	return nil
}

func (c *Cluster) changeVoters(ctx context.Context, etcd *clientv3.Client, leader *etcdserver.EtcdServer, p *autopilot, now time.Time) error {
	snap, _, err := c.readSnapshot(ctx, etcd)
	if err != nil {
		return err
	}
	e, err := c.electorate(ctx, etcd, snap, p, now)
	isOldRelease := func(m Member) bool { return m.isOldRelease() && !e.leaving(m) }
	if err != nil || slices.ContainsFunc(e.nodes, isOldRelease) {
		return err // estorajed's first release cannot handle voter changes, so wait until no node runs it
	}
	reqCtx, cancel := withTimeout(ctx)
	defer cancel()
	if learner := slices.IndexFunc(e.etcd, func(v *pb.Member) bool { return v.IsLearner }); learner >= 0 {
		if id := memberID(e.etcd[learner].ID); id != p.learner {
			p.learner, p.learnerSince = id, now
		} else if now.Sub(p.learnerSince) > learnerTimeout {
			p.markLearnerFailed(snap, now)
			_, err := etcd.MemberRemove(reqCtx, e.etcd[learner].ID)
			return err
		}
	}
	next := e.next()
	switch {
	case next.promote != nil:
		_, err = etcd.MemberPromote(reqCtx, next.promote.ID) // refused until the learner has caught up
	case next.remove != nil && next.remove.ID == uint64(leader.MemberID()):
		err = leader.TryTransferLeadershipOnShutdown() // the next leader removes this voter
	case next.remove != nil:
		_, err = etcd.MemberRemove(reqCtx, next.remove.ID)
	case next.add != nil:
		err = c.addLearner(reqCtx, etcd, snap, *next.add)
	}
	return err
}

// markLearnerFailed records in p.failed that the candidate did not become a voter in time.
func (p *autopilot) markLearnerFailed(snap keySnapshot, now time.Time) {
	if failed, err := snap.candidate(); err == nil && failed.Member == p.learner {
		p.failed[failed.Node] = now
	}
}

func (c *Cluster) electorate(ctx context.Context, etcd *clientv3.Client, snap keySnapshot, p *autopilot, now time.Time) (*electorate, error) {
	view, intent, err := snap.viewAndIntent()
	if err != nil {
		return nil, err
	}
	var founders []string
	if err := snap.decode(initialKey, &founders); err != nil {
		return nil, err
	}
	ctx, cancel := withTimeout(ctx)
	defer cancel()
	list, err := etcd.MemberList(ctx)
	if err != nil {
		return nil, err
	}
	keys, err := etcd.Get(ctx, alivePrefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil {
		return nil, err
	}
	alive := map[string]bool{}
	for _, kv := range keys.Kvs {
		alive[strings.TrimPrefix(string(kv.Key), alivePrefix)] = true
	}
	for _, m := range view.Members {
		if _, known := p.lastAlive[m.Node]; alive[m.Name] || !known {
			p.lastAlive[m.Node] = now
		}
	}
	healthy := map[string]bool{}
	for _, v := range c.monitor.status().voters {
		healthy[v.URL] = v.Healthy
	}
	up := func(v *pb.Member) bool { return len(v.ClientURLs) > 0 && healthy[v.ClientURLs[0]] }
	for _, v := range list.Members {
		if _, known := p.lastHealthy[v.ID]; up(v) || !known {
			p.lastHealthy[v.ID] = now
		}
	}
	maps.DeleteFunc(p.failed, func(_ ring.NodeID, failedAt time.Time) bool { return now.Sub(failedAt) > learnerRetryDelay })
	secured := c.votersUseTLS(view.Members)
	eligible := func(m Member) bool { return m.EtcdPeerPort != 0 && p.failed[m.Node].IsZero() && (m.TLS || !secured) }
	return &electorate{
		etcd: list.Members, nodes: view.Members, maxVoters: view.Settings.MaxVoters, twoNodeCluster: len(founders) == 2, up: up,
		leaving:       func(m Member) bool { return intent.Nodes[m.Name].Remove },
		drained:       intent.IsDraining,
		ready:         func(m Member) bool { return eligible(m) && alive[m.Name] },
		recentlyReady: func(m Member) bool { return eligible(m) && now.Sub(p.lastAlive[m.Node]) <= voterGoneAfter },
		gone:          func(v *pb.Member) bool { return now.Sub(p.lastHealthy[v.ID]) > voterGoneAfter },
	}, nil
}

// addLearner adds a node to etcd as a learner, and asks the node to start its etcd.
func (c *Cluster) addLearner(ctx context.Context, etcd *clientv3.Client, snap keySnapshot, m Member) error {
	members, err := snap.members()
	if err != nil {
		return err
	}
	r, err := etcd.MemberAddAsLearner(ctx, []string{Initial{m.Name, m.Host, m.EtcdPeerPort}.peerURL(c.votersUseTLS(members))})
	if err != nil {
		return err
	}
	var initial []string
	for _, v := range r.Members {
		name := v.Name
		if v.ID == r.Member.ID {
			name = m.Name
		}
		initial = append(initial, name+"="+v.PeerURLs[0])
	}
	chosen := candidate{Node: m.Node, Member: memberID(r.Member.ID), Initial: strings.Join(initial, ",")}
	return c.commit(ctx, etcd, snap.unchanged(candidateKey), clientv3.OpPut(candidateKey, mustMarshal(chosen)))
}
