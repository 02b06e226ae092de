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
)

// errNotMember means that this node's etcd stopped because it was removed from the etcd cluster.
var errNotMember = errors.New("etcd ended by itself: this node is no longer an etcd member")

// own returns the supervisor of this node's etcd, or nil if the node does not vote.
func (c *Cluster) own() *supervisor { return c.supervisor.Load() }

// vote returns the value for this node's Member.Vote: its etcd member id, or noVote if it is not a voter. While a
// voter's etcd is down, the id is not available, so the result is prevVote.
func (c *Cluster) vote(prevVote string) string {
	own := c.own()
	if own == nil {
		return noVote
	}
	if running := own.running(); running != nil {
		return memberID(uint64(running.Server.MemberID()))
	}
	return prevVote
}

// registerVote updates this node's registration after the node has become a voter, or has stopped being one.
func (c *Cluster) registerVote(ctx context.Context, etcd *clientv3.Client) {
	self, known := c.self()
	if !known || self.Vote == c.vote(self.Vote) {
		return
	}
	if a, _, err := c.read(ctx, etcd); err == nil {
		_, _ = c.confirm(ctx, etcd, a) // after an error, the next poll tries again
	}
}

// self returns this node's registration.
func (c *Cluster) self() (Member, bool) {
	members := c.view().Members
	at := slices.IndexFunc(members, func(m Member) bool { return m.Name == c.config.Name })
	if at < 0 {
		return Member{}, false
	}
	return members[at], true
}

// followVoters starts this node's etcd when the autopilot (autopilot.go) chooses the node as a voter. It removes etcd's
// files after the node has been removed from the voters.
func (c *Cluster) followVoters(ctx context.Context) error {
	for pause(ctx, votersPeriod) == nil {
		etcd, err := c.etcd()
		if err != nil {
			continue
		}
		if own := c.own(); own == nil {
			err = c.beginToVote(ctx, etcd)
		} else if own.expelled.Load() {
			err = c.ceaseToVote(ctx, etcd, own)
		}
		if err != nil && ctx.Err() == nil {
			c.log.Warn("this node cannot start or stop voting yet", zap.Error(err))
		}
	}
	return nil
}

func (c *Cluster) beginToVote(ctx context.Context, etcd *clientv3.Client) error {
	self, known := c.self()
	wanted := c.wantedCandidate()
	if !known || wanted.Node != self.Node {
		return nil
	}
	member, err := findMember(ctx, etcd, wanted.Member)
	// The autopilot's choice is stale if the etcd member was removed or has already started. A member has a name only
	// once it has started.
	if err != nil || member == nil || member.Name != "" {
		return err
	}
	ports, err := openPorts(ctx, c.config)
	if err != nil {
		return err
	}
	if err := os.RemoveAll(filepath.Join(c.config.Dir, "member")); err != nil { // an interrupted attempt may have left files
		ports.close()
		return err
	}
	s := newSupervisor(c, ports)
	s.joinMembers = wanted.Initial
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

// ceaseToVote removes the files of this node's etcd, once the voters confirm that this node is no longer an etcd
// member.
func (c *Cluster) ceaseToVote(ctx context.Context, etcd *clientv3.Client, own *supervisor) error {
	member, err := findMember(ctx, etcd, own.member())
	if err != nil {
		return err
	}
	if member != nil {
		own.expelled.Store(false)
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
	own.stop()
	if err := os.RemoveAll(filepath.Join(c.config.Dir, "member")); err != nil {
		return err
	}
	c.supervisor.Store(nil)
	c.notifyVoterChange(false)
	return nil
}

func (c *Cluster) notifyVoterChange(votes bool) {
	if c.config.Events.Votes != nil {
		c.config.Events.Votes(votes)
	}
}

// member returns the member id of this node's etcd, or noVote if etcd has not started.
func (s *supervisor) member() string {
	if server := s.server(); server != nil {
		if etcd := server.now().etcd; etcd != nil {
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
