// Package dashboards generates the JSON files that Grafana reads from dashboards/grafana. Its test checks that these
// files are up to date, and regenerates them when run with -rewrite.
package dashboards

//lint:file-ignore SA1019 dashboard.Dashboard is deprecated, but its successor dashboardv2 needs a recent Grafana.

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/grafana/grafana-foundation-sdk/go/prometheus"
)

// All returns the dashboards in a fixed order, starting with the overview.
func All() []dashboard.Dashboard {
	var list []dashboard.Dashboard
	for _, b := range boards() {
		list = append(list, b.build())
	}
	return list
}

func boards() []board {
	return []board{
		overviewBoard(), ringBoard(), latencyBoard(), listsBoard(), prefixesBoard(), expiryBoard(), waitersBoard(),
		repairBoard(), storeBoard(), clusterBoard(), runtimeBoard(), caddyBoard(),
	}
}

// FileName returns the dashboard's file name in dashboards/grafana.
func FileName(d dashboard.Dashboard) string {
	return strings.TrimPrefix(*d.Uid, uidPrefix) + ".json"
}

// JSON returns the dashboard as Grafana reads it.
func JSON(d dashboard.Dashboard) ([]byte, error) {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetIndent("", "  ")
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(d)
	return text.Bytes(), err
}

// A Panel lists the PromQL expressions of one dashboard panel. A dashboard's annotations and variables also contain
// PromQL, so each is represented as a Panel with ID 0.
type Panel struct {
	Dashboard   string // the dashboard's uid
	ID          uint32 // an alert links to the panel as /d/<Dashboard>?viewPanel=<ID>
	Title       string
	Expressions []string // may contain Grafana's variables; see promql.ExpandVariables
}

// Panels lists the panels of all dashboards, those in collapsed rows included.
func Panels() []Panel {
	var list []Panel
	for _, d := range All() {
		for _, v := range d.Templating.List {
			if v.Query != nil && v.Query.String != nil && strings.HasPrefix(*v.Query.String, "label_values(") {
				metric, _, _ := strings.Cut(strings.TrimPrefix(*v.Query.String, "label_values("), ", ")
				list = append(list, Panel{*d.Uid, 0, "variable " + v.Name, []string{metric}})
			}
		}
		for _, a := range d.Annotations.List {
			if a.Expr != nil {
				list = append(list, Panel{*d.Uid, 0, "annotation " + a.Name, []string{*a.Expr}})
			}
		}
		for _, p := range panelsOf(d) {
			list = append(list, Panel{*d.Uid, *p.Id, *p.Title, expressions(p)})
		}
	}
	return list
}

func panelsOf(d dashboard.Dashboard) []dashboard.Panel {
	var list []dashboard.Panel
	for _, p := range d.Panels {
		if p.RowPanel != nil {
			list = append(list, p.RowPanel.Panels...)
		} else {
			list = append(list, *p.Panel)
		}
	}
	return list
}

func expressions(p dashboard.Panel) []string {
	var list []string
	for _, target := range p.Targets {
		list = append(list, target.(prometheus.Dataquery).Expr)
	}
	return list
}

// must returns a builder's result, and panics on an error. Such an error is a bug in this package, and the panic makes
// the tests fail.
func must[T any](v T, err error) T {
	if err != nil {
		panic(fmt.Sprintf("dashboards: %v", err))
	}
	return v
}
