package dashboards

//lint:file-ignore SA1019 dashboard.Dashboard is deprecated, but its successor dashboardv2 needs a recent Grafana.

import (
	"strings"

	"github.com/grafana/grafana-foundation-sdk/go/cog"
	"github.com/grafana/grafana-foundation-sdk/go/common"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/grafana/grafana-foundation-sdk/go/prometheus"
)

const (
	uidPrefix   = "estorajed-" // prefix of every dashboard's uid
	gridColumns = 24           // width of Grafana's grid
	firstRowID  = 1000         // first ID for rows; panels have smaller IDs
)

// A board describes one dashboard. board.build converts it to Grafana's model.
type board struct {
	name        string // the dashboard's uid in Grafana, without uidPrefix
	title       string
	description string
	variables   []cog.Builder[dashboard.VariableModel] // added to the variables that all dashboards share
	sections    []section
}

// A section is a row of the dashboard with the panels below it. The first section holds the most important figures and
// has no title.
type section struct {
	title     string
	collapsed bool // for rarely needed panels; Grafana queries the data only when the row is opened
	panels    []cog.Builder[dashboard.Panel]
}

// build makes the dashboard and adds the settings that all dashboards share.
func (b board) build() dashboard.Dashboard {
	d := dashboard.NewDashboardBuilder("estorajed / "+b.title).
		Uid(uidPrefix+b.name).
		Description(b.description).
		Tags([]string{"estorajed"}).
		Readonly().
		Timezone("browser").
		Time("now-1h", "now").
		Refresh("10s").
		Tooltip(dashboard.DashboardCursorSyncCrosshair).
		Variables(append(sharedVariables(), b.variables...)).
		Annotations(annotations()).
		Link(dashboard.NewDashboardLinkBuilder("Dashboards").
			Type(dashboard.DashboardLinkTypeDashboards).
			Tags([]string{"estorajed"}).
			IncludeVars(true).
			KeepTime(true))
	built := must(d.Build())
	built.Links[0].Placement = nil // show the links beside the variables; by default the builder puts them in a menu
	built.Panels = b.layoutPanels()
	return built
}

// layoutPanels lays the panels out from left to right, section by section. Panels that are side by side must have the
// same height.
func (b board) layoutPanels() []dashboard.PanelOrRowPanel {
	var all []dashboard.PanelOrRowPanel
	y := uint32(0)
	for i, s := range b.sections {
		if s.title != "" {
			row := must(dashboard.NewRowBuilder(s.title).Id(firstRowID + uint32(i)).Collapsed(s.collapsed).
				GridPos(dashboard.GridPos{Y: y, W: gridColumns, H: 1}).Build())
			all = append(all, dashboard.PanelOrRowPanel{RowPanel: &row})
			y++
		}
		x, top := uint32(0), y
		for _, builder := range s.panels {
			panel := finalizePanel(must(builder.Build()))
			if x+panel.GridPos.W > gridColumns {
				panic("dashboards: panel " + *panel.Title + " extends past the right edge of the grid")
			}
			panel.GridPos.X, panel.GridPos.Y = x, y
			if x += panel.GridPos.W; x == gridColumns {
				x, y = 0, y+panel.GridPos.H
			}
			if s.collapsed {
				row := all[len(all)-1].RowPanel
				row.Panels = append(row.Panels, panel)
			} else {
				all = append(all, dashboard.PanelOrRowPanel{Panel: &panel})
			}
		}
		if x != 0 {
			panic("dashboards: dashboard " + b.name + ", section " + s.title + ": the last line of panels is not full")
		}
		if s.collapsed {
			y = top // collapsed panels take up no space
		}
	}
	return all
}

// finalizePanel fills in the fields that Grafana's editor would set: the names of the panel's queries, and its data
// source. It also expands $nodes and $cluster in the queries.
func finalizePanel(p dashboard.Panel) dashboard.Panel {
	source := datasourceRef()
	p.Datasource = &source
	for i, target := range p.Targets {
		query := target.(prometheus.Dataquery)
		query.RefId = new(refID(i))
		query.Datasource = &source
		query.Expr = expandMatchers(query.Expr)
		p.Targets[i] = query
	}
	return p
}

// refID returns the name of a panel's i-th query.
func refID(i int) string { return string('A' + rune(i)) }

// datasourceRef returns a reference to the Prometheus that is selected in the dashboard variable "datasource".
func datasourceRef() common.DataSourceRef {
	return common.DataSourceRef{Type: new("prometheus"), Uid: new("${datasource}")}
}

// expandMatchers replaces $nodes and $cluster with label matchers. $nodes matches the nodes selected at the top of the
// dashboard, and $cluster matches all nodes.
func expandMatchers(expr string) string {
	return strings.NewReplacer("$nodes", `job=~"$job",instance=~"$instance"`, "$cluster", `job=~"$job"`).Replace(expr)
}

func sharedVariables() []cog.Builder[dashboard.VariableModel] {
	return []cog.Builder[dashboard.VariableModel]{
		dashboard.NewDatasourceVariableBuilder("datasource").Label("Prometheus").Type("prometheus"),
		labelValuesVariable("job", "Cluster", "estorajed_build_info", "job").
			Description("The job under which Prometheus scrapes the nodes of one cluster."),
		labelValuesVariable("balancer_job", "Balancer job", `estorajed:balancer_has_cluster:bool{cluster_job=~"$job"}`, "job").
			Description("The job under which Prometheus scrapes the balancers of this cluster.").Hide(dashboard.VariableHideHideVariable),
		labelValuesVariable("instance", "Node", `estorajed_build_info{job=~"$job"}`, "instance").
			Description("The nodes to compare. Panels about the whole cluster ignore this selection.").
			Multi(true).IncludeAll(true).
			Current(dashboard.VariableOption{Text: stringArray("All"), Value: stringArray("$__all")}),
	}
}

// labelValuesVariable returns a variable whose values come from Prometheus. Grafana reads them again when the time
// range changes.
func labelValuesVariable(name, title, metric, label string) *dashboard.QueryVariableBuilder {
	query := "label_values(" + metric + ", " + label + ")"
	return dashboard.NewQueryVariableBuilder(name).Label(title).Datasource(datasourceRef()).
		Query(dashboard.StringOrMap{String: &query}).Definition(query).
		Refresh(dashboard.VariableRefreshOnTimeRangeChanged).Sort(dashboard.VariableSortNumericalAsc) // Grafana may drop the natural order
}

func stringArray(values ...string) dashboard.StringOrArrayOfString {
	return dashboard.StringOrArrayOfString{ArrayOfString: values}
}

// restarted selects the nodes that started within the last minute. The first term works even if the node's clock is
// wrong, but needs a sample from before the restart. The time() term catches a node that has no such sample.
const restarted = `estorajed_start_timestamp_seconds{$cluster} != last_over_time(estorajed_start_timestamp_seconds{$cluster}[1h] offset 1m) ` +
	`or time() - estorajed_start_timestamp_seconds{$cluster} < 60`

// ringChanged has a value for a minute after the ring has changed. changes() would need two samples within that minute.
const ringChanged = `max(estorajed_ring_epoch{$cluster}) > max(estorajed_ring_epoch{$cluster} offset 1m)`

const policyChanged = `max(estorajed_policy_serial{$cluster}) > max(estorajed_policy_serial{$cluster} offset 1m)`

// newVersion selects the nodes whose version has appeared within the last minute. A version also reappears when a node
// returns from an outage. The second "unless" excludes this case: it drops a node that was seen earlier in the last 24
// hours, and has had only one version in that time.
const newVersion = `estorajed_build_info{$cluster} unless estorajed_build_info{$cluster} offset 1m unless ` +
	`(last_over_time(estorajed_build_info{$cluster}[1d] offset 1m) and on (instance) count by (instance) (last_over_time(estorajed_build_info{$cluster}[1d])) == 1)`

// annotations returns the markers for events such as alerts and restarts. Every graph shows them.
func annotations() []cog.Builder[dashboard.AnnotationQuery] {
	annotation := func(name, colour, title, expr string) cog.Builder[dashboard.AnnotationQuery] {
		return dashboard.NewAnnotationQueryBuilder().Name(name).IconColor(colour).Datasource(datasourceRef()).
			Expr(expandMatchers(expr)).Step("30s").TitleFormat(title)
	}
	return []cog.Builder[dashboard.AnnotationQuery]{
		annotation("Alerts", "red", "{{alertname}} {{instance}}", firingAlerts),
		annotation("Restarts", "orange", "{{instance}} was started", restarted),
		annotation("Ring changes", "blue", "the ring changed", ringChanged),
		annotation("Policy changes", "green", "tokens or rules changed", policyChanged),
		annotation("Versions", "purple", "{{instance}} runs {{version}}", newVersion),
	}
}
