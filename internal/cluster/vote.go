package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// errNotMember means that this node's etcd stopped by itself. The likely cause is its removal from the etcd cluster.
// stopVoting checks that guess. If the node was not removed, stopVoting reports errNotMember as a permanent failure.
var errNotMember = errors.New("etcd ended by itself: this node is no longer an etcd member")

// localEtcd returns the supervisor of this node's etcd, or nil if the node is not a voter. Only voters run etcd.
func (c *Cluster) localEtcd() *supervisor { return c.supervisor.Load() }

// voterID returns the value for this node's Member.VoterID: its etcd member id, or noVote if it is not a voter. While
// this node's etcd is down, the id is not available, so voterID returns prevVote, the value registered earlier.
func (c *Cluster) voterID(prevVote string) string {
	sup := c.localEtcd()
	if sup == nil {
		return noVote
	}
	if embedded := sup.running(); embedded != nil {
		return memberID(uint64(embedded.Server.MemberID()))
	}
	return prevVote
}

// registerVote updates this node's registration after the node has become a voter, or has stopped being one.
func (c *Cluster) registerVote(ctx context.Context, etcd *clientv3.Client) {
	self, known := c.self()
	if !known || self.VoterID == c.voterID(self.VoterID) {
		return
	}
	if snap, _, err := c.readSnapshot(ctx, etcd); err == nil {
		_, _ = c.confirmRegistration(ctx, etcd, snap) // after an error, the next poll tries again
	}
}

// self returns this node's registration.
func (c *Cluster) self() (Member, bool) {
	members := c.view().Members
	i := slices.IndexFunc(members, func(m Member) bool { return m.Name == c.config.Name })
	if i < 0 {
		return Member{}, false
	}
	return members[i], true
}

// AwaitedVote says why this node still waits for etcd after its start, or returns "". up has the members that run.
func (c *Cluster) AwaitedVote(up []ring.NodeID) string {
	view, intent, candidates := c.view(), c.Intent(), 0
	for _, m := range view.Members {
		if slices.Contains(up, m.Node) && !intent.Nodes[m.Name].Remove {
			candidates++
		}
	}
	self, _ := c.self()
	return c.Status().awaitedVote(self, &view, oddAtMost(min(candidates, view.Settings.MaxVoters)))
}

// awaitedVote lets a node without a vote wait until etcd has the wanted voters, since it may be chosen next.
func (s Status) awaitedVote(self Member, view *View, wanted int) string {
	if !s.Connected || !s.HasLeader {
		if !s.Starting && !self.Votes() && len(view.voters()) >= wanted {
			return "" // the outage is not this node's
		}
		return "this node does not reach a leader of etcd"
	}
	seated := 0
	for _, v := range s.Voters {
		switch id := memberID(v.id); {
		case v.id == 0:
			return "this node has not read etcd's list of voters yet"
		case id == self.VoterID && !v.Healthy:
			return "this node's etcd is not healthy"
		case id == self.VoterID && len(s.Voters) < min(wanted, votersKept) && len(s.OldReleases) == 0:
			return "etcd is still adding its voters, and survives no failure yet"
		case id == self.VoterID:
			return ""
		case slices.ContainsFunc(view.Members, func(m Member) bool { return m.VoterID == id }):
			seated++
		}
	}
	if wanted = max(wanted, len(s.Voters)); seated < wanted && len(s.OldReleases) == 0 {
		return fmt.Sprintf("this node has no vote yet, and etcd has only %d of %d voters", seated, wanted)
	}
	return ""
}

// followAutopilot carries out the decisions of the autopilot (autopilot.go), which chooses the voters. It starts this
// node's etcd when the node is chosen. It deletes etcd's files after the node has been removed from the voters.
func (c *Cluster) followAutopilot(ctx context.Context) error {
	for sleep.For(ctx, autopilotInterval) == nil {
		etcd, err := c.etcdClient()
		if err != nil {
			continue
		}
		if sup := c.localEtcd(); sup == nil {
			c.forgetLostFiles()
			err = c.startVoting(ctx, etcd)
		} else if sup.expelled.Load() {
			err = c.stopVoting(ctx, etcd, sup)
		}
		if err != nil && ctx.Err() == nil {
			c.log.Warn("this node cannot start or stop voting yet", zap.Error(err))
		}
	}
	return nil
}

// forgetLostFiles ends the report that etcd's files are gone, once etcd no longer counts on this node. After a rescue,
// all nodes but one start without these files.
func (c *Cluster) forgetLostFiles() {
	voters := c.monitor.status().voters
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.state.connected && !slices.ContainsFunc(voters, func(v Voter) bool { return v.Name == c.config.Name }) {
		c.state.failed, c.state.failedPermanently = nil, false
	}
}

func (c *Cluster) startVoting(ctx context.Context, etcd *clientv3.Client) error {
	self, known := c.self()
	chosen := c.wantedCandidate()
	if !known || chosen.Node != self.Node {
		return nil
	}
	member, err := findMember(ctx, etcd, chosen.Member)
	// The autopilot's choice is stale if the etcd member was removed or has already started. A member has a name only
	// once it has started.
	if err != nil || member == nil || member.Name != "" {
		return err
	}
	ports, err := openPorts(ctx, c.config)
	if err != nil {
		return err
	}
	if err := os.RemoveAll(filepath.Join(c.config.Dir, "member")); err != nil { // files of an interrupted attempt
		ports.close()
		return err
	}
	s := newSupervisor(c, ports)
	s.joinMembers = chosen.Initial
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopped {
		ports.close()
		return nil
	}
	c.supervisor.Store(s)
	s.start()
	c.notifyVoterChange(true)
	return nil
}

// stopVoting removes the files of this node's etcd, once the voters confirm that this node is no longer an etcd
// member.
func (c *Cluster) stopVoting(ctx context.Context, etcd *clientv3.Client, sup *supervisor) error {
	member, err := findMember(ctx, etcd, sup.etcdMemberID())
	if err != nil {
		return err
	}
	if member != nil {
		sup.expelled.Store(false)
		c.etcdFailed(errNotMember, 0)
		return nil
	}
	locked, err := findLocked(c.config.Dir)
	if err != nil {
		return err
	}
	if locked != "" {
		return fmt.Errorf("%s is still in use", locked)
	}
	sup.stop()
	if err := os.RemoveAll(filepath.Join(c.config.Dir, "member")); err != nil {
		return err
	}
	c.supervisor.Store(nil)
	c.notifyVoterChange(false)
	return nil
}

func (c *Cluster) notifyVoterChange(isVoter bool) {
	if c.config.Events.VoterChanged != nil {
		c.config.Events.VoterChanged(isVoter)
	}
}

// etcdMemberID returns the member id of this node's etcd, or noVote if etcd has not started.
func (s *supervisor) etcdMemberID() string {
	if server := s.server(); server != nil {
		if etcd := server.currentState().etcd; etcd != nil {
			return memberID(uint64(etcd.Server.MemberID()))
		}
	}
	return noVote
}

// findMember returns the member of etcd with that id, or nil if there is none.
func findMember(ctx context.Context, etcd *clientv3.Client, id string) (*pb.Member, error) {
	ctx, cancel := withTimeout(ctx)
	defer cancel()
	list, err := etcd.MemberList(ctx)
	if err != nil {
		return nil, err
	}
	for _, m := range list.Members {
		if memberID(m.ID) == id {
			return m, nil
		}
	}
	return nil, nil
}
