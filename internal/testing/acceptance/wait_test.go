package acceptance

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

const (
	waitedKeys = 8
	// lastStateTimeout is below harness.WaiterPatience, so that the end of a poll cannot hide a missed change.
	lastStateTimeout = harness.WaiterPatience / 2
)

// startWaiters follows the keys w/0, w/1... at each server, with long polls and with a stream, until the test ends.
func startWaiters(t *testing.T, servers ...harness.Server) (waiters []*harness.Waiter) {
	var g errgroup.Group
	for _, server := range servers {
		polling, streaming := harness.NewWaiter(server), harness.NewWaiter(server)
		for i := range waitedKeys {
			g.Go(func() error { return polling.Poll(t.Context(), fmt.Sprint("w/", i)) })
		}
		g.Go(func() error { return streaming.Follow(t.Context(), "w/") })
		waiters = append(waiters, polling, streaming)
	}
	t.Cleanup(func() {
		if err := g.Wait(); err != nil {
			t.Error(err)
		}
	})
	return waiters
}

// changeWaitedKeys writes each key twice, or deletes it, and waits until all waiters know the last states.
func changeWaitedKeys(ctx context.Context, client harness.Client, round int, waiters []*harness.Waiter) error {
	ctx, cancel := context.WithTimeout(ctx, lastStateTimeout)
	defer cancel()
	last := map[string]string{}
	for i := range 2 * waitedKeys {
		key, method := fmt.Sprint("w/", i/2), http.MethodPut
		if (round+i)%5 == 0 {
			method = http.MethodDelete
		}
		err := poll.Await(ctx, func() error {
			resp, err := client.Do(ctx, method, key, nil)
			if cause := harness.CauseOf(resp, err); cause != "" {
				return errors.New(cause)
			}
			if last[key] = resp.ETag(); method == http.MethodDelete {
				last[key] = ""
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return poll.Await(ctx, func() (err error) {
		for _, w := range waiters {
			err = errors.Join(err, w.CheckSees(last))
		}
		return err
	})
}

func TestWaitersMissNoLastStateWithANodeDownOrDuringMoves(t *testing.T) {
	t.Parallel()
	adminFlag := rig.AdminFlag(t, 4)
	c := startTestCluster(t, 4, "-partitions=16", adminFlag)
	const killed, drained = 2, 3
	waiters, client := startWaiters(t, c.startBalancer(), c.Nodes[drained]), c.client(0, 1)
	round := 0
	during := func(what string, event func()) {
		t.Helper()
		var writing sync.WaitGroup
		over := make(chan struct{})
		writing.Go(func() {
			for isLast := false; !isLast; round++ {
				select {
				case <-over:
					isLast = true
				default:
				}
				if err := changeWaitedKeys(t.Context(), client, round, waiters); err != nil {
					t.Errorf("%s, round %d: %v", what, round, err)
					return
				}
			}
		})
		defer writing.Wait()
		defer close(over)
		event()
	}
	during("at the start", func() {})
	during("a node is killed", c.Nodes[killed].Kill)
	during("it comes back", c.node(killed).start)
	during("a node is drained", func() {
		if out, err := exec.CommandContext(t.Context(), binary, "drain", harness.NodeName(drained), adminFlag, c.portFlag()).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		c.awaitRebalanced(t, drained, func(m apitypes.Member) bool { return m.Drained && m.Partitions == 0 })
	})
	t.Logf("%d rounds", round)
}

// awaitWaiters waits until the node holds this many waiters of a kind.
func (n testNode) awaitWaiters(t *testing.T, kind string, want float64) {
	t.Helper()
	poll.Until(t, startTimeout, func() error {
		if got := n.scrape().value(t, "estorajed_watch_waiters", "kind", kind); got != want {
			return fmt.Errorf("the node holds %v waiters of the kind %s, want %v", got, kind, want)
		}
		return nil
	})
}

func TestWaitersStarveNobodyAndAreAnsweredAtAStop(t *testing.T) {
	t.Parallel()
	const polls = 300 // more than the requests on keys that a node takes at a time
	n := newTestNode(t, t.TempDir())
	n.start()
	client := harness.NewClient(n, 1)
	etag := requireStatus(t, http.StatusCreated)(client.Put(t.Context(), "k", "v")).ETag()
	var g errgroup.Group
	for range polls {
		g.Go(func() error {
			if resp, err := client.Wait(t.Context(), "k", etag, time.Minute); err != nil || resp.Status != http.StatusNotModified {
				return fmt.Errorf("a poll got %v, %v; want 304", resp, err)
			}
			return nil
		})
	}
	n.awaitWaiters(t, "poll", polls)
	requireStatus(t, http.StatusOK)(client.Get(t.Context(), "k"))
	if reads := n.scrape().value(t, "estorajed_coordinator_ops_total", "op", "get"); reads != 1 {
		t.Errorf("%v reads count in the service level, want 1", reads)
	}
	n.stop()
	if err := g.Wait(); err != nil {
		t.Error(err)
	}
}

func TestNodeThatLosesItsQuorumTellsItsWaiters(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t, 2)
	client, polled, streamed := c.client(0, 2), make(chan harness.Response, 1), make(chan harness.Response, 1)
	poll.Until(t, startTimeout, func() error { return checkList(t, c.Nodes[0], "", "") })
	stream, err := http.Get(c.Nodes[0].URL("_watch"))
	go func() {
		resp, _ := readWhole(stream, err) // after an error, the body lacks its last event
		streamed <- resp
	}()
	go func() {
		resp, _ := client.Wait(t.Context(), "k", "", time.Minute) // after an error, the status is 0
		polled <- resp
	}()
	c.node(0).awaitWaiters(t, "poll", 1)
	c.Nodes[1].Kill()
	if got := <-polled; got.Status != http.StatusServiceUnavailable {
		t.Fatalf("the poll got %v, want 503", got)
	}
	if got := <-streamed; !bytes.Contains(got.Body, []byte("event: error\n")) {
		t.Errorf("the stream got %s, want an error at its end", got.Body)
	}
}

func TestBalancerHoldsALongPollLongerThanARead(t *testing.T) {
	t.Parallel()
	const held = 9 * time.Second // the balancer gives up on a plain read after 8 s
	n := newTestNode(t, t.TempDir())
	n.start()
	client := harness.NewClient(rig.StartBalancer(t, []string{n.Address()}), 1)
	requireStatus(t, http.StatusNotFound)(client.Wait(t.Context(), "k", "", held))
}

func TestExpiryReachesWaitersThroughTheBalancer(t *testing.T) {
	t.Parallel()
	n := newTestNode(t, t.TempDir())
	n.start()
	balancer := rig.StartBalancer(t, []string{n.Address()})
	waiters := startWaiters(t, balancer)
	await := func(etag string) {
		t.Helper()
		for _, w := range waiters {
			poll.Until(t, lastStateTimeout, func() error { return w.CheckSees(map[string]string{"w/0": etag}) })
		}
	}
	etag := requireStatus(t, http.StatusCreated)(sendTo(t, balancer, http.MethodPut, "/w/0?ttl=1h", "holder")).ETag()
	await(etag)
	unchanged := requireStatus(t, http.StatusNotModified)(harness.NewClient(balancer, 1).Wait(t.Context(), "w/0", etag, time.Millisecond))
	if unchanged.Header.Get(apitypes.TTLHeader) == "" {
		t.Errorf("a poll's answer does not say what is left: %v", unchanged.Header)
	}
	requireStatus(t, http.StatusOK)(sendTo(t, balancer, http.MethodPatch, "/w/0?ttl=1s", ""))
	await("")
}

func TestWatchCommandGoesOnAtAnotherNode(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t, 3)
	client := c.client(1, 1)
	requireStatus(t, http.StatusCreated)(client.Put(t.Context(), "app/a", "v"))
	command := harness.Program{Args: []string{binary, "watch", "app/", "-url", c.Nodes[0].URL("")}, Healthy: c.Nodes[0].URL("_health")}
	rig.StartProgram(t, &command)
	want := ""
	awaitLines := func(lines string) {
		t.Helper()
		want += lines
		poll.Until(t, lastStateTimeout, func() error {
			if got := command.Log(); got != want {
				return fmt.Errorf("the command has printed %q, want %q", got, want)
			}
			return nil
		})
	}
	awaitLines("put app/a\nsynced\n")
	requireStatus(t, http.StatusCreated)(client.Put(t.Context(), "app/b\n", "v"))
	awaitLines("put \"app/b\\n\"\n")
	c.node(0).stop()
	requireStatus(t, http.StatusNoContent)(client.Delete(t.Context(), "app/a"))
	awaitLines("delete app/a\n")
	if err := command.Stop(t.Context()); err != nil {
		t.Error(err)
	}
}
