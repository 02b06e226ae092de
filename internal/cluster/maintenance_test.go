package cluster

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func TestCorruptionAlarmIsNotCleared(t *testing.T) {
	etcd := &fakeAlarms{active: []*pb.AlarmMember{
		{MemberID: 1, Alarm: pb.AlarmType_NOSPACE},
		{MemberID: 2, Alarm: pb.AlarmType_CORRUPT},
		{MemberID: 3, Alarm: pb.AlarmType_NOSPACE},
	}}
	if err := clearQuotaAlarms(t.Context(), etcd); err != nil || !slices.Equal(etcd.cleared, []uint64{1, 3}) {
		t.Errorf("cleared the alarms of the members %v (%v), want 1 and 3", etcd.cleared, err)
	}
}

type fakeAlarms struct {
	clientv3.Maintenance
	active  []*pb.AlarmMember
	cleared []uint64 // member IDs
}

func (f *fakeAlarms) AlarmList(context.Context) (*clientv3.AlarmResponse, error) {
	return &clientv3.AlarmResponse{Alarms: f.active}, nil
}

func (f *fakeAlarms) AlarmDisarm(_ context.Context, alarm *clientv3.AlarmMember) (*clientv3.AlarmResponse, error) {
	f.cleared = append(f.cleared, alarm.MemberID)
	return &clientv3.AlarmResponse{}, nil
}

func TestRevokingALeaseCannotBlockShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		began := time.Now()
		revokeLease(ctx, unreachableLeases{}, 1)
		if took := time.Since(began); took != revokeTimeout {
			t.Errorf("gave up after %v, want %v", took, revokeTimeout)
		}
	})
}

type unreachableLeases struct{ clientv3.Lease }

func (unreachableLeases) Revoke(ctx context.Context, _ clientv3.LeaseID) (*clientv3.LeaseRevokeResponse, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}
