//go:build system

package observability

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	prometheus "github.com/prometheus/client_golang/api/prometheus/v1"
)

// TestDashboardsAlertsAndTraces takes a healthy cluster through faults back to health. Each subtest depends on the
// effects of the earlier ones.
func TestDashboardsAlertsAndTraces(t *testing.T) {
	r := newRig(t)
	load(t, r.balancer.Address(), clients)
	t.Run("one request is one trace", r.checkTrace)
	t.Run("an exemplar leads to its trace", r.checkExemplar)
	t.Run("nothing fires while all is well", r.checkHealthy)
	t.Run("alerts fire and resolve", r.checkAlerts)
	t.Run("every query has data", r.checkQueries)
}

// An excuse says why a query has no data in this test.
type excuse struct {
	why    string
	seldom bool // the query occasionally has data, which is not an error
}

// withoutData returns the queries that have no data in this test, keyed by Query.Place.
func withoutData() map[string]excuse {
	excused := map[string]excuse{
		"estorajed-cluster, panel 44 A": {why: "no node has a reason to refuse another"},
		"estorajed-latency, panel 10 G": {why: "an accept seldom has to wait for another write of its key", seldom: true},
		"estorajed-latency, panel 11 C": {why: "each of three nodes has a copy of every key, so no read is forwarded"},
		"estorajed-latency, panel 11 F": {why: "a read at a replica seldom has to wait for other requests for its key", seldom: true},
	}
	for _, dashboard := range []string{"caddy", "cluster", "latency", "overview", "repair", "ring", "runtime", "store"} {
		excused["estorajed-"+dashboard+", annotation Ring changes"] = excuse{why: "each of three nodes has a copy of every key, so no partition moves"}
	}
	return excused
}

// checkQueries expects data for every query of every dashboard and rule, unless withoutData says why there is none.
func (r *rig) checkQueries(t *testing.T) {
	queries := append(r.panels(t), r.rules(t)...)
	excused := withoutData()
	var wanted []Query
	for _, q := range queries {
		excuse, without := excused[q.Place]
		delete(excused, q.Place)
		if !without {
			wanted = append(wanted, q)
		} else if !excuse.seldom && r.answers(t.Context(), q) == nil {
			t.Errorf("%v\nhas data, although %s", q, excuse.why)
		}
	}
	for place := range excused {
		t.Errorf("%s is listed in withoutData, but there is no such query", place)
	}
	eventually(t, answerWithin, func(context.Context) error { // ignore the deadline: hundreds of queries may outlast it
		var errs []error
		wanted = slices.DeleteFunc(wanted, func(q Query) bool {
			err := r.answers(t.Context(), q)
			if err != nil {
				errs = append(errs, fmt.Errorf("%v\n\t%w", q, err))
			}
			return err == nil
		})
		if len(errs) == 0 {
			return nil
		}
		return fmt.Errorf("%d of %d queries fail:\n%w", len(errs), len(queries), errors.Join(errs...))
	})
}

// answers returns nil if a query has the data that its panel needs.
func (r *rig) answers(ctx context.Context, q Query) error {
	if q.Single {
		return r.shows(ctx, q.Expr)
	}
	return r.has(ctx, q.Expr)
}

// panels returns the queries of all dashboards as Grafana would send them.
func (r *rig) panels(t *testing.T) (list []Query) {
	t.Helper()
	dashboards, err := Dashboards("../../../dashboards/grafana")
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range dashboards {
		chosen := r.values(t, d)
		for _, q := range d.Queries() {
			if q.Expr, err = Interpolate(q.Expr, chosen, time.Since(r.began)); err != nil {
				t.Errorf("%v\n%v", q, err)
				continue
			}
			list = append(list, q)
		}
	}
	return list
}

// rules returns the queries of all rules that Prometheus has loaded. Each condition of an alert must return data,
// whether or not the alert fires.
func (r *rig) rules(t *testing.T) (list []Query) {
	t.Helper()
	loaded, err := r.metrics.Rules(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, group := range loaded.Groups {
		for _, rule := range group.Rules {
			switch rule := rule.(type) {
			case prometheus.RecordingRule:
				list = append(list, Query{Place: "rule " + rule.Name, Expr: rule.Name})
				if rule.LastError != "" {
					t.Errorf("rule %s: %s", rule.Name, rule.LastError)
				}
			case prometheus.AlertingRule:
				if rule.LastError != "" {
					t.Errorf("alert %s: %s", rule.Name, rule.LastError)
				}
				parts, err := conditions(rule.Query)
				if err != nil {
					t.Errorf("alert %s: %v", rule.Name, err)
				}
				for i, part := range parts {
					list = append(list, Query{Place: fmt.Sprintf("alert %s, condition %d", rule.Name, i+1), Expr: part})
				}
			}
		}
	}
	if len(list) == 0 {
		t.Error("Prometheus has no rules")
	}
	return list
}
