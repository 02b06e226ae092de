package observe

import (
	"time"

	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/telemetry"
)

// ClusterEvents returns callbacks that log what happens to this node's etcd and to its connection with the cluster.
// Metrics come from cluster.Status instead.
func (o *Observer) ClusterEvents() cluster.Events {
	return cluster.Events{
		Log: func(level, message string, of []any) {
			of = append([]any{"message", message}, of...)
			if level == "warn" {
				o.logger.Warn("etcd warns", of...)
				return
			}
			o.logger.Error("etcd reports an error", of...)
		},
		Failed: func(err error, next time.Duration) {
			o.logger.Error("this node's etcd does not run; keys are served, and the other voters continue without it; fix the cause, and etcd will restart automatically", "error", err, "next_try", next.String())
		},
		Recovered: func(tries int) {
			o.logger.Info("this node's etcd runs again", "tries", tries)
		},
		FailedPermanently: func(err error) {
			o.logger.Error("this node's etcd has failed and stays down until the node is restarted; keys are served, and the other voters continue without it", "error", err)
		},
		Votes: func(votes bool) {
			if votes {
				o.logger.Info("this node is becoming an etcd voter")
				return
			}
			o.logger.Info("this node is no longer an etcd voter and has removed its etcd files")
		},
		WatchLost: func(cause error) {
			o.logger.Warn("etcd does not answer, so membership and the ring cannot change; keys are still served; make sure that a majority of the voters is healthy", "error", cause)
		},
		LeaseLost: func(cause error) {
			o.logger.Warn("this node lost its liveness lease in etcd; retrying", "error", cause)
		},
		Full: func() {
			o.logger.Error("etcd rejects membership and ring changes because its database reached the quota; keys are served, and the etcd leader will free space")
		},
		SpaceReclaimed: func(err error) {
			if err != nil {
				o.logger.Error("no room could be made in etcd's file; retrying; make sure that all voters are healthy", "error", err)
				return
			}
			o.logger.Info("etcd takes changes again")
		},
		Defragmented: func(before, after int64, err error) {
			if err != nil {
				o.logger.Warn("etcd's file could not be made smaller", "bytes", before, "error", err)
				return
			}
			o.logger.Info("etcd's file was made smaller", "bytes_before", before, "bytes", after)
		},
	}
}

func (o *Observer) scrapeCluster(s *telemetry.Scrape, at cluster.Status) {
	m := o.metrics
	healthy := 0
	for _, v := range at.Voters {
		if v.Healthy {
			healthy++
		}
	}
	s.Gauge(m.ClusterMembers, float64(at.Members))
	s.Gauge(m.ClusterVoters, float64(len(at.Voters)))
	s.Gauge(m.ClusterHealthyVoters, float64(healthy))
	s.Flag(m.ClusterIsVoter, at.Votes)
	s.Flag(m.ClusterHasLeader, at.HasLeader)
	s.Flag(m.ClusterConnected, at.Connected)
	s.Counter(m.ClusterWatchRestarts, float64(at.WatchRestarts))
	s.Flag(m.ClusterEtcdFailed, at.Failed != nil)
	s.Gauge(m.ClusterEtcdNextTry, at.NextTry.Seconds())
	s.Counter(m.ClusterEtcdTries, float64(at.Tries))
	s.Flag(m.ClusterEtcdFull, at.Full)
	s.Gauge(m.ClusterLease, at.Lease.Seconds())
	s.Gauge(m.RingEpoch, float64(at.Epoch))
	s.Gauge(m.RingSize, float64(at.Ring))
	s.Gauge(m.RingPartitions, float64(at.Primary), RolePrimary)
	s.Gauge(m.RingPartitions, float64(at.Replicas), RoleReplica)
	s.Gauge(m.RingExpected, at.ExpectedPrimary, RolePrimary)
	s.Gauge(m.RingExpected, at.ExpectedReplicas, RoleReplica)
}
