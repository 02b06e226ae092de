package dashboards

// These tests guard against habits of Grafana that make a correct query show the wrong thing.

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grafana/grafana-foundation-sdk/go/cog/variants"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/grafana/grafana-foundation-sdk/go/prometheus"
	"github.com/grafana/grafana-foundation-sdk/go/timeseries"
	"github.com/prometheus/common/model"
)

// checkPanels runs check on each panel of the given types.
func checkPanels(t *testing.T, types []string, problem string, check func(dashboard.Panel) bool) {
	t.Helper()
	checked := 0
	for _, d := range All() {
		for _, p := range panelsOf(d) {
			if !slices.Contains(types, p.Type) {
				continue
			}
			if checked++; !check(p) {
				t.Errorf("%s, %q: %s", *d.Uid, *p.Title, problem)
			}
		}
	}
	if checked == 0 {
		t.Errorf("no panel has one of the types %v", types)
	}
}

func TestTimelinesUseTheirValueMappings(t *testing.T) {
	checkPanels(t, []string{"state-timeline"}, "its colour mode is not fixed", func(p dashboard.Panel) bool {
		colour := p.FieldConfig.Defaults.Color
		return colour != nil && colour.Mode == dashboard.FieldColorModeIdFixed
	})
}

func TestASingleBarKeepsItsName(t *testing.T) {
	checkPanels(t, []string{"bargauge"}, "a bar has no display name", func(p dashboard.Panel) bool {
		named := 0
		for _, o := range p.FieldConfig.Overrides {
			if o.Matcher.Id == "byFrameRefID" && o.Properties[0].Id == "displayName" {
				named++
			}
		}
		return p.FieldConfig.Defaults.DisplayName != nil || named == len(p.Targets)
	})
}

func TestJoinedTablesKeepEmptyColumns(t *testing.T) {
	checkPanels(t, []string{"table"}, "a query may return nothing", func(p dashboard.Panel) bool {
		return len(p.Targets) == 1 || !slices.ContainsFunc(expressions(p), func(expr string) bool {
			return !strings.HasSuffix(expr, expandMatchers(orNaN))
		})
	})
}

func TestNoDataLooksNeitherGoodNorBad(t *testing.T) {
	checkPanels(t, []string{"stat", "bargauge", "table"}, "its base colour gives a verdict", func(p dashboard.Panel) bool {
		return slices.Contains([]string{"transparent", "blue"}, p.FieldConfig.Defaults.Thresholds.Steps[0].Color)
	})
}

// A bar is painted in its threshold's colour. Only "no data" may be transparent.
func TestBarsAreVisible(t *testing.T) {
	checkPanels(t, []string{"bargauge"}, "a bar may be transparent", func(p dashboard.Panel) bool {
		steps := p.FieldConfig.Defaults.Thresholds.Steps
		if len(steps) > 1 && *steps[1].Value == lowestValue {
			steps = steps[1:]
		}
		return !slices.ContainsFunc(steps, func(s dashboard.Threshold) bool { return s.Color == "transparent" })
	})
}

// Grafana takes an axis from the data, not from thresholds. If all values are 0, the axis runs to 100.
func TestAxesSuitAnIdleCluster(t *testing.T) {
	checkPanels(t, []string{"timeseries"}, "its axis has no maximum, or ends below the limit line", func(p dashboard.Panel) bool {
		defaults := p.FieldConfig.Defaults
		top := cmp.Or(defaults.Max, defaults.Custom.(*timeseries.FieldConfig).AxisSoftMax)
		return top != nil && !slices.ContainsFunc(defaults.Thresholds.Steps[1:], func(s dashboard.Threshold) bool { return *s.Value > *top })
	})
}

func TestNamesHaveNoSpacesThatBrowsersDrop(t *testing.T) {
	checkPanels(t, []string{"bargauge", "timeseries", "stat", "state-timeline"}, "a name is indented with spaces", func(p dashboard.Panel) bool {
		return !slices.ContainsFunc(p.Targets, func(target variants.Dataquery) bool {
			return strings.Contains(" "+*target.(prometheus.Dataquery).LegendFormat, "  ")
		})
	})
}

func TestLinksKeepTheContext(t *testing.T) {
	for _, d := range All() {
		for _, link := range regexp.MustCompile(`"/d/[^"]*`).FindAllString(string(must(JSON(d))), -1) {
			for _, part := range []string{"${datasource:queryparam}", "${job:queryparam}", "${__url_time_range}"} {
				if !strings.Contains(link, part) {
					t.Errorf("%s: the link %s lacks %s", *d.Uid, link, part)
				}
			}
		}
	}
}

// Grafana's conversion to its newer schema may turn the natural order into none.
func TestVariablesStaySorted(t *testing.T) {
	for _, d := range All() {
		for _, v := range d.Templating.List {
			if v.Sort != nil && *v.Sort >= dashboard.VariableSortNaturalAsc {
				t.Errorf("%s: the variable %s has the natural order", *d.Uid, v.Name)
			}
		}
	}
}

func TestExemplarsComeFromTheFirstQueryOnAHistogram(t *testing.T) {
	checkPanels(t, []string{"timeseries", "heatmap"}, "a later query asks for exemplars", func(p dashboard.Panel) bool {
		seen := map[string]bool{}
		for _, target := range p.Targets {
			query := target.(prometheus.Dataquery)
			histogram := regexp.MustCompile(`\w+_bucket`).FindString(query.Expr)
			if query.Exemplar != nil && *query.Exemplar && seen[histogram] {
				return false
			}
			seen[histogram] = true
		}
		return true
	})
}

func TestWindowsHoldTwoSamplesOfAScrapeEveryMinute(t *testing.T) {
	for _, panel := range Panels() {
		for _, window := range regexp.MustCompile(`\[(\d+[smhd])]`).FindAllStringSubmatch(strings.Join(panel.Expressions, " "), -1) {
			if d, err := model.ParseDuration(window[1]); err != nil || time.Duration(d) <= 2*time.Minute {
				t.Errorf("%s, %q: the window %s is too short", panel.Dashboard, panel.Title, window[0])
			}
		}
	}
}
