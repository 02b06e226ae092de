package observability

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/promql/parser"
	"go.yaml.in/yaml/v3"
)

const (
	// speedup is the factor by which the test divides the time windows and waiting periods of the shipped rules.
	speedup = 60
	// scrapeInterval replaces the shipped scrape interval and rule evaluation interval.
	scrapeInterval = time.Second
	// minWindow is the lower limit for a shortened window. It spans enough scrapes to compute a rate, even on a
	// busy machine.
	minWindow = 10 * scrapeInterval
)

// speedUpRules shortens the durations in a file of rules. Nothing else in it changes.
func speedUpRules(file []byte) ([]byte, error) {
	var root yaml.Node
	if err := yaml.Unmarshal(file, &root); err != nil {
		return nil, err
	}
	for _, group := range items(field(&root, "groups")) {
		setField(group, "interval", model.Duration(scrapeInterval).String())
		for _, rule := range items(field(group, "rules")) {
			expr := field(rule, "expr")
			if expr == nil {
				return nil, fmt.Errorf("line %d: the rule has no expr field", rule.Line)
			}
			shorter, err := speedUpExpr(expr.Value)
			if err != nil {
				return nil, fmt.Errorf("line %d: %w", expr.Line, err)
			}
			expr.SetString(shorter)
			for _, name := range []string{"for", "keep_firing_for"} {
				wait := field(rule, name)
				if wait == nil {
					continue
				}
				d, err := model.ParseDuration(wait.Value)
				if err != nil {
					return nil, fmt.Errorf("line %d: %w", wait.Line, err)
				}
				wait.SetString((d / speedup).String())
			}
		}
	}
	return yaml.Marshal(&root)
}

// speedUpExpr shortens the windows and offsets of an expression.
func speedUpExpr(expr string) (string, error) {
	tree, err := parse(expr)
	if err != nil {
		return "", err
	}
	parser.Inspect(tree, func(node parser.Node, _ []parser.Node) error {
		switch node := node.(type) {
		case *parser.MatrixSelector:
			node.Range = max(node.Range/speedup, minWindow)
		case *parser.SubqueryExpr:
			node.Range = max(node.Range/speedup, minWindow)
			node.Step /= speedup
			node.OriginalOffset /= speedup
		case *parser.VectorSelector:
			node.OriginalOffset /= speedup
		}
		return nil
	})
	return tree.String(), nil
}

func parse(expr string) (parser.Expr, error) {
	tree, err := parser.NewParser(parser.Options{}).ParseExpr(expr)
	if err != nil {
		return nil, fmt.Errorf("%w, in %s", err, expr)
	}
	return tree, nil
}

// conditions splits an alert's expression into its conditions. A PromQL comparison normally drops the series for which
// it is false. Here comparisons are rewritten to return 0 or 1, so each condition yields data even when it is false.
func conditions(expr string) ([]string, error) {
	tree, err := parse(expr)
	if err != nil {
		return nil, err
	}
	parser.Inspect(tree, func(node parser.Node, _ []parser.Node) error {
		if b, ok := node.(*parser.BinaryExpr); ok && b.Op.IsComparisonOperator() {
			b.ReturnBool = true
		}
		return nil
	})
	var parts []string
	for _, part := range operands(tree) {
		parts = append(parts, part.String())
	}
	return parts, nil
}

// operands splits an expression at the operators 'and', 'or' and 'unless'. A part that contains absent(x) is replaced
// by x, because the test expects data from every part, and absent(x) yields none while x exists.
func operands(tree parser.Expr) []parser.Expr {
	switch node := tree.(type) {
	case *parser.ParenExpr:
		return operands(node.Expr)
	case *parser.BinaryExpr:
		if node.Op.IsSetOperator() {
			return slices.Concat(operands(node.LHS), operands(node.RHS))
		}
	}
	operand := tree
	parser.Inspect(tree, func(node parser.Node, _ []parser.Node) error {
		if call, ok := node.(*parser.Call); ok && strings.HasPrefix(call.Func.Name, "absent") {
			operand = call.Args[0]
		}
		return nil
	})
	return []parser.Expr{operand}
}

// field returns the value of a mapping's key, or nil. If node is a YAML document, field searches its top-level mapping.
func field(node *yaml.Node, name string) *yaml.Node {
	if node.Kind == yaml.DocumentNode {
		node = node.Content[0]
	}
	for i := 0; i+1 < len(node.Content); i += 2 {
		if node.Content[i].Value == name {
			return node.Content[i+1]
		}
	}
	return nil
}

func setField(mapping *yaml.Node, name, value string) {
	if old := field(mapping, name); old != nil {
		old.SetString(value)
		return
	}
	var k, v yaml.Node
	k.SetString(name)
	v.SetString(value)
	mapping.Content = append(mapping.Content, &k, &v)
}

func items(sequence *yaml.Node) []*yaml.Node {
	if sequence == nil {
		return nil
	}
	return sequence.Content
}
