package cluster

import (
	"context"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

func TestOnlyAVoterThatIsGoneMakesWayForARemoval(t *testing.T) {
	const watched, damaged = 2, 3
	for _, tc := range []struct {
		name    string
		health  string // of the watched voter, at polls that are 40 seconds apart
		named   uint64
		refusal error
		want    uint64
	}{
		{"it is gone, and the quorum needs the damaged voter", "---", damaged, rpctypes.ErrUnhealthy, watched},
		{"it has never started", "---", damaged, rpctypes.ErrMemberNotEnoughStarted, watched},
		{"it has just stopped, under an old alarm", "++++-", damaged, rpctypes.ErrUnhealthy, 0},
		{"it was back in between", "--+--", damaged, rpctypes.ErrUnhealthy, 0},
		{"it is back", "---+", damaged, rpctypes.ErrUnhealthy, 0},
		{"the removal timed out", "---", damaged, context.DeadlineExceeded, 0},
		{"etcd timed out", "---", damaged, rpctypes.ErrTimeout, 0},
		{"a majority must tell which voter is damaged", "---", 0, rpctypes.ErrUnhealthy, 0},
	} {
		var down downtimes
		now := time.Now()
		for _, health := range tc.health {
			now = now.Add(40 * time.Second)
			down = down.updated([]Voter{{id: 1, Healthy: true}, {id: watched, Healthy: health == '+'}, {id: damaged, Healthy: true}}, now)
		}
		if got := down.obstacle(&pb.AlarmMember{MemberID: tc.named}, tc.refusal, now); got != tc.want {
			t.Errorf("%s: voter %d is removed, want %d", tc.name, got, tc.want)
		}
	}
}
