package dashboards

// These tests guard against habits of Grafana that make a correct query show the wrong thing.

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/grafana/grafana-foundation-sdk/go/prometheus"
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
