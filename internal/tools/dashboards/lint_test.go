package dashboards

import (
	"encoding/json"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/grafana/grafana-foundation-sdk/go/prometheus"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql/parser"
	"go.yaml.in/yaml/v3"

	"github.com/estorajed/estorajed/internal/node/observe"
	"github.com/estorajed/estorajed/internal/tools/promql"
)

const rulesPath = "../../../dashboards/prometheus/rules.yml"

// loadRules returns the expressions of all alerts and recording rules, and the names of the recording rules.
func loadRules(t *testing.T) (expressions, ruleNames []string) {
	t.Helper()
	text, err := os.ReadFile(rulesPath)
	if err != nil {
		t.Fatal(err)
	}
	var file struct {
		Groups []struct {
			Rules []struct{ Record, Expr string }
		}
	}
	if err := yaml.Unmarshal(text, &file); err != nil {
		t.Fatal(err)
	}
	for _, group := range file.Groups {
		for _, rule := range group.Rules {
			expressions = append(expressions, rule.Expr)
			if rule.Record != "" {
				ruleNames = append(ruleNames, rule.Record)
			}
		}
	}
	return expressions, ruleNames
}

func TestExpressionsUseExistingMetrics(t *testing.T) {
	_, ruleNames := loadRules(t)
	for _, panel := range Panels() {
		for _, expr := range panel.Expressions {
			if err := promql.Check(expr, ruleNames...); err != nil {
				t.Errorf("%s, %q: %v", panel.Dashboard, panel.Title, err)
			}
		}
	}
}

func TestEveryMetricIsUsed(t *testing.T) {
	used := make(map[string]bool)
	exprs, _ := loadRules(t)
	for _, panel := range Panels() {
		if panel.ID != 0 {
			exprs = append(exprs, panel.Expressions...)
		}
	}
	for _, expr := range exprs {
		names, err := promql.Metrics(expr)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			used[name] = true
		}
	}
	for _, row := range observe.Catalogue() {
		if !used[row.FullName()] {
			t.Errorf("%s is not used by any panel or rule", row.FullName())
		}
	}
}

// TestPanelsAreComplete checks panels against the rules of Grafana's dashboard-linter and some rules of our own.
func TestPanelsAreComplete(t *testing.T) {
	for _, d := range All() {
		ids, titles := make(map[uint32]bool), make(map[string]bool)
		for _, p := range panelsOf(d) {
			fail := func(what string) { t.Helper(); t.Errorf("%s, %q: %s", *d.Uid, *p.Title, what) }
			if ids[*p.Id] || titles[*p.Title] || *p.Id == 0 || *p.Id >= firstRowID {
				fail("its ID or title is not unique, or its ID is out of range")
			}
			ids[*p.Id], titles[*p.Title] = true, true
			if p.GridPos.W < quarter && len(*p.Title) > 22 {
				fail("its title does not fit at 1280 pixels")
			}
			if text := *p.Description; !strings.Contains(text, "Normal: ") || !strings.HasSuffix(text, ".") {
				fail("its description does not say what is normal")
			}
			if p.FieldConfig.Defaults.Unit == nil || *p.FieldConfig.Defaults.Unit == "" {
				fail("it has no unit")
			}
			if *p.Datasource.Uid != "${datasource}" {
				fail("its data source is not ${datasource}")
			}
			if len(p.Targets) == 0 {
				fail("it has no query")
			}
			for _, target := range p.Targets {
				query := target.(prometheus.Dataquery)
				if strings.Contains(*query.LegendFormat, "{{") && strings.Contains(query.Expr, "histogram_quantile") && !strings.Contains(query.Expr, "by (") {
					fail("its legend uses a label that the query aggregates away")
				}
				for _, label := range regexp.MustCompile(`{{(\w+)}}`).FindAllStringSubmatch(*query.LegendFormat, -1) {
					if !strings.Contains(query.Expr, label[1]) && label[1] != "instance" {
						fail("its legend has the label " + label[1] + ", which the expression does not mention")
					}
				}
			}
		}
	}
}

func TestExpressionsAreWellFormed(t *testing.T) {
	for _, panel := range Panels() {
		for _, expr := range panel.Expressions {
			fail := func(what string) { t.Helper(); t.Errorf("%s, %q: %s, in %s", panel.Dashboard, panel.Title, what, expr) }
			tree, err := promql.Parse(expr)
			if err != nil {
				t.Fatal(err)
			}
			parser.Inspect(tree, func(node parser.Node, path []parser.Node) error {
				s, ok := node.(*parser.VectorSelector)
				if !ok {
					return nil
				}
				isCounter := strings.HasSuffix(s.Name, "_total") || strings.HasSuffix(s.Name, "_bucket") || strings.HasSuffix(s.Name, "_count") || strings.HasSuffix(s.Name, "_sum")
				hasRange := slices.ContainsFunc(path, func(n parser.Node) bool { _, found := n.(*parser.MatrixSelector); return found })
				isFromZero := strings.Contains(expr, " offset $__rate_interval) and ") // see rateFromZero
				if isCounter && !hasRange && !isFromZero {
					fail(s.Name + " is a counter, but is used without a range function such as rate")
				}
				hasTargetMatcher := slices.ContainsFunc(s.LabelMatchers, func(m *labels.Matcher) bool { return m.Name == "job" })
				if !hasTargetMatcher && !strings.HasPrefix(panel.Title, "variable ") {
					fail(s.Name + " has no job matcher, so it selects all clusters")
				}
				return nil
			})
		}
	}
}

func TestRatesUseTheIntervalOfTheGraph(t *testing.T) {
	for _, d := range All() {
		for _, p := range panelsOf(d) {
			for _, target := range p.Targets {
				query := target.(prometheus.Dataquery)
				if *query.Range && regexp.MustCompile(`rate\([^[]*\[\d`).MatchString(query.Expr) {
					t.Errorf("%s, %q: the window of a rate is fixed, so points are left out when a long time range is shown", *d.Uid, *p.Title)
				}
			}
		}
	}
}

func TestVariablesAreDefined(t *testing.T) {
	builtIn := []string{"__rate_interval", "__rate_interval_ms", "__interval", "__range", "__value", "__field", "__url_time_range"}
	for _, d := range All() {
		text, err := JSON(d)
		if err != nil {
			t.Fatal(err)
		}
		for _, use := range regexp.MustCompile(`\$\{?([A-Za-z_]\w*)`).FindAllStringSubmatch(string(text), -1) {
			defined := slices.ContainsFunc(d.Templating.List, func(v dashboard.VariableModel) bool { return v.Name == use[1] })
			if !defined && !slices.Contains(builtIn, use[1]) && use[1] != "__all" {
				t.Errorf("%s: there is no variable %s", *d.Uid, use[1])
			}
		}
	}
}

func TestDashboardLinksResolve(t *testing.T) {
	var uids []string
	for _, d := range All() {
		uids = append(uids, *d.Uid)
	}
	for _, d := range All() {
		if !slices.Contains(d.Tags, d.Links[0].Tags[0]) {
			t.Errorf("%s lacks the tag by which the dashboards link to each other", *d.Uid)
		}
		text, err := JSON(d)
		if err != nil {
			t.Fatal(err)
		}
		for _, link := range regexp.MustCompile(`"/d/([\w-]+)`).FindAllStringSubmatch(string(text), -1) {
			if !slices.Contains(uids, link[1]) {
				t.Errorf("%s links to %s, which does not exist", *d.Uid, link[1])
			}
		}
	}
}

func TestPanelsDoNotOverlap(t *testing.T) {
	for _, d := range All() {
		taken := make(map[[2]uint32]string)
		place := func(pos dashboard.GridPos, title string) {
			for x := pos.X; x < pos.X+pos.W; x++ {
				for y := pos.Y; y < pos.Y+pos.H; y++ {
					if other, found := taken[[2]uint32{x, y}]; found || x >= gridColumns {
						t.Errorf("%s: %q overlaps %q, or extends past the last column", *d.Uid, title, other)
						return
					}
					taken[[2]uint32{x, y}] = title
				}
			}
		}
		for _, p := range d.Panels {
			if p.RowPanel == nil {
				place(*p.Panel.GridPos, *p.Panel.Title)
				continue
			}
			place(*p.RowPanel.GridPos, *p.RowPanel.Title)
			if p.RowPanel.Collapsed != (len(p.RowPanel.Panels) > 0) {
				t.Errorf("%s: Grafana would lose the panels of row %q", *d.Uid, *p.RowPanel.Title)
			}
		}
	}
}

func TestDashboardSettings(t *testing.T) {
	uids := make(map[string]bool)
	for _, d := range All() {
		if *d.Editable || *d.Timezone != "browser" || d.Refresh == nil || len(*d.Uid) > 40 || uids[*d.Uid] {
			t.Errorf("%s has wrong settings; want read-only, auto-refresh, the browser's time zone, and a unique UID of at most 40 characters", *d.Uid)
		}
		uids[*d.Uid] = true
		text, err := JSON(d)
		if err != nil || !json.Valid(text) {
			t.Errorf("%s: %v", *d.Uid, err)
		}
	}
}
