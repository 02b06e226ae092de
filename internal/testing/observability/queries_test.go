//go:build system

package observability

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	prometheus "github.com/prometheus/client_golang/api/prometheus/v1"
	"github.com/prometheus/common/model"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

// dataTimeout is how long it may take until an expression has data. The queries run after all faults have ended, so
// most expressions have data at once.
const dataTimeout = 3 * minWindow

// queryRange returns the values of an expression since the rig started.
func (r *observedRig) queryRange(ctx context.Context, expr string) ([]*model.SampleStream, error) {
	value, _, _, err := r.promAPI.QueryRange(ctx, expr, prometheus.Range{Start: r.began, End: time.Now(), Step: scrapeInterval})
	if err != nil {
		return nil, fmt.Errorf("the Prometheus query %s failed: %w", expr, err)
	}
	matrix, ok := value.(model.Matrix)
	if !ok {
		return nil, fmt.Errorf("%s returned the unexpected type %s", expr, value.Type())
	}
	return matrix, nil
}

// queryInstant returns the current value of an expression.
func (r *observedRig) queryInstant(ctx context.Context, expr string) (model.Vector, error) {
	value, _, _, err := r.promAPI.Query(ctx, expr, time.Now())
	if err != nil {
		return nil, fmt.Errorf("the Prometheus query %s failed: %w", expr, err)
	}
	switch value := value.(type) {
	case model.Vector:
		return value, nil
	case *model.Scalar:
		return model.Vector{{Value: value.Value, Timestamp: value.Timestamp}}, nil
	}
	return nil, fmt.Errorf("%s returned the unexpected type %s", expr, value.Type())
}

// checkRangeData returns nil if an expression had a value other than NaN at any time since the rig started.
func (r *observedRig) checkRangeData(ctx context.Context, expr string) error {
	streams, err := r.queryRange(ctx, expr)
	if err != nil {
		return err
	}
	for _, s := range streams {
		if slices.ContainsFunc(s.Values, func(p model.SamplePair) bool { return !math.IsNaN(float64(p.Value)) }) || len(s.Histograms) > 0 {
			return nil
		}
	}
	return fmt.Errorf("no data: %s returned %d series, and none has a numeric value", expr, len(streams))
}

// checkInstantData returns nil if each series of an expression currently has a value other than NaN. Panels that show a
// single number require such a value.
func (r *observedRig) checkInstantData(ctx context.Context, expr string) error {
	vector, err := r.queryInstant(ctx, expr)
	if err != nil {
		return err
	}
	if len(vector) == 0 {
		return fmt.Errorf("no data now: %s", expr)
	}
	for _, s := range vector {
		if s.Histogram == nil && math.IsNaN(float64(s.Value)) {
			return fmt.Errorf("not a number: %s gives %s", expr, vector)
		}
	}
	return nil
}

// variableValues asks Prometheus for the possible values of each dashboard variable, and selects all of them.
func (r *observedRig) variableValues(t *testing.T, d Dashboard) map[string]string {
	t.Helper()
	vars := map[string]string{}
	for _, v := range d.Templating.List {
		selector, label, isQuery, err := v.Source()
		if err != nil {
			t.Errorf("dashboard %s: %v", d.UID, err)
		}
		if !isQuery || err != nil {
			continue
		}
		var matches []string
		if selector != "" {
			if selector, err = Interpolate(selector, vars, time.Since(r.began)); err != nil {
				t.Errorf("dashboard %s, variable %s: %v", d.UID, v.Name, err)
				continue
			}
			matches = []string{selector}
		}
		var texts []string
		poll.UntilContext(t, dataTimeout, func(ctx context.Context) error {
			found, _, _, err := r.promAPI.LabelValues(ctx, label, matches, r.began, time.Now())
			if err == nil && len(found) == 0 {
				err = errors.New("the label has no values")
			}
			if err != nil {
				return fmt.Errorf("dashboard %s, variable %s: %s of %s: %w", d.UID, v.Name, label, selector, err)
			}
			for _, value := range found {
				texts = append(texts, string(value))
			}
			return nil
		})
		vars[v.Name] = v.ExpandAll(texts)
	}
	return vars
}

// checkNodeSelection selects one node of a healthy cluster. The panel of node states must then show only that node.
func (r *observedRig) checkNodeSelection(t *testing.T) {
	t.Helper()
	dashboards, err := LoadDashboards("../../../dashboards/grafana")
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range dashboards {
		for _, q := range d.Queries() {
			if !strings.Contains(q.Title, "State of the nodes") {
				continue
			}
			vars := r.variableValues(t, d)
			vars["instance"] = "node_1"
			expr, err := Interpolate(q.Expr, vars, time.Since(r.began))
			if err != nil {
				t.Fatal(err)
			}
			poll.UntilContext(t, dataTimeout, func(ctx context.Context) error {
				if states, err := r.queryInstant(ctx, expr); err != nil || len(states) != 1 {
					return fmt.Errorf("with one node selected, the states are %v (%v)", states, err)
				}
				return nil
			})
			return
		}
	}
	t.Error("no dashboard shows the state of the nodes")
}
