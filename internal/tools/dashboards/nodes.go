package dashboards

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/grafana/grafana-foundation-sdk/go/cog"
	"github.com/grafana/grafana-foundation-sdk/go/common"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/grafana/grafana-foundation-sdk/go/prometheus"
	"github.com/grafana/grafana-foundation-sdk/go/table"

	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/node/observe"
)

// Panels encode a node's state as a number, normally an index into observe.States. These two extra numbers are for
// nodes whose own metrics are unavailable.
const (
	stateDown      = -1 // no other node can reach the node
	stateNoMetrics = 99 // other nodes can reach the node, but Prometheus cannot
)

// nodeStateExpr returns an expression that encodes the state of each node as a number. If Prometheus has no metrics
// from a node, the state comes from estorajed_peer_up on the other nodes. The state is stateDown if none of them
// reaches the node, and stateNoMetrics otherwise.
func nodeStateExpr() string {
	var selfReported []string
	for i, state := range observe.States.Values {
		selfReported = append(selfReported, fmt.Sprintf(`%d * sum by (instance) (estorajed_state{$nodes,state=%q})`, i, state))
	}
	peerReported := `max by (instance) (label_replace(max by (peer) (estorajed_peer_up{$cluster}), "instance", "$1", "peer", "(.+)"))`
	// If a node reports no state, the expression below falls back to peerReported. It maps 0 to stateDown, and 1 to
	// stateNoMetrics.
	//
	// peerReported covers the whole cluster, but selfReported covers only the nodes selected on the dashboard. The
	// "unless" removes from peerReported each node that has metrics. Without it, a healthy node that is not selected
	// would show as stateNoMetrics.
	return fmt.Sprintf("%s or %d * %s %d unless on (instance) estorajed_state{$cluster}", strings.Join(selfReported, " + "), stateNoMetrics-stateDown, peerReported, stateDown)
}

func nodeStateMapping() dashboard.ValueMapping {
	byValue := map[string]colouredText{
		strconv.Itoa(stateDown):      {"down", "red"},
		strconv.Itoa(stateNoMetrics): {"no metrics", "orange"},
	}
	for i, state := range observe.States.Values {
		colour := "orange"
		if health.State(state) == health.Serving {
			colour = "green"
		}
		byValue[strconv.Itoa(i)] = colouredText{strings.ReplaceAll(state, "_", " "), colour}
	}
	return textMapping(byValue)
}

// A column shows one value for each node in a nodeTable.
type column struct {
	title, unit, expr string
	thresholds        []threshold             // determine the cell's background colour
	states            *dashboard.ValueMapping // maps values to the coloured text that the cell shows
}

// orNaN gives a column a value for each node. Grafana would drop the column of a query without any data.
const orNaN = ` or NaN * max by (instance) (up{$nodes})`

// nanMapping shows the values from orNaN like missing ones.
func nanMapping() dashboard.ValueMapping {
	m := dashboard.NewSpecialValueMap()
	m.Options.Match = dashboard.SpecialValueMatchNullAndNan
	m.Options.Result = dashboard.ValueMappingResult{Text: new("no data"), Color: new("transparent")}
	return dashboard.ValueMapping{SpecialValueMap: m}
}

// nodeTable returns a table with one row for each node. Each expression must return one value per instance.
func nodeTable(id uint32, title, description string, cols ...column) *table.PanelBuilder {
	p := table.NewPanelBuilder().Id(id).Title(title).Unit("none").Description(description).
		Span(gridColumns).Height(7).
		Thresholds(warnAt()).
		NoValue("no data").Mappings([]dashboard.ValueMapping{nanMapping()}).
		SortBy([]cog.Builder[common.TableSortByFieldState]{common.NewTableSortByFieldStateBuilder().DisplayName("Node")})
	names, order := map[string]string{"instance": "Node"}, map[string]int{"instance": 0}
	for i, c := range cols {
		p.WithTarget(instantQuery("", c.expr+orNaN).Format(prometheus.PromQueryFormatTable))
		value := "Value #" + refID(i)
		names[value], order[value] = c.title, i+1
		properties := []dashboard.DynamicConfigValue{{Id: "unit", Value: c.unit}, {Id: "decimals", Value: 1}}
		if c.unit == "none" || c.unit == "short" {
			properties[1].Value = 0
		}
		if c.thresholds != nil || c.states != nil {
			properties = append(properties,
				dashboard.DynamicConfigValue{Id: "custom.cellOptions", Value: map[string]string{"type": "color-background", "mode": "basic"}},
				dashboard.DynamicConfigValue{Id: "thresholds", Value: must(warnAt(c.thresholds...).Build())})
		}
		if c.states != nil {
			properties = append(properties, dashboard.DynamicConfigValue{Id: "mappings", Value: []dashboard.ValueMapping{*c.states, nanMapping()}})
		}
		p.OverrideByName(c.title, properties)
	}
	p.OverrideByName("Node", []dashboard.DynamicConfigValue{{Id: "links", Value: []map[string]any{{
		"title": "Open this node's Store and disk dashboard", "url": "/d/" + uidPrefix + "store?${datasource:queryparam}&${job:queryparam}&var-instance=${__value.text}&${__url_time_range}",
	}}}})
	return p.Transformations([]dashboard.DataTransformerConfig{
		{Id: "filterFieldsByName", Options: map[string]any{"exclude": map[string]any{"names": []string{"Time"}}}},
		{Id: "joinByField", Options: map[string]any{"byField": "instance", "mode": "outer"}},
		{Id: "organize", Options: map[string]any{"renameByName": names, "indexByName": order, "excludeByName": map[string]bool{}}},
	})
}
