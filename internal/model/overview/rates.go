package overview

import "github.com/estorajed/estorajed/internal/model/apitypes"

// ComputeRates computes each node's requests and errors per second, and its p99, since the earlier overview.
func (o *Cluster) ComputeRates(prev *Cluster) {
	for i := range o.Members {
		m := &o.Members[i]
		for _, old := range prev.Members {
			if old.Name != m.Name || old.Start != m.Start || old.Requests > m.Requests || old.Traffic == nil && m.Traffic != nil {
				continue
			}
			seconds := o.fetchedAt.Sub(prev.fetchedAt).Seconds()
			if before, after := old.Traffic, m.Traffic; before != nil && after != nil && after.At > before.At {
				seconds = after.At - before.At
				m.ErrorRate, m.P99 = float64(after.Errors-before.Errors)/seconds, P99(before, after)
			}
			m.Rate = float64(m.Requests-old.Requests) / seconds
		}
	}
}

// P99 interpolates within a bucket, as Prometheus does.
func P99(before, after *apitypes.Traffic) float64 {
	rank := 0.99 * float64(after.Requests-before.Requests)
	if rank == 0 || len(before.Latency) != len(after.Latency) {
		return 0
	}
	var low, below float64
	for i, b := range after.Latency {
		within := float64(b.Count - before.Latency[i].Count)
		if within >= rank {
			return low + (b.Seconds-low)*(rank-below)/(within-below)
		}
		low, below = b.Seconds, within
	}
	return low
}
