package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"
)

var errVotersDiffer = errors.New("two voters hold different data for the same revision")

// crossCheck compares the cluster state that one voter has sent with a second voter's, and raises the alarm CORRUPT if
// they differ. etcd's values have no checksums, and its own check runs only after a compaction, at most once an hour.
// Meanwhile a flipped bit could change an address, or tell a node that it was replaced.
//
// The state passes if no second voter answers, because a voter that is behind or down proves nothing.
func (c *Cluster) crossCheck(ctx context.Context, first *clientv3.GetResponse) error {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	request := &pb.RangeRequest{
		Key: []byte(agreedPrefix), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(agreedPrefix)), Revision: first.Header.Revision, Serializable: true,
	}
	voters := c.monitor.status().voters
	for _, i := range rand.Perm(len(voters)) { // so that each voter is compared sooner or later
		v := voters[i]
		if !v.Healthy || v.Damaged || v.id == first.Header.MemberId {
			continue
		}
		conn, err := c.monitor.conn(v.URL)
		if err != nil {
			continue
		}
		second, err := pb.NewKVClient(conn).Range(ctx, request)
		if err != nil || second.Header.ClusterId != first.Header.ClusterId {
			continue
		}
		if slices.EqualFunc(first.Kvs, second.Kvs, func(a, b *mvccpb.KeyValue) bool { return proto.Equal(a, b) }) {
			return nil
		}
		if old := c.oldReleases(); len(old) > 0 { // nobody would clear the alarm
			c.mu.Lock()
			c.state.votersDiffer = true
			c.mu.Unlock()
			return fmt.Errorf("%w; %s", errVotersDiffer, finishUpgrade(old))
		}
		// The alarm names no voter: etcd's leader finds out which one the majority contradicts.
		// If this request fails, the next read repeats it.
		_, _ = pb.NewMaintenanceClient(conn).Alarm(ctx, &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_CORRUPT})
		return errVotersDiffer
	}
	return nil
}
