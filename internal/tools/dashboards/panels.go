package dashboards

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/grafana/grafana-foundation-sdk/go/bargauge"
	"github.com/grafana/grafana-foundation-sdk/go/cog"
	"github.com/grafana/grafana-foundation-sdk/go/common"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/grafana/grafana-foundation-sdk/go/heatmap"
	"github.com/grafana/grafana-foundation-sdk/go/prometheus"
	"github.com/grafana/grafana-foundation-sdk/go/stat"
	"github.com/grafana/grafana-foundation-sdk/go/statetimeline"
	"github.com/grafana/grafana-foundation-sdk/go/table"
	"github.com/grafana/grafana-foundation-sdk/go/timeseries"
	"github.com/grafana/grafana-foundation-sdk/go/units"
)

type (
	panels = []cog.Builder[dashboard.Panel]
	target = *prometheus.DataqueryBuilder
)

// Panel widths, on a grid of 24 columns.
const (
	sixth   = gridColumns / 6
	quarter = gridColumns / 4
	third   = gridColumns / 3
	half    = gridColumns / 2
)

// byNode is the legend of a query with one series per node.
const byNode = "{{instance}}"

// orZero is appended to an expression to turn an empty result into 0. The result stays empty if no node reports any
// metrics, because the true value is then unknown.
const orZero = ` or 0 * max(estorajed_ready{$cluster})`

// firingAlerts selects the firing alerts of the cluster and its balancers. It filters by name, because the Prometheus
// server may also have unrelated alerts. The alert that Prometheus knows no cluster at all has no job.
const firingAlerts = `ALERTS{alertstate="firing",alertname=~"Estorajed.+",job=~"$job|$balancer_job|"}`

// query returns a range query, evaluated over the dashboard's time range. The legend may contain labels, such as
// {{instance}}.
func query(legend, expr string) target {
	return prometheus.NewDataqueryBuilder().Expr(expr).LegendFormat(legend).Range()
}

// exemplarQuery returns a range query that also shows exemplars, which are dots that link to traces in Jaeger.
// Grafana fetches them only for a panel's first query on a histogram.
func exemplarQuery(legend, expr string) target { return query(legend, expr).Exemplar(true) }

// instantQuery returns a query that is evaluated only once, at the end of the dashboard's time range.
func instantQuery(legend, expr string) target {
	return prometheus.NewDataqueryBuilder().Expr(expr).LegendFormat(legend).Instant()
}

// rate returns an expression for a counter's per-second rate, summed by the given labels.
// The matchers must select a job or an instance, usually with $nodes or $cluster (see expandMatchers).
func rate(counter, matchers string, by ...string) string {
	return fmt.Sprintf("%s(rate(%s{%s}[$__rate_interval]))", sumBy(by), counter, matchers)
}

// rateFromZero is rate for a node's counter that may rise before its first scrape, which Prometheus's rate would miss.
// A series that is new in the window, or whose node has started in it, has gained its whole value there. A series that
// only returns after failed scrapes is not new.
func rateFromZero(counter, matchers string, by ...string) string {
	const seconds = "($__rate_interval_ms / 1000)"
	series := counter + "{" + matchers + "}"
	isNew := fmt.Sprintf("(%s unless %[1]s offset $__rate_interval) and on (job, instance) up{$nodes} offset $__rate_interval == 1", series)
	hasStarted := fmt.Sprintf("%s and on (job, instance) abs(time() - estorajed_start_timestamp_seconds{$nodes}) < %s", series, seconds)
	return fmt.Sprintf("%s((%s or %s) / %s or rate(%s[$__rate_interval]))", sumBy(by), isNew, hasStarted, seconds, series)
}

// p99 returns an expression for the 99th percentile of a histogram.
func p99(histogram, matchers string, by ...string) string {
	return quantile("0.99", histogram, matchers, by...)
}

// recentP99 is p99 over the last 5 minutes, for panels that show only the current value. It has no result if nothing
// was observed.
func recentP99(histogram, matchers string, by ...string) string {
	return recentQuantile("0.99", histogram, matchers, by...)
}

func recentQuantile(q, histogram, matchers string, by ...string) string {
	return strings.ReplaceAll(quantile(q, histogram, matchers, by...), "$__rate_interval", "5m") + " >= 0"
}

// rareEventP99 is p99 over a 10-minute window, for events that do not happen every minute.
func rareEventP99(histogram, matchers string, by ...string) string {
	return fmt.Sprintf("histogram_quantile(0.99, %s(increase(%s_bucket{%s}[10m])))", sumBy(append(by, "le")), histogram, matchers)
}

// quantile returns an expression for a histogram's q-quantile. It uses classic buckets rather than native histograms,
// because every version of Prometheus supports classic buckets.
func quantile(q, histogram, matchers string, by ...string) string {
	return fmt.Sprintf("histogram_quantile(%s, %s)", q, rate(histogram+"_bucket", matchers, append(by, "le")...))
}

func sumBy(labels []string) string {
	if len(labels) == 0 {
		return "sum"
	}
	return "sum by (" + strings.Join(labels, ", ") + ") "
}

// statPanel returns a panel that shows a single value in large type. The panel has no colour unless thresholds are
// added.
func statPanel(id uint32, title, unit, description string, t target) *stat.PanelBuilder {
	return stat.NewPanelBuilder().Id(id).Title(title).Unit(unit).Description(description).WithTarget(t).
		Span(sixth).Height(4).
		ColorMode(common.BigValueColorModeBackgroundSolid).
		GraphMode(common.BigValueGraphModeNone).
		Orientation(common.VizOrientationAuto).
		ReduceOptions(common.NewReduceDataOptionsBuilder().Calcs([]string{"lastNotNull"})).
		Thresholds(warnAt()).
		NoValue("no data")
}

// namedStatPanel is like statPanel, but also shows which node the value belongs to.
func namedStatPanel(id uint32, title, unit, description string, t target) *stat.PanelBuilder {
	return statPanel(id, title, unit, description, t).TextMode(common.BigValueTextModeValueAndName)
}

// barGauge returns a bar chart with one bar per series, usually one per node. The bars are in the order of the query's
// results.
func barGauge(id uint32, title, unit, description string, targets ...target) *bargauge.PanelBuilder {
	p := bargauge.NewPanelBuilder().Id(id).Title(title).Unit(unit).Description(description).
		Span(quarter).Height(7).
		Min(0).
		Orientation(common.VizOrientationHorizontal).
		DisplayMode(common.BarGaugeDisplayModeBasic).
		ValueMode(common.BarGaugeValueModeText).
		ReduceOptions(common.NewReduceDataOptionsBuilder().Calcs([]string{"lastNotNull"})).
		Thresholds(baseColour("blue")).
		NoValue("no data")
	for i, t := range targets {
		// Grafana hides the name of a single bar, unless it has a display name.
		name := strings.NewReplacer("{{", "${__field.labels.", "}}", "}").Replace(*must(t.Build()).(prometheus.Dataquery).LegendFormat)
		if len(targets) == 1 {
			p.DisplayName(name)
		} else {
			p.OverrideByQuery(refID(i), []dashboard.DynamicConfigValue{{Id: "displayName", Value: name}})
		}
		p.WithTarget(t)
	}
	return p
}

// shortestAxis is how far a graph's axis reaches at least, by unit; 1 for other units. Grafana would show 0 to 100 for
// a series of zeros. The values are small, so that they do not flatten real data.
var shortestAxis = map[string]float64{
	units.Seconds: 0.001, units.OpsPerSecond: 0.1, units.RequestsPerSecond: 0.1, units.BytesIEC: 1024, units.BytesPerSecondIEC: 1024,
}

// graph returns a time series panel whose y-axis starts at zero.
func graph(id uint32, title, unit, description string, targets ...target) *timeseries.PanelBuilder {
	p := timeseries.NewPanelBuilder().Id(id).Title(title).Unit(unit).Description(description).
		Span(third).Height(8).
		Min(0).AxisSoftMax(cmp.Or(shortestAxis[unit], 1)).LineWidth(1).FillOpacity(5).ShowPoints(common.VisibilityModeNever).
		Thresholds(warnAt()).
		Legend(common.NewVizLegendOptionsBuilder().ShowLegend(true).DisplayMode(common.LegendDisplayModeList).Placement(common.LegendPlacementBottom)).
		Tooltip(common.NewVizTooltipOptionsBuilder().Mode(common.TooltipDisplayModeMulti).Sort(common.SortOrderDescending))
	for _, t := range targets {
		p.WithTarget(t)
	}
	return p
}

// stackedGraph returns a graph with stacked series, for values that add up to a total.
func stackedGraph(id uint32, title, unit, description string, targets ...target) *timeseries.PanelBuilder {
	return graph(id, title, unit, description, targets...).FillOpacity(30).
		Stacking(common.NewStackingConfigBuilder().Mode(common.StackingModeNormal))
}

// colourByStatus colours the series of p by HTTP status code. Failures (5xx) are red, and overload (429) is orange.
func colourByStatus(p *timeseries.PanelBuilder) *timeseries.PanelBuilder {
	for _, rule := range []struct{ codes, colour string }{{"/^[23]/", "green"}, {"/^4/", "blue"}, {"429", "orange"}, {"/^5/", "red"}} {
		p.OverrideByRegexp(rule.codes, []dashboard.DynamicConfigValue{{Id: "color", Value: map[string]string{"mode": "shades", "fixedColor": rule.colour}}})
	}
	return p
}

// withLimitLine adds a dashed line to p, at an alert's threshold or at a hard limit. The axis always reaches it.
func withLimitLine(p *timeseries.PanelBuilder, limit float64) *timeseries.PanelBuilder {
	return p.AxisSoftMax(limit).Thresholds(baseColour("transparent", threshold{limit, "red"})).
		ThresholdsStyle(common.NewGraphThresholdsStyleConfigBuilder().Mode(common.GraphThresholdsStyleModeDashed))
}

// timeline returns a panel with one horizontal band for each node, coloured by the node's state.
func timeline(id uint32, title, description string, states dashboard.ValueMapping, targets ...target) *statetimeline.PanelBuilder {
	p := statetimeline.NewPanelBuilder().Id(id).Title(title).Unit("none").Description(description).
		Span(half).Height(8).
		Mappings([]dashboard.ValueMapping{states}).
		ColorScheme(dashboard.NewFieldColorBuilder().Mode(dashboard.FieldColorModeIdFixed).FixedColor("gray")). // colours by thresholds would override the mappings
		Thresholds(warnAt()).
		ShowValue(common.VisibilityModeNever).
		Legend(common.NewVizLegendOptionsBuilder().ShowLegend(true).DisplayMode(common.LegendDisplayModeList).Placement(common.LegendPlacementBottom)).
		Tooltip(common.NewVizTooltipOptionsBuilder().Mode(common.TooltipDisplayModeSingle))
	for _, t := range targets {
		p.WithTarget(t)
	}
	return p
}

// A threshold is the value at which a colour begins: threshold{1, "red"} shows 1 and above in red.
type threshold struct {
	value  float64
	colour string
}

// warnAt returns thresholds with no colour below the first step, so that colour appears only when action is needed.
func warnAt(steps ...threshold) cog.Builder[dashboard.ThresholdsConfig] {
	return baseColour("transparent", steps...)
}

// lowestValue is below every value that a panel shows.
const lowestValue = -1e6

// colourBelow returns thresholds with the given colour below the first step. "No data" takes the base colour, so the
// base stays transparent.
func colourBelow(colour string, steps ...threshold) cog.Builder[dashboard.ThresholdsConfig] {
	return warnAt(append([]threshold{{lowestValue, colour}}, steps...)...)
}

func baseColour(base string, steps ...threshold) cog.Builder[dashboard.ThresholdsConfig] {
	all := []dashboard.Threshold{{Color: base}}
	for _, s := range steps {
		all = append(all, dashboard.Threshold{Value: &s.value, Color: s.colour})
	}
	return dashboard.NewThresholdsConfigBuilder().Mode(dashboard.ThresholdsModeAbsolute).Steps(all)
}

// A colouredText is what a panel shows in place of a number, such as a red "down".
type colouredText struct{ text, colour string }

// textMapping returns a mapping that displays each given value as coloured text.
func textMapping(byValue map[string]colouredText) dashboard.ValueMapping {
	m := dashboard.NewValueMap()
	m.Options = make(map[string]dashboard.ValueMappingResult)
	for value, ct := range byValue {
		m.Options[value] = dashboard.ValueMappingResult{Text: new(ct.text), Color: new(ct.colour)}
	}
	return dashboard.ValueMapping{ValueMap: m}
}

// heatmapPanel returns a heatmap of how many observations fell into each bucket of a histogram.
func heatmapPanel(id uint32, title, description string, targets ...target) *heatmap.PanelBuilder {
	p := heatmap.NewPanelBuilder().Id(id).Title(title).Unit("none").Description(description).
		Span(third).Height(8).
		Calculate(false).
		YAxis(heatmap.NewYAxisConfigBuilder().Unit("s")).
		Color(heatmap.NewHeatmapColorOptionsBuilder().Mode(heatmap.HeatmapColorModeScheme).Scheme("Blues").Exponent(0.5).Steps(32)).
		Tooltip(heatmap.NewHeatmapTooltipBuilder().Mode(common.TooltipDisplayModeSingle).YHistogram(true)).
		FilterValues(heatmap.NewFilterValueRangeBuilder().Le(1e-9))
	for _, t := range targets {
		p.WithTarget(t.Format(prometheus.PromQueryFormatHeatmap))
	}
	return p
}

// alertTable returns a table of the firing alerts.
func alertTable(id uint32, title, description string) *table.PanelBuilder {
	return table.NewPanelBuilder().Id(id).Title(title).Unit("none").Description(description).
		Span(third).Height(8).
		Thresholds(warnAt()).NoValue("no alert fires").
		WithTarget(instantQuery("", `max by (severity, alertname, instance) (`+firingAlerts+`)`).Format(prometheus.PromQueryFormatTable)).
		Transformations([]dashboard.DataTransformerConfig{{Id: "organize", Options: map[string]any{
			"excludeByName": map[string]bool{"Time": true, "Value": true},
			"indexByName":   map[string]int{"severity": 0, "alertname": 1, "instance": 2},
			"renameByName":  map[string]string{"severity": "Severity", "alertname": "Alert", "instance": "Node"},
		}}})
}

// matrixHeight shows twelve nodes without scrolling.
const matrixHeight = 14

// linkMatrix returns a table with a row and a column for each node. Negative values stand for links that fail.
func linkMatrix(id uint32, title, description string) *table.PanelBuilder {
	const expr = `max by (instance, peer) ((estorajed_peer_large_packets_lost{$cluster} == 1) - 3 or (estorajed_peer_up{$cluster} == 0) - 1 or estorajed_peer_round_trip_seconds{$cluster})`
	return table.NewPanelBuilder().Id(id).Title(title).Unit(units.Seconds).Description(description).
		Span(gridColumns-quarter).Height(matrixHeight).
		Thresholds(colourBelow("red", threshold{0, "green"})).NoValue("–").
		Mappings([]dashboard.ValueMapping{textMapping(map[string]colouredText{"-1": {"unreachable", "red"}, "-2": {"large packets lost", "red"}})}).
		OverrideByFieldType("number", []dashboard.DynamicConfigValue{
			{Id: "custom.cellOptions", Value: map[string]string{"type": "color-background", "mode": "basic"}}, {Id: "custom.minWidth", Value: 70},
		}).
		WithTarget(instantQuery("", expr).Format(prometheus.PromQueryFormatTable)).
		Transformations([]dashboard.DataTransformerConfig{
			// Columns come in the order in which the rows first name them.
			{Id: "sortBy", Options: map[string]any{"sort": []map[string]string{{"field": "peer"}}}},
			{Id: "groupingToMatrix", Options: map[string]string{"rowField": "instance", "columnField": "peer", "valueField": "Value", "emptyValue": "null"}},
			{Id: "sortBy", Options: map[string]any{"sort": []map[string]string{{"field": `instance\peer`}}}},
		})
}
