package observability

import (
	"encoding/json"
	"testing"
	"time"
)

func TestVariablesAreReplacedAsInGrafana(t *testing.T) {
	values := map[string]string{"node": "(a|b)"}
	for _, tc := range []struct{ name, expr, want string }{
		{"a variable", `up{instance=~"$node"}`, `up{instance=~"(a|b)"}`},
		{"in braces, with a format", `up{instance=~"${node:regex}"}`, `up{instance=~"(a|b)"}`},
		{"the window of a rate", `rate(a[$__rate_interval])`, `rate(a[4s])`},
		{"the whole range", `increase(a[$__range]) / $__range_s`, `increase(a[120s]) / 120`},
		{"a group of label_replace", `label_replace(a, "b", "$1", "c", "(.*)")`, `label_replace(a, "b", "$1", "c", "(.*)")`},
	} {
		if got, err := Interpolate(tc.expr, values, 2*time.Minute); got != tc.want || err != nil {
			t.Errorf("%s: %s becomes %s (%v), want %s", tc.name, tc.expr, got, err, tc.want)
		}
	}
	if got, err := Interpolate("$nobody", values, time.Minute); err == nil {
		t.Errorf("an unknown variable was replaced by %q; want an error", got)
	}
}

func TestAllQueriesOfADashboardAreFound(t *testing.T) {
	const file = `{"uid": "d", "title": "D",
		"annotations": {"list": [{"name": "Annotations & Alerts", "builtIn": 1}, {"name": "Restarts", "expr": "a"}]},
		"templating": {"list": [{"name": "node", "type": "query", "multi": true, "includeAll": true, "query": {"query": "label_values(up{job=\"x\"}, instance)"}}]},
		"panels": [{"id": 1, "title": "One", "type": "stat", "targets": [{"refId": "A", "expr": "b"}, {"refId": "B", "expr": "c"}]},
			{"id": 2, "type": "row", "panels": [{"id": 3, "title": "Hidden", "type": "timeseries", "targets": [{"refId": "A", "expr": "d"}]}]}]}`
	var d Dashboard
	if err := json.Unmarshal([]byte(file), &d); err != nil {
		t.Fatal(err)
	}
	want := []Query{
		{Location: "d, annotation Restarts", Title: "Restarts", Expr: "a"},
		{Location: "d, panel 1 A", Title: "One", Expr: "b", LatestOnly: true},
		{Location: "d, panel 1 B", Title: "One", Expr: "c", LatestOnly: true},
		{Location: "d, panel 3 A", Title: "Hidden", Expr: "d"},
	}
	got := d.Queries()
	if len(got) != len(want) {
		t.Fatalf("got %d queries, want %d: %v", len(got), len(want), got)
	}
	for i := range want {
		if got[i] != want[i] {
			t.Errorf("query %d is %+v, want %+v", i, got[i], want[i])
		}
	}
	v := d.Templating.List[0]
	if selector, label, isQuery, err := v.Source(); selector != `up{job="x"}` || label != "instance" || !isQuery || err != nil {
		t.Errorf("Source returned label %q, selector %q, %v, %v; want the arguments of label_values, true and no error", label, selector, isQuery, err)
	}
	if all := v.ExpandAll([]string{"a.b", "c"}); all != `(a\.b|c)` {
		t.Errorf("ExpandAll = %s, want a regular expression with both values escaped", all)
	}
}
