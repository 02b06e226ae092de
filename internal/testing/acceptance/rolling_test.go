package acceptance

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// rollingDrainDelay is how long a stopping node keeps serving after it reports that it is not ready. The balancer
// probes once a second, so it has time to stop sending requests there.
const rollingDrainDelay = 2 * time.Second

// TestSystemReconfigurationFailsNoRequest runs four long tests, two at a time, because each of them mostly waits for
// timers. They tolerate no failed request, and the package's other parallel tests overload the machine. So this test
// does not call t.Parallel.
func TestSystemReconfigurationFailsNoRequest(t *testing.T) {
	t.Run("drain", testDrainUnderLoad)
	t.Run("join", testOneNodeBecomesFour)
	t.Run("replace and remove", testNodesAreReplacedAndRemoved)
	t.Run("change to TLS", testClusterChangesToTLS)
}

// TestTimedRollingRestartFailsNoRequest stops each of three nodes with SIGTERM and starts it again, under load through
// the balancer.
func TestTimedRollingRestartFailsNoRequest(t *testing.T) {
	c := startTestCluster(t, 3, "-drain-delay="+rollingDrainDelay.String())
	load := newTraffic(t)
	load.add(harness.NewClient(c.startBalancer(), 2*outageClients), 2*outageClients)
	var requests, failed int
	for i := range c.Nodes {
		before := load.count()
		c.node(i).stop()
		c.node(i).start()
		t.Logf("%s was restarted during %d requests", harness.NodeName(i), load.count()-before)
	}
	for _, r := range load.stop() {
		requests++
		if r.err != nil {
			failed++
			t.Errorf("%v", r.err)
		}
	}
	t.Logf("%d requests, %d failed", requests, failed)
	if requests < 1000 {
		t.Error("there were too few requests to prove anything")
	}
}

// TestTimedAllNodesAvoidDrainingNodeAtOnce checks that all nodes stop listing a node as soon as it announces that it is
// draining.
func TestTimedAllNodesAvoidDrainingNodeAtOnce(t *testing.T) {
	c := startTestCluster(t, 3, "-drain-delay=3s")
	leaving := c.Nodes[0]
	stopped := make(chan error, 1)
	ctx, cancel := context.WithTimeout(t.Context(), stopTimeout)
	defer cancel()
	go func() { stopped <- leaving.Stop(ctx) }()
	var readyText string
	poll.Until(t, outageTimeout, notReady(c.node(0), &readyText))
	if !strings.Contains(readyText, "draining") {
		t.Errorf("/_ready says %q, want it to mention draining", readyText)
	}
	for i := range 3 {
		requireNoticed(t, func() error { return c.checkListed(i, leaving, false) })
		requireNoticed(t, func() error { return c.checkMemberState(i, 0, "draining") })
	}
	if err := mixedOperation(t.Context(), c.client(0, 1), 0); err != nil {
		t.Errorf("a request to the draining node failed, want it to be served: %v", err)
	}
	if err := <-stopped; err != nil {
		t.Fatal(err)
	}
}
