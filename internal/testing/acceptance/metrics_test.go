package acceptance

import (
	"fmt"
	"net/http"
	"testing"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

// A scrape is the content of /metrics at one moment.
type scrape map[string]*dto.MetricFamily

// scrape fetches and parses /metrics, and fails the test on any error.
func (n testNode) scrape() scrape {
	n.t.Helper()
	families, err := n.tryScrape()
	if err != nil {
		n.t.Fatalf("/metrics: %v", err)
	}
	return families
}

func (n testNode) tryScrape() (scrape, error) {
	resp, err := http.Get(n.URL("metrics"))
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("status %d", resp.StatusCode)
	}
	parser := expfmt.NewTextParser(model.LegacyValidation)
	return parser.TextToMetricFamilies(resp.Body)
}

// value sums the series of a counter or gauge that match the labels, given as name-value pairs. The metric must exist.
func (m scrape) value(t testing.TB, name string, labels ...string) float64 {
	t.Helper()
	family := m[name]
	if family == nil {
		t.Fatalf("/metrics has no %s", name)
	}
	var sum float64
	for _, series := range family.GetMetric() {
		if !hasLabels(series, labels) {
			continue
		}
		// Only one of the three metric types is set. The others are nil, which reads as 0.
		sum += series.GetCounter().GetValue() + series.GetGauge().GetValue() + series.GetUntyped().GetValue()
	}
	return sum
}

func hasLabels(series *dto.Metric, labels []string) bool {
	for i := 0; i < len(labels); i += 2 {
		found := false
		for _, pair := range series.GetLabel() {
			found = found || pair.GetName() == labels[i] && pair.GetValue() == labels[i+1]
		}
		if !found {
			return false
		}
	}
	return true
}
