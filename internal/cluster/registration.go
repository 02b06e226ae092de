package cluster

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/estorajed/estorajed/internal/base/release"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// register stores this node's Member record in etcd, with a unique node number. The same transaction updates the
// counter at numberKey, so no number is assigned twice. A node that joins under an existing member's name replaces that
// member; see Cluster.replacePredecessor.
func (c *Cluster) register(ctx context.Context, etcd *clientv3.Client, snap keySnapshot) (changed bool, err error) {
	old, kv, err := snap.member(c.config.Name)
	if err != nil {
		return false, err
	}
	if c.config.isJoining() {
		members, err := snap.members()
		if err != nil {
			return false, err
		}
		c.learnPolicy(snap)
		c.probes.ask(ctx, members, c.config.Certificates)
		if err := checkGuards(c.config.Self, c.guarded(members)); err != nil {
			return false, err
		}
		if err := c.awaitReached(ctx); err != nil {
			return false, err
		}
	}
	isSuccessor := kv != nil && c.config.isJoining() && old.Directory != c.config.Self.Directory
	if kv != nil && !isSuccessor {
		return c.renewRegistration(ctx, etcd, snap, old)
	}
	if c.config.isJoining() {
		members, err := snap.members()
		if err != nil {
			return false, err
		}
		for _, m := range members {
			if m.Level < release.Moves && m.Name != c.config.Name {
				c.setWaiting("waiting for %s to be upgraded, as its version cannot give partitions to a node that joins", m.Name)
				return false, errWaiting
			}
		}
	}
	counter := snap[numberKey]
	if counter == nil {
		return false, errIncomplete
	}
	number, err := strconv.ParseUint(string(counter.Value), 10, 32)
	if err != nil {
		return false, fmt.Errorf("etcd key %s: %w", numberKey, err)
	}
	self := c.config.Self
	self.Joined, self.VoterID = c.config.isJoining() || snap.joinedLater(self.Name), c.voterID("")
	if self.Node == 0 { // a node that has run standalone already has a number, and keeps it; see Cluster.propose
		number++
		self.Node = ring.NodeID(number)
	}
	key := memberPrefix + self.Name
	conditions := snap.unchanged(numberKey, key, policyKey) // a drop of the policy changes which guards a node needs
	changes := []clientv3.Op{clientv3.OpPut(numberKey, strconv.FormatUint(number, 10)), clientv3.OpPut(key, mustMarshal(self))}
	if isSuccessor {
		return true, c.replacePredecessor(ctx, etcd, snap, old, conditions, changes)
	}
	err = c.commit(ctx, etcd, conditions, changes...)
	if errors.Is(err, errConflict) {
		err = nil // another node has registered at the same time, so this one tries again
	}
	return true, err
}

// renewRegistration updates this node's registration: its address, its version and its count of starts.
func (c *Cluster) renewRegistration(ctx context.Context, etcd *clientv3.Client, snap keySnapshot, old Member) (changed bool, err error) {
	self, err := old.renewed(c.config.Self, c.config.RejoinHint)
	self.Joined, self.VoterID = old.Joined || snap.joinedLater(self.Name), c.voterID(old.VoterID)
	if err != nil || self == old {
		return false, err
	}
	key := memberPrefix + self.Name
	return true, c.commit(ctx, etcd, snap.unchanged(key), clientv3.OpPut(key, mustMarshal(self)))
}

// renewed returns the registration that replaces m after a restart. The argument self is the node's current
// description of itself. renewed fails if the node uses a different data directory, or an older copy of the registered
// directory.
func (m Member) renewed(self Member, rejoinHint string) (Member, error) {
	switch {
	case m.Directory != self.Directory || self.Node != 0 && self.Node != m.Node:
		return m, wrongDirectoryError(m.Name)
	case m.Start > self.Start:
		return m, refuse("the data directory of %s is an older copy: its start number is %d, but the cluster has recorded %d: restore the newest copy; if that is lost, %s", m.Name, self.Start, m.Start, rejoinHint)
	}
	self.Node = m.Node
	return self, nil
}

// wrongDirectoryError returns the *RefusalError for a node that registered with a different data directory.
func wrongDirectoryError(name string) error {
	return refuse("%s is registered with a different data directory, and the given directory is empty or belongs to another node: restore its original directory; if that is lost, %s", name, RejoinHint(name, false))
}

// RejoinHint says how a node becomes a member again without its data directory. It is appended to error messages.
func RejoinHint(name string, needsInvitation bool) string {
	if needsInvitation {
		return fmt.Sprintf("run 'sudo estorajed invite %s' on another node, and the line that it prints here, with an empty data directory", name)
	}
	return "start the node with -add and an empty directory: the node then rejoins under its old name"
}

// confirmRegistration checks that the cluster settings in etcd match this node's stored settings. It also checks that
// this node is still registered, with its current data directory. Then it updates the registration.
func (c *Cluster) confirmRegistration(ctx context.Context, etcd *clientv3.Client, snap keySnapshot) (changed bool, err error) {
	s, err := snap.settings()
	if errors.Is(err, errIncomplete) {
		return false, errOtherCluster // etcd has no settings, so it belongs to another cluster
	}
	if err != nil {
		return false, err
	}
	if known := c.view(); known.Settings != s {
		return false, errOtherCluster
	}
	if err := c.checkMembership(snap); err != nil {
		return false, err
	}
	old, _, err := snap.member(c.config.Name)
	if err != nil {
		return false, err
	}
	return c.renewRegistration(ctx, etcd, snap, old)
}
