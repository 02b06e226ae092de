package observability

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A Dashboard holds the parts of a Grafana dashboard's JSON that concern queries.
type Dashboard struct {
	UID         string
	Title       string
	Panels      []Panel
	Templating  struct{ List []Variable }
	Annotations struct{ List []Annotation }
}

// A Panel shows the results of queries. A collapsed row is also a Panel, and contains other panels.
type Panel struct {
	ID      int
	Title   string
	Type    string
	Panels  []Panel
	Targets []struct{ RefID, Expr string }
}

// A Variable is a template variable, whose value the dashboard's user selects.
type Variable struct {
	Name       string
	Type       string
	Query      any // a string, or an object whose field "query" holds the string
	Regex      string
	AllValue   string
	IncludeAll bool
	Multi      bool
}

// An Annotation marks points in time on all panels.
type Annotation struct {
	Name   string
	Expr   string
	Target struct{ Expr string }
}

// A Query is an expression and its location in a dashboard or rule.
type Query struct {
	Location   string // for example "estorajed-store, panel 12 A", or the rule's name
	Title      string // the panel's title
	Expr       string
	LatestOnly bool // the panel shows only the latest value of each series
}

func (q Query) String() string { return fmt.Sprintf("%s (%s): %s", q.Location, q.Title, q.Expr) }

// LoadDashboards reads all dashboards in a folder.
func LoadDashboards(dir string) ([]Dashboard, error) {
	files, err := filepath.Glob(filepath.Join(dir, "*.json"))
	if err != nil {
		return nil, err
	}
	if len(files) == 0 {
		return nil, fmt.Errorf("no dashboards in %s", dir)
	}
	var list []Dashboard
	for _, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		var d Dashboard
		if err := json.Unmarshal(b, &d); err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		list = append(list, d)
	}
	return list, nil
}

// Queries returns the queries of all annotations and panels.
func (d Dashboard) Queries() (list []Query) {
	for _, a := range d.Annotations.List {
		if expr := cmp.Or(a.Expr, a.Target.Expr); expr != "" {
			list = append(list, Query{Location: d.UID + ", annotation " + a.Name, Title: a.Name, Expr: expr})
		}
	}
	return append(list, d.queries(d.Panels)...)
}

func (d Dashboard) queries(panels []Panel) (list []Query) {
	for _, p := range panels {
		for _, t := range p.Targets {
			list = append(list, Query{
				Location: fmt.Sprintf("%s, panel %d %s", d.UID, p.ID, t.RefID), Title: p.Title, Expr: t.Expr,
				LatestOnly: slices.Contains([]string{"stat", "gauge", "bargauge"}, p.Type),
			})
		}
		list = append(list, d.queries(p.Panels)...)
	}
	return list
}

// labelValues matches the only function that the dashboards' variables call.
var labelValues = regexp.MustCompile(`^label_values\((?:(.+), *)?([a-z_]+)\)$`)

// Source returns the arguments of the variable's query, label_values(selector, label). An empty selector means all
// series. isQuery is false if the variable does not query Prometheus.
func (v Variable) Source() (selector, label string, isQuery bool, err error) {
	if v.Type != "query" {
		return "", "", false, nil
	}
	text, _ := v.Query.(string)
	if fields, ok := v.Query.(map[string]any); ok {
		text, _ = fields["query"].(string)
	}
	parts := labelValues.FindStringSubmatch(text)
	if parts == nil {
		return "", "", true, fmt.Errorf("variable %s: %q is not label_values(selector, label)", v.Name, text)
	}
	return parts[1], parts[2], true, nil
}

// ExpandAll returns the text that Grafana substitutes for the variable when the user selects all values.
func (v Variable) ExpandAll(values []string) string {
	if v.AllValue != "" {
		return v.AllValue
	}
	var escaped []string
	for _, value := range values {
		escaped = append(escaped, regexp.QuoteMeta(value))
	}
	if len(escaped) > 0 && (!v.Multi && !v.IncludeAll || len(escaped) == 1) {
		return escaped[0]
	}
	return "(" + strings.Join(escaped, "|") + ")"
}

// variableName matches $name, ${name} and ${name:format}, but not the $1 of label_replace.
var variableName = regexp.MustCompile(`\$(?:([A-Za-z_]\w*)|\{(\w+)(?::\w+)?\})`)

// Interpolate inserts values for Grafana's variables. It also handles built-in variables: for example, $__range becomes
// timeRange. An unknown variable is an error, because Grafana would send it to Prometheus unexpanded.
func Interpolate(expr string, values map[string]string, timeRange time.Duration) (string, error) {
	seconds := func(d time.Duration) string { return strconv.Itoa(int(d.Seconds())) }
	builtins := map[string]string{
		"__interval":         seconds(scrapeInterval) + "s",
		"__interval_ms":      strconv.Itoa(int(scrapeInterval.Milliseconds())),
		"__rate_interval":    seconds(4*scrapeInterval) + "s", // Grafana's minimum: four scrape intervals
		"__rate_interval_ms": strconv.Itoa(int(4 * scrapeInterval.Milliseconds())),
		"__range":            seconds(timeRange) + "s",
		"__range_s":          seconds(timeRange),
		"__range_ms":         strconv.Itoa(int(timeRange.Milliseconds())),
	}
	var unknown []string
	text := variableName.ReplaceAllStringFunc(expr, func(match string) string {
		name := strings.Join(variableName.FindStringSubmatch(match)[1:], "")
		if value, ok := values[name]; ok {
			return value
		}
		if value, ok := builtins[name]; ok {
			return value
		}
		unknown = append(unknown, match)
		return match
	})
	if len(unknown) > 0 {
		slices.Sort(unknown)
		return "", fmt.Errorf("undefined variables: %s", strings.Join(slices.Compact(unknown), ", "))
	}
	return text, nil
}
