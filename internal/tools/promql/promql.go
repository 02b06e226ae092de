// Package promql checks the expressions of dashboards and rules against the catalogue of metrics, so that no expression
// refers to a metric or label that the nodes do not export.
package promql

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql/parser"

	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/node/observe"
)

// targetLabels returns the labels that Prometheus adds to every series that it scrapes.
func targetLabels() []string { return []string{"instance", "job"} }

// externalMetricRE matches the names of metrics outside the catalogue. They come from etcd, the Go runtime, the process
// collector, Caddy, and Prometheus itself.
var externalMetricRE = regexp.MustCompile(`^((etcd|go|process|caddy|scrape|prometheus)_.+|up|ALERTS)$`)

// grafanaVariableRE matches Grafana's variables: $name, ${name} and ${name:format}. It does not match a reference to a
// capture group, such as $1.
var grafanaVariableRE = regexp.MustCompile(`\$([A-Za-z_]\w*|\{\w+(:\w+)?\})`)

// ExpandVariables replaces Grafana's variables, so that Prometheus accepts the expression. Built-in variables like
// $__rate_interval become the given window, such as "1m". All other variables become the pattern ".+".
func ExpandVariables(expr, window string) string {
	return grafanaVariableRE.ReplaceAllStringFunc(expr, func(name string) string {
		if strings.HasPrefix(name, "$__") || strings.HasPrefix(name, "${__") {
			return window
		}
		return ".+"
	})
}

// Parse parses an expression, which may contain Grafana's variables.
func Parse(expr string) (parser.Expr, error) {
	return parser.NewParser(parser.Options{}).ParseExpr(ExpandVariables(expr, "1m"))
}

// Metrics returns the names of all metrics in the expression. Histograms are listed under their name in the catalogue,
// without _bucket, _sum or _count.
func Metrics(expr string) ([]string, error) {
	tree, err := Parse(expr)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, s := range selectors(tree) {
		name := s.Name
		if m, _, known := lookupMetric(name); known {
			name = m.FullName()
		}
		names = append(names, name)
	}
	return names, nil
}

// Check returns an error if the syntax of an expression is wrong, or if it names a metric, a label or a label's value
// that does not exist. ruleNames lists the recording rules that the expression may use. The labels of those rules
// are unknown and are not checked.
func Check(expr string, ruleNames ...string) error {
	tree, err := Parse(expr)
	if err != nil {
		return fmt.Errorf("%w, in %s", err, expr)
	}
	for _, s := range selectors(tree) {
		if externalMetricRE.MatchString(s.Name) || slices.Contains(ruleNames, s.Name) {
			continue
		}
		m, suffix, known := lookupMetric(s.Name)
		if !known {
			return fmt.Errorf("no node has a metric %q, in %s", s.Name, expr)
		}
		for _, matcher := range s.LabelMatchers {
			if err := checkMatcher(m, suffix, matcher); err != nil {
				return fmt.Errorf("%w, in %s", err, expr)
			}
		}
	}
	if err := checkGrouping(tree, ruleNames); err != nil {
		return fmt.Errorf("%w, in %s", err, expr)
	}
	return nil
}

func selectors(tree parser.Node) (list []*parser.VectorSelector) {
	parser.Inspect(tree, func(node parser.Node, _ []parser.Node) error {
		if s, ok := node.(*parser.VectorSelector); ok {
			list = append(list, s)
		}
		return nil
	})
	return list
}

// lookupMetric finds the catalogue entry for a series name. If the series belongs to a histogram, it also returns the
// suffix: _bucket, _sum or _count.
func lookupMetric(name string) (m telemetry.Metric, suffix string, known bool) {
	for _, m := range observe.Catalogue() {
		suffix, hasPrefix := strings.CutPrefix(name, m.FullName())
		switch {
		case !hasPrefix:
		case suffix == "":
			return m, "", true
		case m.Type() == "histogram" && slices.Contains([]string{"_bucket", "_sum", "_count"}, suffix):
			return m, suffix, true
		}
	}
	return telemetry.Metric{}, "", false
}

func checkMatcher(m telemetry.Metric, suffix string, matcher *labels.Matcher) error {
	if matcher.Name == model.MetricNameLabel || slices.Contains(targetLabels(), matcher.Name) {
		return nil
	}
	if matcher.Name == "le" && suffix == "_bucket" {
		return checkBound(m, matcher)
	}
	i := slices.IndexFunc(m.Labels, func(l telemetry.Label) bool { return l.Name == matcher.Name })
	if i < 0 {
		return fmt.Errorf("%s has no label %s", m.FullName(), matcher.Name)
	}
	values := m.Labels[i].Values
	if values == nil || m.Name == "build_info" { // the label values are known only at run time
		return nil
	}
	positive := matcher
	switch matcher.Type {
	case labels.MatchNotEqual:
		positive = labels.MustNewMatcher(labels.MatchEqual, matcher.Name, matcher.Value)
	case labels.MatchNotRegexp:
		positive = labels.MustNewMatcher(labels.MatchRegexp, matcher.Name, matcher.Value)
	}
	for _, alternative := range alternatives(positive) {
		if !slices.ContainsFunc(values, alternative.Matches) {
			return fmt.Errorf("label %s of metric %s has no value that matches %s", matcher.Name, m.FullName(), alternative.Value)
		}
	}
	return nil
}

// alternatives splits a matcher for the regular expression "a|b" into matchers for "a" and "b", so that the caller can
// check each one separately.
func alternatives(m *labels.Matcher) []*labels.Matcher {
	if m.Type != labels.MatchRegexp || strings.ContainsAny(m.Value, "()") {
		return []*labels.Matcher{m}
	}
	var list []*labels.Matcher
	for part := range strings.SplitSeq(m.Value, "|") {
		list = append(list, labels.MustNewMatcher(labels.MatchRegexp, m.Name, part))
	}
	return list
}

// checkBound checks a matcher on the "le" label: its value must be the upper bound of one of the histogram's classic
// buckets. Whole numbers are refused: Prometheus 2 stores the bound 1 as "1", and Prometheus 3 as "1.0". No equality
// matcher would work with both.
func checkBound(m telemetry.Metric, matcher *labels.Matcher) error {
	if matcher.Value == "+Inf" {
		return nil
	}
	bound, err := strconv.ParseFloat(matcher.Value, 64)
	if err != nil || matcher.Type != labels.MatchEqual || !slices.Contains(m.Buckets, bound) {
		return fmt.Errorf("%s has no bucket %s", m.FullName(), matcher)
	}
	if bound == float64(int64(bound)) {
		return fmt.Errorf("%s is written differently by Prometheus 2 and 3; use a bound that is not a whole number", matcher)
	}
	return nil
}

// checkGrouping checks the labels by which results are grouped or joined. Each label must exist on a metric in the
// operands.
func checkGrouping(tree parser.Expr, ruleNames []string) (err error) {
	parser.Inspect(tree, func(node parser.Node, _ []parser.Node) error {
		var groupLabels []string
		switch node := node.(type) {
		case *parser.AggregateExpr:
			groupLabels = node.Grouping
		case *parser.BinaryExpr:
			if node.VectorMatching != nil {
				groupLabels = slices.Concat(node.VectorMatching.MatchingLabels, node.VectorMatching.Include)
			}
		}
		for _, label := range groupLabels {
			if !mayHaveLabel(node, label, ruleNames) && err == nil {
				err = fmt.Errorf("no operand has a label %s to group by", label)
			}
		}
		return nil
	})
	return err
}

// mayHaveLabel reports whether any part of the expression can produce the label. A label comes from a metric, or from a
// function such as label_replace. Recording rules and external metrics are assumed to have every label.
func mayHaveLabel(tree parser.Node, label string, ruleNames []string) (found bool) {
	if slices.Contains(targetLabels(), label) {
		return true
	}
	parser.Inspect(tree, func(node parser.Node, _ []parser.Node) error {
		switch node := node.(type) {
		case *parser.VectorSelector:
			m, suffix, known := lookupMetric(node.Name)
			found = found || !known && (externalMetricRE.MatchString(node.Name) || slices.Contains(ruleNames, node.Name)) ||
				label == "le" && suffix == "_bucket" ||
				slices.ContainsFunc(m.Labels, func(l telemetry.Label) bool { return l.Name == label })
		case *parser.Call:
			if !strings.HasPrefix(node.Func.Name, "label_") {
				break
			}
			if lit, ok := node.Args[1].(*parser.StringLiteral); ok {
				found = found || lit.Val == label
			}
		case *parser.AggregateExpr:
			if lit, ok := node.Param.(*parser.StringLiteral); ok {
				found = found || lit.Val == label
			}
		}
		return nil
	})
	return found
}
