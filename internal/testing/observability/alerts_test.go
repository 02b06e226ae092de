//go:build system

package observability

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/common/model"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

const (
	// The test shortens the durations in the alert rules. The longest 'for' clause of the alerts tested here is
	// 2 hours, which becomes 2 minutes.
	longestFor     = 2 * time.Hour / speedup
	fireTimeout    = 2 * longestFor
	resolveTimeout = 3 * time.Minute
	// healthyPeriod is how long the healthy cluster is watched for false alerts. It is longer than every shortened
	// 'for' clause, except those that were originally an hour or more.
	healthyPeriod = 35 * time.Second
)

// firingAlertsQuery leaves out the two alerts that depend on how full the test machine's
// disk is. It also leaves out the latency alert. Even when shortened, that alert's three-day window covers the whole
// test, including all faults and the slow start of the nodes.
const firingAlertsQuery = `count by (alertname) (ALERTS{alertstate="firing",alertname!~"EstorajedDiskLow|EstorajedInodesLow|EstorajedLatencyAboveTarget"})`

// firingAlerts returns the alerts that fire now.
func (r *observedRig) firingAlerts(ctx context.Context) ([]string, error) {
	alerts, err := r.queryInstant(ctx, firingAlertsQuery)
	var names []string
	for _, alert := range alerts {
		names = append(names, string(alert.Metric["alertname"]))
	}
	slices.Sort(names)
	return names, err
}

// firedAlerts returns all alerts that have fired since the rig started.
func (r *observedRig) firedAlerts(ctx context.Context) ([]string, error) {
	streams, err := r.queryRange(ctx, firingAlertsQuery)
	names := map[string]bool{}
	for _, s := range streams {
		names[string(s.Metric[model.AlertNameLabel])] = true
	}
	return slices.Sorted(maps.Keys(names)), err
}

// awaitFiring waits until all of these alerts fire.
func (r *observedRig) awaitFiring(t *testing.T, alerts ...string) {
	t.Helper()
	began := time.Now()
	defer func() { t.Logf("waited %.0f s for %v to fire", time.Since(began).Seconds(), alerts) }()
	poll.UntilContext(t, fireTimeout, func(ctx context.Context) error {
		names, err := r.firingAlerts(ctx)
		if err != nil {
			return err
		}
		missing := slices.DeleteFunc(slices.Clone(alerts), func(name string) bool { return slices.Contains(names, name) })
		if len(missing) > 0 {
			return fmt.Errorf("the alerts %v are not firing; only %v are", missing, names)
		}
		return nil
	})
}

// checkHealthy checks that no alert fires for a while after the start.
func (r *observedRig) checkHealthy(t *testing.T) {
	poll.UntilContext(t, 2*healthyPeriod, func(ctx context.Context) error {
		if remaining := healthyPeriod - time.Since(r.began); remaining > 0 {
			return fmt.Errorf("%v of the observation period remain", remaining)
		}
		return nil
	})
	names, err := r.firedAlerts(t.Context())
	if err != nil || len(names) > 0 {
		t.Errorf("the cluster is healthy, but %v fired (%v)", names, err)
	}
	r.checkNodeSelection(t)
}

const damagedKey = "damaged"

// checkAlerts breaks one thing after the other and expects an alert for each. Then it repairs everything and expects
// all alerts to resolve.
func (r *observedRig) checkAlerts(t *testing.T) {
	nodes := r.cluster.Nodes
	r.jaeger.Kill()
	ctx, endStutter := context.WithCancel(t.Context())
	var stutter sync.WaitGroup
	stutter.Go(func() { nodes[2].Stutter(ctx) })
	r.awaitFiring(t, "EstorajedNodeHalfBroken")
	endStutter()
	stutter.Wait()

	nodes[2].Kill()
	r.awaitFiring(t, "EstorajedNodeDown", "EstorajedCopiesMissing")

	r.writeDamagedKey(t) // now each of the two remaining nodes has a copy
	r.damageCopy(t, 1)
	r.awaitFiring(t, "EstorajedKeysUnavailable", "EstorajedErrorsHigh", "EstorajedEtcdNoQuorum")

	r.launch(t, 1) // node 1's copy stays damaged: a repair needs both other nodes, and node 2 is down
	r.readDamagedKey(t, 1)
	r.awaitFiring(t, "EstorajedCopiesDamaged", "EstorajedRepairBlocked")

	nodes[0].Kill()
	nodes[1].Kill()
	stopLoad := startLoad(t, r.balancer.Address(), alertClients)
	r.awaitFiring(t, "EstorajedNothingScraped", "EstorajedBalancerWithoutNodes", "EstorajedBalancerErrors")
	stopLoad()

	r.launch(t, 0)
	r.awaitFiring(t, "EstorajedNoNodeReady", "EstorajedNodeNotReady")

	r.launch(t, 1)
	r.launch(t, 2)
	r.balancer.Kill()
	r.awaitFiring(t, "EstorajedBalancerDown")
	rig.Start(t, r.balancer)
	r.awaitFiring(t, "EstorajedTracesLost")

	rig.Start(t, r.jaeger)
	r.writeDamagedKey(t)
	poll.UntilContext(t, resolveTimeout, func(ctx context.Context) error {
		names, err := r.firingAlerts(ctx)
		if err == nil && len(names) > 0 {
			err = fmt.Errorf("everything is repaired, but %v are still firing", names)
		}
		return err
	})
}

// writeDamagedKey writes a new value to the key named "damaged".
func (r *observedRig) writeDamagedKey(t *testing.T) {
	t.Helper()
	poll.UntilContext(t, startTimeout, func(ctx context.Context) error {
		resp, err := sendRequest(ctx, r.balancer.Address(), request{method: http.MethodPut, path: "/" + damagedKey, size: 10}, 0)
		if err == nil && resp.StatusCode >= http.StatusMultipleChoices {
			err = fmt.Errorf("the write returned %s, want success", resp.Status)
		}
		return err
	})
}

func (r *observedRig) launch(t *testing.T, node int) {
	t.Helper()
	if err := r.cluster.Nodes[node].Launch(); err != nil {
		t.Fatal(err)
	}
}

// damageCopy flips a bit in a node's file for the key "damaged". It stops the node first, so that all key files are
// written.
func (r *observedRig) damageCopy(t *testing.T, node int) {
	t.Helper()
	d := r.cluster.Nodes[node]
	rig.Within(t, startTimeout, d.Stop)
	files, err := filepath.Glob(filepath.Join(d.DataPath, "keys", "p*", "k-"+damagedKey))
	if err != nil || len(files) != 1 {
		t.Fatalf("%s has the files %v for the key (error: %v); want exactly one", harness.NodeName(node), files, err)
	}
	content, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatal(err)
	}
	content[0] ^= 1
	if err := os.WriteFile(files[0], content, 0o600); err != nil {
		t.Fatal(err)
	}
}

// readDamagedKey waits until a node serves, and then reads the node's own copy of the damaged key. This makes the node
// detect the damage.
func (r *observedRig) readDamagedKey(t *testing.T, node int) {
	t.Helper()
	d := r.cluster.Nodes[node]
	ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
	defer cancel()
	if err := d.AwaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	if _, err := sendRequest(ctx, d.Address(), request{method: http.MethodGet, path: "/" + damagedKey + "?consistency=eventual"}, 0); err != nil {
		t.Error(err)
	}
}
