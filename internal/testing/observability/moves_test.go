//go:build system

package observability

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// moveTimeout is how long it may take until all partitions are where they should be.
const moveTimeout = 3 * time.Minute

// TestAlertFiresWhileMovesAreHeld pauses all moves and then changes a node's weight. It needs four nodes: with only
// three, every node would hold every key regardless of its weight.
func TestAlertFiresWhileMovesAreHeld(t *testing.T) {
	r, command := newCommandRig(t, 4)
	command("pause")
	command("weight", harness.NodeName(0), "2")
	r.awaitFiring(t, "EstorajedMovesHeld")

	command("resume")
	poll.UntilContext(t, moveTimeout, func(ctx context.Context) error {
		names, err := r.firingAlerts(ctx)
		if err == nil && len(names) > 0 {
			err = fmt.Errorf("moves were resumed, but %v are still firing", names)
		}
		if err != nil {
			return err
		}
		moved, err := r.queryInstant(ctx, `max(estorajed_ring_moves_total{result="completed"}) > 0 and max(estorajed_ring_misplaced_partitions) == 0`)
		if err == nil && len(moved) == 0 {
			err = errors.New("partitions are not where they should be")
		}
		return err
	})
	r.checkRingAnnotation(t)
}

// TestAlertsFireInAReplacement replaces a node's disk while moves are paused, as if the copying took long. Then one more
// node goes down.
func TestAlertsFireInAReplacement(t *testing.T) {
	r, command := newCommandRig(t, 3)
	command("pause")
	lost := r.cluster.Nodes[2]
	lost.Kill()
	if err := os.RemoveAll(lost.DataPath); err != nil {
		t.Fatal(err)
	}
	lost.Flags = append(lost.Flags, "-add")
	rig.Start(t, lost)
	r.awaitFiring(t, "EstorajedCopiesMissing")
	// The alert may have begun while the node was down. It must go on now that all nodes are up.
	poll.UntilContext(t, dataTimeout, func(ctx context.Context) error {
		allUp, err := r.queryInstant(ctx, `ALERTS{alertname="EstorajedCopiesMissing",alertstate="firing"} and on () min(min_over_time(estorajed_peer_up[5s])) == 1 and on () sum(estorajed_ready) == 3`)
		if err == nil && len(allUp) == 0 {
			err = errors.New("EstorajedCopiesMissing does not fire while all nodes are up")
		}
		return err
	})

	r.cluster.Nodes[1].Kill()
	r.awaitFiring(t, "EstorajedKeysUnavailable")

	rig.Start(t, r.cluster.Nodes[1])
	poll.UntilContext(t, startTimeout, func(ctx context.Context) error {
		connected, err := r.queryInstant(ctx, `sum(estorajed_cluster_connected * estorajed_cluster_has_leader) == 3`)
		if err == nil && len(connected) == 0 {
			err = errors.New("etcd has no quorum yet")
		}
		return err
	})
	command("resume")
	poll.UntilContext(t, moveTimeout, func(ctx context.Context) error {
		left, err := r.queryInstant(ctx, `ALERTS{alertname=~"EstorajedCopiesMissing|EstorajedKeysUnavailable"} or estorajed_ring_spare_copies != 1`)
		if err == nil && len(left) > 0 {
			err = fmt.Errorf("the copies should be back, but there is %v", left)
		}
		return err
	})
}

// newCommandRig starts a cluster and Prometheus. command runs a subcommand of the daemon at the first node.
func newCommandRig(t *testing.T, nodes int) (r *observedRig, command func(args ...string)) {
	t.Helper()
	r = &observedRig{t: t, dir: t.TempDir()}
	adminPort := rig.AdminFlag(t, nodes)
	r.startCluster(nodes, adminPort)
	r.startPrometheus(rig.FreeAddress(t), nil)
	r.began = time.Now()
	first := r.cluster.Nodes[0]
	return r, func(args ...string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
		defer cancel()
		out, err := exec.CommandContext(ctx, rig.Built(t, "estorajed"), append(args, "-host="+first.Host, "-port="+strconv.Itoa(first.Ports.API), adminPort)...).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
	}
}

// checkRingAnnotation expects the dashboards to mark the changes of the ring.
func (r *observedRig) checkRingAnnotation(t *testing.T) {
	dashboards, err := LoadDashboards("../../../dashboards/grafana")
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range dashboards {
		queries := d.Queries()
		i := slices.IndexFunc(queries, func(q Query) bool { return q.Title == "Ring changes" })
		if i < 0 {
			t.Fatalf("%s has no annotation for changes of the ring", d.UID)
		}
		expr, err := Interpolate(queries[i].Expr, map[string]string{"job": "estorajed"}, time.Since(r.began))
		if err != nil {
			t.Fatal(err)
		}
		poll.UntilContext(t, dataTimeout, func(ctx context.Context) error { return r.checkRangeData(ctx, expr) })
	}
}
