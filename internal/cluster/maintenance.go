package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"

	"github.com/estorajed/estorajed/internal/base/sleep"
)

// Thresholds and timing of defragmentation. etcd compacts its database automatically, but that only frees pages inside
// the file. Defragmentation returns these pages to the file system.
const (
	maintenancePeriod = 10 * time.Minute
	wasteMin          = 32 << 20 // defragment only if at least this many bytes are unused
	wasteDivisor      = 2        // defragment only if at least 1/wasteDivisor of the file is unused
	defragTimeout     = time.Minute
	reclaimRetryDelay = 30 * time.Second // delay after a failed reclaimSpace
	compactTimeout    = 10 * time.Second // longest wait for one voter to drop the old revisions
)

// maintain defragments this node's etcd when that frees enough space. An etcd serves no requests during
// defragmentation, so the voters (the nodes that run etcd) defragment one at a time.
func (c *Cluster) maintain(ctx context.Context) error {
	for {
		if sleep.For(ctx, maintenancePeriod) != nil {
			return nil
		}
		embedded := c.localEtcd().running()
		if embedded == nil {
			continue
		}
		if needsDefrag(embedded.Server.Backend().Size(), embedded.Server.Backend().SizeInUse()) {
			c.defragment(ctx, embedded)
		}
		preallocate(c.config.Dir) // defragmentation makes a new file, whose disk space is not allocated yet
	}
}

func needsDefrag(size, used int64) bool {
	return size-used >= wasteMin && (size-used)*wasteDivisor >= size
}

// defragment defragments etcd's database if all voters are healthy, and no other voter is defragmenting.
func (c *Cluster) defragment(ctx context.Context, embedded *embed.Etcd) {
	for _, v := range c.monitor.status().voters {
		if !v.Healthy {
			return
		}
	}
	etcd, err := c.etcdClient()
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, defragTimeout)
	defer cancel()
	lease, err := etcd.Grant(ctx, int64(defragTimeout/time.Second))
	if err != nil {
		return
	}
	defer revokeLease(ctx, etcd, lease.ID)
	r, err := etcd.Txn(ctx).If(absent(defragKey)).Then(clientv3.OpPut(defragKey, c.config.Name, clientv3.WithLease(lease.ID))).Commit()
	if err != nil || !r.Succeeded {
		return
	}
	before := embedded.Server.Backend().Size()
	err = embedded.Server.Backend().Defrag()
	if c.config.Events.Defragmented != nil {
		c.config.Events.Defragmented(before, embedded.Server.Backend().Size(), err)
	}
}

// watchQuota makes etcd accept changes again after its database reached the quota. Only one node should free the space.
// A lock in etcd cannot select that node, because a full etcd accepts no writes. So the node that runs etcd's leader
// does the work.
func (c *Cluster) watchQuota(ctx context.Context) error {
	wasFull := false
	for {
		if sleep.For(ctx, pollPeriod) != nil {
			return nil
		}
		if c.localEtcd() == nil {
			continue // only voters report a full database
		}
		full := c.monitor.status().full
		if full && !wasFull && c.config.Events.Full != nil {
			c.config.Events.Full()
		}
		if !full && wasFull && c.config.Events.SpaceReclaimed != nil {
			c.config.Events.SpaceReclaimed(nil)
		}
		wasFull = full
		embedded := c.localEtcd().running()
		if !full || embedded == nil || embedded.Server.Leader() != embedded.Server.MemberID() {
			continue
		}
		err := c.reclaimSpace(ctx)
		if err != nil && ctx.Err() == nil && c.config.Events.SpaceReclaimed != nil {
			c.config.Events.SpaceReclaimed(err)
		}
		if err != nil && sleep.For(ctx, reclaimRetryDelay) != nil {
			return nil
		}
	}
}

// reclaimSpace drops all old revisions, defragments the voters one after the other, and clears etcd's NOSPACE alarm. It
// also tries the voters that missed the last poll, and skips those that do not answer now. A skipped voter raises the
// alarm again if it comes back with a database that is too large.
func (c *Cluster) reclaimSpace(ctx context.Context) error {
	etcd, err := c.etcdClient()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, defragTimeout)
	defer cancel()
	_, header, err := c.readSnapshot(ctx, etcd)
	if err != nil {
		return err
	}
	if _, err := etcd.Compact(ctx, header.Revision, clientv3.WithCompactPhysical()); err != nil && !errors.Is(err, rpctypes.ErrCompacted) {
		return fmt.Errorf("compact: %w", err)
	}
	for _, v := range c.monitor.status().voters {
		if v.URL == "" || v.foreign || v.Damaged {
			continue
		}
		if err := c.shrinkVoter(ctx, v.URL, header.Revision); err != nil {
			return fmt.Errorf("defragment %s: %w", v.URL, err)
		}
	}
	return clearQuotaAlarms(ctx, etcd)
}

// shrinkVoter defragments a voter once it has finished the compaction at the given revision. Before that, its file
// still holds the old revisions, and cannot shrink. A voter that does not finish in time is skipped.
//
// A physical Compact waits only for the voter that serves it. If it is repeated at another voter, that one refuses it,
// but not before its own compaction is done.
func (c *Cluster) shrinkVoter(ctx context.Context, url string, revision int64) error {
	conn, err := c.monitor.conn(url) // the etcd client's own Defragment method races with SetEndpoints
	if err != nil {
		return err
	}
	wait, cancel := context.WithTimeout(ctx, compactTimeout)
	defer cancel()
	_, err = pb.NewKVClient(conn).Compact(wait, &pb.CompactionRequest{Revision: revision, Physical: true})
	if !errors.Is(rpctypes.Error(err), rpctypes.ErrCompacted) {
		return nil
	}
	_, err = pb.NewMaintenanceClient(conn).Defragment(ctx, &pb.DefragmentRequest{})
	return err
}

// clearQuotaAlarms clears the NOSPACE alarms of all voters. Other alarms stay, because free space does not fix them.
func clearQuotaAlarms(ctx context.Context, etcd clientv3.Maintenance) error {
	list, err := etcd.AlarmList(ctx)
	if err != nil {
		return err
	}
	for _, alarm := range list.Alarms {
		if alarm.Alarm != pb.AlarmType_NOSPACE {
			continue
		}
		if _, err := etcd.AlarmDisarm(ctx, (*clientv3.AlarmMember)(alarm)); err != nil {
			return err
		}
	}
	return nil
}
