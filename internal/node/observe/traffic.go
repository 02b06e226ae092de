package observe

import (
	"time"

	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/model/apitypes"
)

// Traffic sums up the requests for keys that this node has answered. It reads only their series, so it costs far less
// than a scrape.
func (m *Metrics) Traffic() apitypes.Traffic {
	t := apitypes.Traffic{At: time.Since(processStart).Seconds()}
	for _, bound := range telemetry.DurationBuckets() {
		t.Latency = append(t.Latency, apitypes.Bucket{Seconds: bound})
	}
	for method := range Methods.Values {
		t.Errors += uint64(telemetry.Count(m.HTTPRequests.At(RouteKey, method, Codes.Index("429"))))
		for class := range CodeClasses.Values {
			total, buckets := m.HTTPDuration.At(RouteKey, method, class).Counts()
			t.Requests += total
			if class == Class5xx {
				t.Errors += total
			}
			for i, count := range buckets {
				t.Latency[i].Count += count
			}
		}
	}
	return t
}
