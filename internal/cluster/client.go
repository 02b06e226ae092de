package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/estorajed/estorajed/internal/access/security"
)

// Limits for requests to etcd.
const (
	etcdTimeout   = 5 * time.Second  // timeout of one request; long enough to outlast an election
	pingPeriod    = 10 * time.Second // the shortest keepalive interval that gRPC allows
	pingTimeout   = 3 * time.Second
	retryDelay    = 300 * time.Millisecond
	retryDelayMax = 3 * time.Second
)

var errNoVoter = errors.New("no voter is known yet")

// etcdClient returns the etcd client, creating it if necessary. It returns errNoVoter until a voter (a node that runs
// etcd) is known. The client uses only the voters that were healthy at the last poll. An unhealthy voter may hang, and
// would then block a request until the timeout, or until gRPC's keepalive fails. If no voter was healthy, the client
// uses all of them.
func (c *Cluster) etcdClient() (*clientv3.Client, error) {
	urls := c.monitor.urls()
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.stopped:
		return nil, context.Canceled
	case c.client == nil && len(urls) == 0:
		return nil, errNoVoter
	case c.client == nil:
		client, err := newClient(urls, c.config.Network, c.log)
		if err != nil {
			return nil, err
		}
		c.client = client
	case len(urls) > 0 && !slices.Equal(urls, c.client.Endpoints()):
		c.client.SetEndpoints(urls...)
	}
	return c.client, nil
}

// newClient returns a client whose endpoints may be changed at any time. SetEndpoints has a data race with gRPC when a
// connection leaves the idle state. So newClient connects at once and disables the idle timeout.
func newClient(urls []string, n *security.Network, log *zap.Logger) (*clientv3.Client, error) {
	client, err := clientv3.New(clientv3.Config{
		Endpoints: urls, DialKeepAliveTime: pingPeriod, DialKeepAliveTimeout: pingTimeout,
		DialOptions: append(dialOptions(n), grpc.WithIdleTimeout(0)),
		// Log only errors: the client's warnings concern failures that are retried or returned anyway.
		Logger: log.WithOptions(zap.IncreaseLevel(zap.ErrorLevel)),
	})
	if err != nil {
		return nil, err
	}
	client.ActiveConnection().Connect()
	return client, nil
}

// withTimeout limits the time of one request. The returned context also requires a leader: a voter that knows no leader
// refuses the request at once, and the client tries another voter.
func withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(clientv3.WithRequireLeader(ctx), etcdTimeout)
}

// connectAndRead returns the etcd client, and the state that a change is based on.
func (c *Cluster) connectAndRead(ctx context.Context) (*clientv3.Client, keySnapshot, error) {
	etcd, err := c.etcdClient()
	if err != nil {
		return nil, nil, err
	}
	snap, _, err := c.readSnapshot(ctx, etcd)
	return etcd, snap, err
}

// readSnapshot does a linearizable read of all cluster state in etcd. The returned header holds etcd's cluster id and
// the revision.
func (c *Cluster) readSnapshot(ctx context.Context, etcd *clientv3.Client) (keySnapshot, *pb.ResponseHeader, error) {
	ctx, cancel := withTimeout(ctx)
	defer cancel()
	r, err := etcd.Get(ctx, agreedPrefix, clientv3.WithPrefix())
	if err != nil {
		return nil, nil, err
	}
	if err := c.monitor.checkClusterID(r.Header.ClusterId); err != nil {
		return nil, nil, err
	}
	if err := c.crossCheck(ctx, r); err != nil {
		return nil, nil, err
	}
	snap := keySnapshot{}
	for _, kv := range r.Kvs {
		snap[string(kv.Key)] = kv
	}
	return snap, r.Header, nil
}

// describeOutage tells the operator what this node waits for: a majority of the voters, or an answer from etcd.
func (c *Cluster) describeOutage(err error) string {
	var healthy, unhealthy []string
	for _, v := range c.monitor.status().voters {
		if v.Healthy {
			healthy = append(healthy, v.Name)
		} else {
			unhealthy = append(unhealthy, v.Name)
		}
	}
	if len(unhealthy) > 0 {
		return fmt.Sprintf("a majority of the voters: %d of %d answer (unhealthy: %s)", len(healthy), len(healthy)+len(unhealthy), strings.Join(unhealthy, ", "))
	}
	return fmt.Sprintf("etcd: %v", err)
}
