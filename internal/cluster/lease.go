package cluster

import (
	"context"
	"errors"
	"strconv"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/estorajed/estorajed/internal/base/sleep"
)

// Each node shows that it is alive by keeping a leased key in etcd, under alivePrefix. The key disappears if the lease
// is not renewed within leaseTTL. leaseTTL must be longer than an etcd election, during which no lease can be renewed.
const leaseTTL = 10 * time.Second

const (
	leaseRetryDelay = time.Second // delay between attempts to get a lease
	revokeTimeout   = time.Second // timeout for revoking the lease at shutdown
	renewPeriod     = 3 * time.Second
	renewTimeout    = 1500 * time.Millisecond // timeout of one renewal; three attempts fit before the lease expires
)

// keepAlive maintains this node's leased key in etcd until ctx ends. If the lease is lost, keepAlive takes a new one.
func (c *Cluster) keepAlive(ctx context.Context) error {
	for {
		err := c.holdLease(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if !errors.Is(err, errNoVoter) {
			c.leaseLost(err)
		}
		if sleep.For(ctx, leaseRetryDelay) != nil {
			return nil
		}
	}
}

// holdLease takes a lease and renews it until it is lost, or until ctx ends. When ctx ends, holdLease revokes the
// lease, so that nobody has to wait for it to expire.
func (c *Cluster) holdLease(ctx context.Context) error {
	if !c.monitor.hasClusterID() {
		return errNoVoter
	}
	etcd, err := c.etcdClient()
	if err != nil {
		return err
	}
	id, err := c.takeLease(ctx, etcd)
	if err != nil {
		return err
	}
	for expiry := time.Now().Add(leaseTTL); sleep.For(ctx, renewPeriod) == nil; {
		if expiry, err = c.renewBefore(ctx, id, expiry); err != nil {
			return err
		}
	}
	revokeLease(ctx, etcd, id)
	return ctx.Err()
}

// revokeLease tries to revoke a lease, even if ctx has ended. A failure is harmless, because the lease expires anyway.
func revokeLease(ctx context.Context, etcd clientv3.Lease, id clientv3.LeaseID) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), revokeTimeout)
	defer cancel()
	_, _ = etcd.Revoke(ctx, id)
}

// renewBefore renews a lease that expires at the given time, and returns the new time of expiry. It tries again until
// the lease expires, or until ctx ends.
func (c *Cluster) renewBefore(ctx context.Context, id clientv3.LeaseID, expiry time.Time) (time.Time, error) {
	for {
		ttl, err := c.renewLease(ctx, id)
		if err == nil {
			expiry = time.Now().Add(ttl)
			c.leaseHeld(expiry)
			return expiry, nil
		}
		if errors.Is(err, errOtherCluster) || errors.Is(err, rpctypes.ErrLeaseNotFound) || time.Now().After(expiry) {
			return expiry, err
		}
		if sleep.For(ctx, retryDelay) != nil {
			return expiry, nil
		}
	}
}

// renewLease renews the lease with a single request. It avoids the etcd client's KeepAlive method, which sends all
// renewals over one stream to one etcd server. If that server hung, the lease would expire before gRPC noticed.
func (c *Cluster) renewLease(ctx context.Context, id clientv3.LeaseID) (time.Duration, error) {
	etcd, err := c.etcdClient()
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(clientv3.WithRequireLeader(ctx), renewTimeout)
	defer cancel()
	r, err := etcd.KeepAliveOnce(ctx, id)
	if err != nil {
		return 0, err
	}
	return time.Duration(r.TTL) * time.Second, c.monitor.checkClusterID(r.ClusterId)
}

// takeLease takes a lease and puts this node's key under alivePrefix.
func (c *Cluster) takeLease(ctx context.Context, etcd *clientv3.Client) (clientv3.LeaseID, error) {
	ctx, cancel := withTimeout(ctx)
	defer cancel()
	lease, err := etcd.Grant(ctx, int64(leaseTTL/time.Second))
	if err != nil {
		return 0, err
	}
	r, err := etcd.Put(ctx, alivePrefix+c.config.Name, strconv.FormatUint(c.config.Self.Start, 10), clientv3.WithLease(lease.ID))
	if err != nil {
		return 0, err
	}
	if err := errors.Join(c.monitor.checkClusterID(lease.ClusterId), c.monitor.checkClusterID(r.Header.ClusterId)); err != nil {
		return 0, err
	}
	c.leaseHeld(time.Now().Add(leaseTTL))
	return lease.ID, nil
}
