package observability

import (
	"slices"
	"strings"
	"testing"
)

func TestOnlyDurationsOfRulesAreShortened(t *testing.T) {
	for _, tc := range []struct{ name, expr, want string }{
		{"a window", `rate(a{b="c"}[1h]) > 5`, `rate(a{b="c"}[1m]) > 5`},
		{"a short window keeps enough scrapes", `increase(a[5m])`, `increase(a[10s])`},
		{"an offset", `a - a offset 2h`, `a - a offset 2m`},
		{"a subquery", `max_over_time(rate(a[30m])[1d:1m] offset 1h)`, `max_over_time(rate(a[30s])[24m:1s] offset 1m)`},
		{"a plain number of seconds is not shortened", `time() - a > 86400`, `time() - a > 86400`},
	} {
		if got, err := speedUpExpr(tc.expr); got != tc.want || err != nil {
			t.Errorf("%s: %s becomes %s (%v), want %s", tc.name, tc.expr, got, err, tc.want)
		}
	}
	const shipped = `groups:
    - name: g
      interval: 1m
      rules:
        - alert: A
          expr: rate(a[1h]) > 0
          for: 15m
          labels: {severity: page}
`
	const want = `groups:
    - name: g
      interval: 1s
      rules:
        - alert: A
          expr: rate(a[1m]) > 0
          for: 15s
          labels: {severity: page}
`
	if got, err := speedUpRules([]byte(shipped)); string(got) != want || err != nil {
		t.Errorf("speedUpRules returned the error %v and:\n%s\nwant:\n%s", err, got, want)
	}
}

func TestComparisonsBecomeBoolExpressions(t *testing.T) {
	for _, tc := range []struct {
		expr string
		want []string
	}{
		{`a > 1`, []string{`a > bool 1`}},
		{`(a == 0 and on (job) b) unless c < 2`, []string{`a == bool 0`, `b`, `c < bool 2`}},
		{`absent(up{job="x"} == 1)`, []string{`up{job="x"} == bool 1`}},
		{`a or absent(b) - 1`, []string{`a`, `b`}},
		{`count(a > 0) > 1`, []string{`count(a > bool 0) > bool 1`}},
	} {
		if got, err := conditions(tc.expr); !slices.Equal(got, tc.want) || err != nil {
			t.Errorf("%s has the conditions %q (%v), want %q", tc.expr, got, err, tc.want)
		}
	}
}

func TestScrapedTargetsKeepShippedLabels(t *testing.T) {
	const shipped = `
global: {scrape_interval: 15s, scrape_native_histograms: true}
scrape_configs:
  - job_name: estorajed
    dns_sd_configs: [{names: [node1]}]
    relabel_configs: [{source_labels: [__meta_dns_name], target_label: instance}]
`
	got, err := retarget([]byte(shipped), map[string]map[string]string{"estorajed": {"n1": "127.0.0.1:80"}})
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"scrape_interval: 1s", "scrape_native_histograms: true", "127.0.0.1:80", "__meta_dns_name: n1", "target_label: instance"} {
		if !strings.Contains(string(got), want) {
			t.Errorf("%q is not in:\n%s", want, got)
		}
	}
	if strings.Contains(string(got), "dns_sd_configs") {
		t.Errorf("the shipped targets are still in:\n%s", got)
	}
	for name, targets := range map[string]map[string]map[string]string{
		"a job without targets": {},
		"targets without a job": {"estorajed": {}, "other": {}},
	} {
		if _, err := retarget([]byte(shipped), targets); err == nil {
			t.Errorf("%s was accepted; want an error", name)
		}
	}
}
