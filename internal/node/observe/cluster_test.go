package observe_test

import (
	"errors"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/node/observe"
)

func TestClusterEventsAreLogged(t *testing.T) {
	failure := errors.New("input/output error")
	log := &logBuffer{}
	e := newLoggingObserver(t, observe.NewMetrics(observe.Build{}), log, "info").ClusterEvents()
	for _, tc := range []struct {
		emit func()
		line string
	}{
		{func() { e.Log("warn", "peer became inactive", []any{"peer", 1}) }, "etcd warns"},
		{func() { e.Log("fatal", "failed to save", nil) }, "etcd reports an error"},
		{func() { e.Failed(failure, time.Minute) }, "this node's etcd does not run; keys are served, and the other voters continue without it; fix the cause, and etcd will restart automatically"},
		{func() { e.Recovered(3) }, "this node's etcd runs again"},
		{func() { e.FailedPermanently(failure) }, "this node's etcd has failed and stays down until the node is restarted; keys are served, and the other voters continue without it"},
		{func() { e.WatchLost(failure) }, "etcd does not answer, so membership and the ring cannot change; keys are still served; make sure that a majority of the voters is healthy"},
		{func() { e.LeaseLost(failure) }, "this node lost its liveness lease in etcd; retrying"},
		{e.Full, "etcd rejects membership and ring changes because its database reached the quota; keys are served, and the etcd leader will free space"},
		{func() { e.SpaceReclaimed(failure) }, "cannot free space in etcd's database; retrying; make sure that all voters are healthy"},
		{func() { e.SpaceReclaimed(nil) }, "etcd accepts changes again"},
		{func() { e.Defragmented(2, 1, nil) }, "etcd's file was made smaller"},
		{func() { e.Defragmented(2, 2, failure) }, "etcd's file could not be made smaller"},
	} {
		tc.emit()
		if got := log.withMessage(t, tc.line); len(got) != 1 {
			t.Errorf("%d lines say %q, want 1", len(got), tc.line)
		}
	}
}

func TestClusterStatusIsScraped(t *testing.T) {
	m := observe.NewMetrics(observe.Build{})
	newLoggingObserver(t, m, &logBuffer{}, "info").RegisterStatus(observe.Status{Cluster: func() cluster.Status {
		return cluster.Status{
			IsVoter: true, HasLeader: true, Connected: true, WatchRestarts: 4, Failed: errors.New("over"), NextTry: 40 * time.Second, Tries: 3, Full: true, Lease: 7 * time.Second,
			Voters: []cluster.Voter{{Name: "a", Healthy: true}, {Name: "b", Healthy: true}, {Name: "c"}}, Members: 9, Epoch: 5, Partitions: 32, Primary: 11, Replicas: 22, ExpectedPrimary: 10.5, ExpectedReplicas: 21,
		}
	}})
	for _, tc := range []struct {
		metric string
		labels []string
		want   float64
	}{
		{"cluster_members", nil, 9},
		{"cluster_voters", nil, 3},
		{"cluster_healthy_voters", nil, 2},
		{"cluster_is_voter", nil, 1},
		{"cluster_has_leader", nil, 1},
		{"cluster_connected", nil, 1},
		{"cluster_watch_restarts_total", nil, 4},
		{"cluster_etcd_failed", nil, 1},
		{"cluster_etcd_next_try_seconds", nil, 40},
		{"cluster_etcd_tries_total", nil, 3},
		{"cluster_etcd_full", nil, 1},
		{"cluster_lease_remaining_seconds", nil, 7},
		{"ring_epoch", nil, 5},
		{"ring_size_partitions", nil, 32},
		{"ring_partitions", []string{"role", "primary"}, 11},
		{"ring_partitions", []string{"role", "replica"}, 22},
		{"ring_expected_partitions", []string{"role", "primary"}, 10.5},
		{"ring_expected_partitions", []string{"role", "replica"}, 21},
	} {
		if got := metricValue(t, m, tc.metric, tc.labels...); got != tc.want {
			t.Errorf("%s%q is %v, want %v", tc.metric, tc.labels, got, tc.want)
		}
	}
}
