package observe

import (
	"net/http"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/api"
	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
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

// troubleCounts counts the requests that went wrong through no fault of their clients.
type troubleCounts struct {
	failed, slow atomic.Uint64
	others       atomic.Uint64 // those of failed that Metrics.KeyRequests does not count
}

// countTrouble is called only for requests that are slow or refused, so it costs the others nothing. A list or a wait may
// take any time, and too many waits are their client's doing.
func (o *Observer) countTrouble(s *api.Summary, slow bool) {
	isKey, isWait := s.Route == api.RouteKey, s.Route == api.RouteWait || s.Route == api.RouteWatch
	failed := s.Status >= http.StatusInternalServerError && s.Status != http.StatusNotImplemented || s.Status == http.StatusTooManyRequests && !isWait && !s.Conflict
	switch {
	case failed && isKey:
		o.trouble.failed.Add(1)
	case failed && (isWait || s.Route == api.RouteList):
		o.trouble.others.Add(1)
		o.trouble.failed.Add(1)
	case slow && isKey:
		o.trouble.slow.Add(1)
	}
}

// RequestCounts returns how the requests of clients have fared since the start.
func (o *Observer) RequestCounts() health.Requests {
	r := health.Requests{Failed: o.trouble.failed.Load(), Slow: o.trouble.slow.Load()}
	r.Total = o.metrics.KeyRequests() + o.trouble.others.Load()
	return r
}
