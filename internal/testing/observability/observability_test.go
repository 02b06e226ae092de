//go:build system

package observability

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	prometheus "github.com/prometheus/client_golang/api/prometheus/v1"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// TestDashboardsAlertsAndTraces takes a healthy cluster through faults back to health. Each subtest depends on the
// effects of the earlier ones.
func TestDashboardsAlertsAndTraces(t *testing.T) {
	r := newRig(t)
	startLoad(t, r.balancer.Address(), clients)
	t.Run("one request is one trace", r.checkTrace)
	t.Run("an exemplar leads to its trace", r.checkExemplar)
	t.Run("nothing fires while all is well", r.checkHealthy)
	t.Run("alerts fire and resolve", r.checkAlerts)
	t.Run("every query has data", r.checkQueries)
}

// An exemption says why a query has no data in this test.
type exemption struct {
	reason      string
	mayHaveData bool // the query occasionally has data, which is not an error
}

// queriesWithoutData returns the queries that have no data in this test, keyed by Query.Location.
func queriesWithoutData() map[string]exemption {
	exemptions := map[string]exemption{
		"estorajed-cluster, panel 44 A": {reason: "no node has a reason to refuse another"},
		"estorajed-cluster, panel 50 B": {reason: "no clock jumps"},
		"estorajed-runtime, panel 17 A": {reason: "the balancer has no certificate; make test-package covers it"},
		"estorajed-runtime, panel 18 A": {reason: "nobody makes a backup; make test-package covers it"},
		"estorajed-latency, panel 10 G": {reason: "an accept seldom has to wait for another write of its key", mayHaveData: true},
		"estorajed-latency, panel 11 C": {reason: "each of three nodes has a copy of every key, so no read is forwarded"},
		"estorajed-latency, panel 11 F": {reason: "a read at a replica seldom has to wait for other requests for its key", mayHaveData: true},
	}
	exemptions["alert EstorajedBalancerCertificateExpires, condition 1"] = exemptions["estorajed-runtime, panel 17 A"]
	exemptions["alert EstorajedBackupsStopped, condition 1"] = exemptions["estorajed-runtime, panel 18 A"]
	for _, dashboard := range []string{"caddy", "cluster", "expiry", "latency", "lists", "overview", "prefixes", "repair", "ring", "runtime", "store", "waiters"} {
		exemptions["estorajed-"+dashboard+", annotation Ring changes"] = exemption{reason: "each of three nodes has a copy of every key, so no partition moves; TestAlertFiresWhileMovesAreHeld covers it"}
	}
	return exemptions
}

// checkQueries expects data for every query of every dashboard and rule, unless queriesWithoutData says why there is
// none.
func (r *observedRig) checkQueries(t *testing.T) {
	r.useTokenWithTTL(t)
	queries := append(r.panelQueries(t), r.ruleQueries(t)...)
	exemptions := queriesWithoutData()
	var pending []Query
	for _, q := range queries {
		exemption, exempt := exemptions[q.Location]
		delete(exemptions, q.Location)
		if !exempt {
			pending = append(pending, q)
		} else if !exemption.mayHaveData && r.checkHasData(t.Context(), q) == nil {
			t.Errorf("%v\nhas data, although %s", q, exemption.reason)
		}
	}
	for place := range exemptions {
		t.Errorf("%s is listed in queriesWithoutData, but there is no such query", place)
	}
	poll.Until(t, dataTimeout, func() error { // one pass over hundreds of queries may outlast the timeout
		var errs []error
		pending = slices.DeleteFunc(pending, func(q Query) bool {
			err := r.checkHasData(t.Context(), q)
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

// useTokenWithTTL moves the rules into the cluster, and sends a request with a new token that has an end.
func (r *observedRig) useTokenWithTTL(t *testing.T) {
	node := r.cluster.Nodes[0]
	var token string
	for _, line := range []string{"policy adopt", "token ops -admin -ttl 90d"} {
		poll.Until(t, dataTimeout, func() (err error) {
			token, _, err = node.Sudo(t.Context(), strings.Fields(line)...)
			return err
		})
	}
	if got, err := harness.NewClient(node, 0).Do(t.Context(), "GET", "_policy", nil, "Authorization", "Bearer "+token); err != nil || got.Status != 200 {
		t.Fatalf("GET /_policy = %v, %v", got, err)
	}
}

// checkHasData returns nil if a query has the data that its panel needs.
func (r *observedRig) checkHasData(ctx context.Context, q Query) error {
	if q.LatestOnly {
		return r.checkInstantData(ctx, q.Expr)
	}
	return r.checkRangeData(ctx, q.Expr)
}

// panelQueries returns the queries of all dashboards as Grafana would send them.
func (r *observedRig) panelQueries(t *testing.T) (list []Query) {
	t.Helper()
	dashboards, err := LoadDashboards("../../../dashboards/grafana")
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range dashboards {
		vars := r.variableValues(t, d)
		for _, q := range d.Queries() {
			if q.Expr, err = Interpolate(q.Expr, vars, time.Since(r.began)); err != nil {
				t.Errorf("%v\n%v", q, err)
				continue
			}
			list = append(list, q)
		}
	}
	return list
}

// ruleQueries returns the queries of all rules that Prometheus has loaded. Each condition of an alert must return data,
// whether or not the alert fires.
func (r *observedRig) ruleQueries(t *testing.T) (list []Query) {
	t.Helper()
	loaded, err := r.promAPI.Rules(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, group := range loaded.Groups {
		for _, rule := range group.Rules {
			switch rule := rule.(type) {
			case prometheus.RecordingRule:
				list = append(list, Query{Location: "rule " + rule.Name, Expr: rule.Name})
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
					list = append(list, Query{Location: fmt.Sprintf("alert %s, condition %d", rule.Name, i+1), Expr: part})
				}
			}
		}
	}
	if len(list) == 0 {
		t.Error("Prometheus has no rules")
	}
	return list
}
