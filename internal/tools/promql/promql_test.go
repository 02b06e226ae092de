package promql_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/tools/promql"
)

func TestCheck(t *testing.T) {
	for _, tc := range []struct{ name, expr, wantErr string }{
		{"a metric of the catalogue", `estorajed_ready`, ""},
		{"Grafana's variables", `sum by (instance) (rate(estorajed_http_requests_total{instance=~"$instance",code=~"5.."}[$__rate_interval]))`, ""},
		{"a classic histogram", `histogram_quantile(0.99, sum by (le) (rate(estorajed_http_request_duration_seconds_bucket{code_class!="5xx"}[5m])))`, ""},
		{"a native histogram", `histogram_quantile(0.99, sum(rate(estorajed_http_request_duration_seconds[5m])))`, ""},
		{"metrics of etcd and Prometheus", `etcd_server_has_leader == 0 or up{job="estorajed"} == 0 or ALERTS{alertstate="firing"}`, ""},
		{"a recording rule", `estorajed:errors:ratio_rate5m > 0.1`, ""},
		{"a label created by label_replace", `sum by (node) (label_replace(estorajed_peer_up, "node", "$1", "peer", "(.*)"))`, ""},
		{"a label created by count_values", `count_values("epoch", estorajed_ring_epoch)`, ""},
		{"a function without arguments", `sum by (peer) (time() - estorajed_peer_up)`, ""},
		{"a syntax error", `sum(`, "parse error"},
		{"a misspelt metric", `estorajed_redy`, "estorajed_redy"},
		{"a bucket of a counter", `estorajed_http_requests_total_bucket`, "no node has"},
		{"an unknown rule", `estorajed:errors:ratio_rate6m`, "no node has"},
		{"a misspelt label", `estorajed_http_requests_total{status="500"}`, "no label status"},
		{"a label value that never occurs", `estorajed_http_requests_total{code="418"}`, "no value that matches 418"},
		{"one of two label values never occurs", `estorajed_http_requests_total{code=~"500|418"}`, "no value that matches 418"},
		{"an excluded label value that never occurs", `estorajed_http_requests_total{code!="418"}`, "no value that matches 418"},
		{"an existing bucket", `estorajed_http_request_duration_seconds_bucket{le="0.05"}`, ""},
		{"a missing bucket", `estorajed_http_request_duration_seconds_bucket{le="0.06"}`, "no bucket"},
		{"a bound that Prometheus 2 and 3 write differently", `estorajed_http_request_duration_seconds_bucket{le="1"}`, "whole number"},
		{"grouped by a missing label", `sum by (code) (estorajed_ready)`, "label code"},
		{"joined by a missing label", `estorajed_ready * on (peer) estorajed_state`, "label peer"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			err := promql.Check(tc.expr, "estorajed:errors:ratio_rate5m")
			if tc.wantErr == "" && err != nil || tc.wantErr != "" && (err == nil || !strings.Contains(err.Error(), tc.wantErr)) {
				t.Errorf("Check returned %v, want %q", err, tc.wantErr)
			}
		})
	}
}

func TestMetrics(t *testing.T) {
	got, err := promql.Metrics(`estorajed_store_op_duration_seconds_sum / estorajed_ready + up`)
	if want := []string{"estorajed_store_op_duration_seconds", "estorajed_ready", "up"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("%q, %v; want %q", got, err, want)
	}
}

func TestExpandVariables(t *testing.T) {
	got := promql.ExpandVariables(`rate(x{instance=~"$instance",job=~"${job:regex}"}[$__rate_interval])`, "30s")
	if want := `rate(x{instance=~".+",job=~".+"}[30s])`; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}
