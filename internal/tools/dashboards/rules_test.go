package dashboards

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/promql/parser"
	"go.yaml.in/yaml/v3"

	"github.com/estorajed/estorajed/internal/tools/promql"
)

const (
	scenariosPath = "../../../dashboards/prometheus/rules_test.yml"
	runbookPath   = "../../../dashboards/RUNBOOK.md"

	runbookURL = "https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#"
)

type alert struct {
	Name        string `yaml:"alert"`
	Labels      map[string]string
	Annotations map[string]string
}

func loadAlerts(t *testing.T) (list []alert) {
	t.Helper()
	var file struct {
		Groups []struct{ Rules []alert }
	}
	readYAML(t, rulesPath, &file)
	for _, g := range file.Groups {
		for _, a := range g.Rules {
			if a.Name != "" { // otherwise it is a recording rule
				list = append(list, a)
			}
		}
	}
	if len(list) == 0 {
		t.Fatalf("%s has no alert", rulesPath)
	}
	return list
}

// A scenario is one of promtool's tests.
type scenario struct {
	Name   string
	Series []struct{ Series string } `yaml:"input_series"`
	Alerts []struct {
		Alert    string `yaml:"alertname"`
		Expected []any  `yaml:"exp_alerts"`
	} `yaml:"alert_rule_test"`
	Expressions []struct {
		Expr     string
		Expected []struct{ Labels string } `yaml:"exp_samples"`
	} `yaml:"promql_expr_test"`
}

func loadScenarios(t *testing.T) []scenario {
	var file struct{ Tests []scenario }
	readYAML(t, scenariosPath, &file)
	return file.Tests
}

func readYAML(t *testing.T, path string, dst any) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := yaml.Unmarshal(text, dst); err != nil {
		t.Fatalf("%s: %v", path, err)
	}
}

func TestAlertsLinkToTheRunbook(t *testing.T) {
	text, err := os.ReadFile(runbookPath)
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range loadAlerts(t) {
		severity := a.Labels["severity"]
		if severity != "page" && severity != "ticket" {
			t.Errorf("%s: severity is %q, want page or ticket", a.Name, severity)
		}
		if !strings.Contains(a.Annotations["summary"], "{{ $value") {
			t.Errorf("%s: the summary does not include the alert's value: %s", a.Name, a.Annotations["summary"])
		}
		if a.Annotations["description"] == "" {
			t.Errorf("%s has no description", a.Name)
		}
		if got, want := a.Annotations["runbook_url"], runbookURL+strings.ToLower(a.Name); got != want {
			t.Errorf("%s: runbook_url is %s, want %s", a.Name, got, want)
		}
		if section := "\n### " + a.Name + "\n\n*" + severity + ".* "; !strings.Contains(string(text), section) {
			t.Errorf("%s has no section in the runbook that begins with%s", a.Name, section)
		}
		_, section, _ := strings.Cut(string(text), "\n### "+a.Name+"\n")
		if section, _, _ = strings.Cut(section, "\n##"); !strings.Contains(section, "\n\n    ") {
			t.Errorf("%s has no command to paste in its section of the runbook", a.Name)
		}
		link, job, _ := strings.Cut(a.Annotations["dashboard"], "&var-job=")
		if !strings.HasPrefix(job, "{{ $labels.job ") {
			t.Errorf("%s: the link to the dashboard does not select the alert's cluster", a.Name)
		}
		if !slices.ContainsFunc(Panels(), func(p Panel) bool { return p.ID > 0 && link == fmt.Sprintf("/d/%s?viewPanel=%d", p.Dashboard, p.ID) }) {
			t.Errorf("%s: there is no panel %s", a.Name, link)
		}
	}
}

func TestRunbookNamesOnlyExistingAlertsAndMetrics(t *testing.T) {
	text, err := os.ReadFile(runbookPath)
	if err != nil {
		t.Fatal(err)
	}
	all := loadAlerts(t)
	_, ruleNames := loadRules(t)
	for _, match := range regexp.MustCompile(`(?m)^### (.+)$`).FindAllStringSubmatch(string(text), -1) {
		if !slices.ContainsFunc(all, func(a alert) bool { return a.Name == match[1] }) {
			t.Errorf("the runbook has a section for %s, which is not an alert", match[1])
		}
	}
	for _, name := range regexp.MustCompile(`\bestorajed_\w+`).FindAllString(string(text), -1) {
		if err := promql.Check(name, ruleNames...); err != nil {
			t.Errorf("the runbook: %v", err)
		}
	}
	for _, match := range regexp.MustCompile(`alertname=~?"([^"]+)"`).FindAllStringSubmatch(string(text), -1) {
		for _, name := range alternatives(match[1]) {
			if !slices.ContainsFunc(all, func(a alert) bool { return a.Name == name }) {
				t.Errorf("an inhibit rule names %s, which is not an alert", name)
			}
		}
	}
}

// alternatives expands a(b|c) to ab and ac.
func alternatives(pattern string) (list []string) {
	before, rest, grouped := strings.Cut(pattern, "(")
	if !grouped {
		return []string{pattern}
	}
	inner, after, _ := strings.Cut(rest, ")")
	for part := range strings.SplitSeq(inner, "|") {
		list = append(list, before+part+after)
	}
	return list
}

func TestRulesUseExistingMetrics(t *testing.T) {
	all, ruleNames := loadRules(t)
	for _, expr := range all {
		if err := promql.Check(expr, ruleNames...); err != nil {
			t.Error(err)
		}
	}
	for _, s := range loadScenarios(t) {
		for _, in := range s.Series {
			if err := promql.Check(in.Series); err != nil {
				t.Errorf("the test %q: %v", s.Name, err)
			}
		}
	}
}

func TestRulesKeepClustersApart(t *testing.T) {
	all, _ := loadRules(t)
	for _, expr := range all {
		tree, err := promql.Parse(expr)
		if err != nil {
			t.Fatal(err)
		}
		parser.Inspect(tree, func(node parser.Node, _ []parser.Node) error {
			keepsJob := true
			switch node := node.(type) {
			case *parser.AggregateExpr:
				keepsJob = slices.Contains(node.Grouping, "job") != node.Without
			case *parser.BinaryExpr:
				m := node.VectorMatching
				keepsJob = m == nil || slices.Contains(m.MatchingLabels, "job") == m.On
			case *parser.VectorSelector:
				keepsJob = !strings.HasPrefix(node.Name, "caddy_") || strings.Contains(node.String(), `job=~"caddy.*"`)
			}
			if !keepsJob {
				t.Errorf("%s mixes jobs, in %s", node, expr)
			}
			return nil
		})
	}
}

func TestInhibitRulesKeepClustersApart(t *testing.T) {
	text, err := os.ReadFile(runbookPath)
	if err != nil {
		t.Fatal(err)
	}
	for _, rule := range strings.Split(string(text), "- source_matchers:")[1:] {
		if !strings.Contains(rule, "equal: [job") && strings.Count(rule, `job="`) < 2 {
			t.Errorf("this rule lets one cluster suppress the alerts of another:%s", rule)
		}
	}
}

func TestEachAlertHasFiringAndSilentScenarios(t *testing.T) {
	fires, silent := map[string]bool{}, map[string]bool{}
	for _, s := range loadScenarios(t) {
		for _, a := range s.Alerts {
			if len(a.Expected) == 0 {
				silent[a.Alert] = true
			}
		}
		for _, e := range s.Expressions {
			if e.Expr != `ALERTS{alertstate="firing"}` {
				t.Errorf("the test %q queries %s; want a query for all firing alerts", s.Name, e.Expr)
			}
			for _, sample := range e.Expected {
				if match := regexp.MustCompile(`alertname="(\w+)"`).FindStringSubmatch(sample.Labels); match != nil {
					fires[match[1]] = true
				}
			}
		}
	}
	for _, a := range loadAlerts(t) {
		if !fires[a.Name] || !silent[a.Name] {
			t.Errorf("%s needs a test in which it fires (found: %t) and one in which it stays silent (found: %t)", a.Name, fires[a.Name], silent[a.Name])
		}
	}
}
