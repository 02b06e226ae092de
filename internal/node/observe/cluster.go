package observe

import (
	"time"

	"github.com/estorajed/estorajed/internal/cluster"
)

// ClusterEvents returns callbacks that log what happens to this node's etcd and to its connection with the cluster.
// The cluster's metrics come from its status, not from these callbacks. In the log messages, a voter is a node that
// runs a voting member of etcd.
func (o *Observer) ClusterEvents() cluster.Events {
	return cluster.Events{
		Log: func(level, message string, args []any) {
			args = append([]any{"message", message}, args...)
			if level == "warn" {
				o.logger.Warn("etcd warns", args...)
				return
			}
			o.logger.Error("etcd reports an error", args...)
		},
		Failed: func(err error, retryDelay time.Duration) {
			o.logger.Error("this node's etcd does not run; keys are served, and the other voters continue without it; fix the cause, and etcd will restart automatically", "error", err, "next_try", retryDelay.String())
		},
		Recovered: func(tries int) {
			o.logger.Info("this node's etcd runs again", "tries", tries)
		},
		FailedPermanently: func(err error) {
			o.logger.Error("this node's etcd has failed and stays down until the node is restarted; keys are served, and the other voters continue without it", "error", err,
				"hint", "if a restart does not help, or there is no other voter, 'estorajed status' has the command")
		},
		VoterChanged: func(isVoter bool) {
			if isVoter {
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
				o.logger.Error("cannot free space in etcd's database; retrying; make sure that all voters are healthy", "error", err)
				return
			}
			o.logger.Info("etcd accepts changes again")
		},
		DamagedVoterRemoved: func(name string) {
			o.logger.Error("a voter's copy of etcd's data was damaged, so the voter is being replaced; check the disk and memory of its machine", "node", name)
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

func healthyVoters(s cluster.Status) (n float64) {
	for _, v := range s.Voters {
		if v.Healthy && !v.Damaged {
			n++
		}
	}
	return n
}
