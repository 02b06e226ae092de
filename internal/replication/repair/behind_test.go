package repair_test

import (
	"slices"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

func TestSurvivorsCompareTheirCopiesWithoutTheDeadNode(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *cluster) {
		dead, last := c.nodes[0], c.nodes[2]
		dead.noHints.Store(true)
		n := c.outage(8)
		dead.down.Store(true)
		last.down.Store(false)
		for _, m := range c.nodes[1:] {
			if m.Repairer.FellBehind(); m.complete() {
				t.Errorf("%v is complete before it has compared its copies", m.id)
			}
			poll.UntilTrue(t, 5*time.Second, "the survivor is complete", m.complete)
		}
		c.checkCaughtUp(n)
	})
}

func TestOneOfTwoCopiesCannotFallBehind(t *testing.T) {
	withCluster(t, 2, func(t *testing.T, c *cluster) {
		poll.UntilTrue(t, 5*time.Second, "the node is complete", c.nodes[0].complete)
		c.nodes[1].down.Store(true)
		if c.nodes[0].Repairer.FellBehind(); !c.nodes[0].complete() {
			t.Error("the survivor waits for the dead node")
		}
	})
}

func TestNodeIsBehindUntilItHasComparedAfterALostHint(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *cluster) {
		first, last := c.nodes[0], c.nodes[2]
		isReported := func() bool {
			_, behind := first.Repairer.Owed()
			return slices.Contains(behind, last.id)
		}
		first.put(t, testKey(0), []byte("value"))
		c.sleep(time.Minute)
		last.learnsToRefuse.Store(100)
		first.Repairer.Missed(last.id, testKey(0))
		if brief, _ := first.Repairer.Owed(); len(brief) != 1 || isReported() {
			t.Errorf("after one hint, %v lag briefly; behind: %v", brief, isReported())
		}
		poll.UntilTrue(t, 5*time.Second, "the lost hint is reported", isReported)
		last.Repairer.SetBehind(true)
		c.sleep(time.Minute)
		if isReported() || last.complete() {
			t.Errorf("a minute later: reported %v, complete %v", isReported(), last.complete())
		}
		if last.Repairer.SetBehind(false); last.complete() {
			t.Error("a comparison from before the end of the report counts")
		}
		poll.UntilTrue(t, 5*time.Second, "the node is complete", last.complete)
	})
}

func TestNodeReplaysItsOwnMissedWrite(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *cluster) {
		first := c.nodes[0]
		first.put(t, testKey(0), []byte("value"))
		c.sleep(time.Minute)
		first.Repairer.Missed(first.id, testKey(0))
		poll.UntilTrue(t, 5*time.Second, "the hint is replayed", func() bool { return first.eventCount("hint taught") == 1 })
	})
}
