package cluster

import (
	"context"
	"errors"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// A Policy is this node's copy of the cluster's tokens and rules. etcd only puts their changes in order.
type Policy interface {
	Held() bool // whether the cluster holds any
	Learn(record []byte)
}

// ErrUnconfirmed means that etcd may or may not have stored a change.
var ErrUnconfirmed = errors.New("etcd did not confirm the change, which may still take effect")

// UpdatePolicy stores the record that next returns, unless that is nil. Before each call of next, Config.Policy learns
// the stored record. No node joins or restarts between that call and the change. Errors: those of next, ErrUnconfirmed,
// and others after which nothing was changed.
func (c *Cluster) UpdatePolicy(ctx context.Context, next func(stored []byte, members []Member) ([]byte, error)) error {
	for range maxIntentAttempts {
		etcd, snap, err := c.connectAndRead(ctx)
		if s, _ := snap.settings(); err == nil && s != c.view().Settings {
			err = errOtherCluster
		}
		if err != nil {
			return fmt.Errorf("etcd does not answer (%w): 'estorajed status' says why", err)
		}
		members, err := snap.members()
		if err != nil {
			return err
		}
		record, err := next(c.learnPolicy(snap), members)
		if record == nil || err != nil {
			return err
		}
		revision, _ := snap.latestRevision()
		conditions := append(snap.unchanged(policyKey), clientv3.Compare(clientv3.ModRevision(memberPrefix), "<", revision+1).WithPrefix())
		switch err := c.commit(ctx, etcd, conditions, clientv3.OpPut(policyKey, string(record))); {
		case err == nil:
			c.config.Policy.Learn(record)
			c.compactPolicies(ctx, etcd, snap)
			return nil
		case !errors.Is(err, errConflict):
			return fmt.Errorf("%w: %w", ErrUnconfirmed, err)
		}
	}
	return errConflict
}

// compactEvery is the number of changes of the policy after which its old versions are dropped. Each is the whole text,
// so an hour's worth could fill etcd's database.
const compactEvery = 20

// compactPolicies drops what is older than the snapshot's policy, if that is due. After a failure, the next time does it.
func (c *Cluster) compactPolicies(ctx context.Context, etcd *clientv3.Client, snap keySnapshot) {
	if kv := snap[policyKey]; kv != nil && kv.Version%compactEvery == 0 {
		ctx, cancel := withTimeout(ctx)
		defer cancel()
		_, _ = etcd.Compact(ctx, kv.ModRevision)
	}
}

// learnPolicy passes the snapshot's record to Config.Policy, and returns it.
func (c *Cluster) learnPolicy(snap keySnapshot) (record []byte) {
	if kv := snap[policyKey]; kv != nil && c.config.Policy != nil {
		record = kv.Value
		c.config.Policy.Learn(record)
	}
	return record
}

// guarded returns the members with their guards. If the cluster holds the tokens, their token files guard nothing.
func (c *Cluster) guarded(members []Member) []Member {
	members = c.probes.complete(members)
	if c.config.Policy != nil && c.config.Policy.Held() {
		for i := range members {
			members[i].Guards.Tokens = false
		}
	}
	return members
}
