package dashboards

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// The scenarios name panels in place of expressions. A window is 100 s, so 500 requests are 5 a second.
const panelScenarios = `
rule_files: [RULES]
tests:
  - name: A burst shows whenever its series begins, and old requests do not show again.
    interval: 20s
    input_series:
      - {series: 'estorajed_token_requests_total{job="estorajed",instance="steady",token="new"}', values: '_x13 500x10'}
      - {series: 'estorajed_token_requests_total{job="estorajed",instance="restarted",token="again"}', values: '500x11 stale _ 500x10'}
      - {series: 'estorajed_token_requests_total{job="estorajed",instance="missed",token="old"}', values: '500x3 stale _x8 500x10'}
      - {series: 'up{job="estorajed",instance="steady"}', values: '1x25'}
      - {series: 'up{job="estorajed",instance="restarted"}', values: '1x11 0 0 1x10'}
      - {series: 'up{job="estorajed",instance="missed"}', values: '1x3 0x8 1x10'}
      - {series: 'estorajed_start_timestamp_seconds{job="estorajed",instance="restarted"}', values: '0x11 stale _ 270x10'}
    promql_expr_test:
      - expr: |
          Requests by token
        eval_time: 310s
        exp_samples: [{labels: '{token="new"}', value: 5}, {labels: '{token="again"}', value: 5}, {labels: '{token="old"}', value: 0}]
      - expr: |
          Requests by token
        eval_time: 410s
        exp_samples: [{labels: '{token="new"}', value: 0}, {labels: '{token="again"}', value: 0}, {labels: '{token="old"}', value: 0}]
  - name: A node that is cut off does not speak for the cluster.
    interval: 1m
    input_series:
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="well",state="unavailable"}', values: '0x5'}
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="cut",state="unavailable"}', values: '16x5'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="well"}', values: '16x5'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="cut"}', values: '16x5'}
      - {series: 'estorajed_ring_spare_copies{job="estorajed",instance="well"}', values: '1x5'}
      - {series: 'estorajed_ring_spare_copies{job="estorajed",instance="cut"}', values: '0x5'}
    promql_expr_test:
      - expr: |
          Unavailable keys
        eval_time: 3m
        exp_samples: [{labels: '{}', value: 0}]
      - expr: |
          Degraded and unavailable partitions
        eval_time: 3m
        exp_samples: [{labels: '{state="unavailable"}', value: 0}]
      - expr: |
          Failures survived
        eval_time: 3m
        exp_samples: [{labels: '{}', value: 1}]
`

func TestPanelsShowWhatHasHappened(t *testing.T) {
	promtool := os.Getenv("PROMTOOL")
	if promtool == "" {
		t.Skip("needs promtool; 'make test-rules' runs it")
	}
	rules, err := filepath.Abs(rulesPath)
	if err != nil {
		t.Fatal(err)
	}
	variables := strings.NewReplacer("$__rate_interval_ms", "100000", "$__rate_interval", "100s", "$job", ".+", "$instance", ".+")
	text := strings.Replace(panelScenarios, "RULES", rules, 1)
	for _, p := range Panels() {
		if len(p.Expressions) > 0 {
			text = strings.ReplaceAll(text, "  "+p.Title+"\n", "  "+variables.Replace(p.Expressions[0])+"\n")
		}
	}
	file := filepath.Join(t.TempDir(), "panels.yml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.CommandContext(t.Context(), promtool, "test", "rules", file).CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}
