package acceptance

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

const (
	outageClients    = 4                      // clients per remaining node
	outageKeys       = 61                     // a prime, so that mixedOperation applies every method to every key
	beforeOutage     = time.Second / 2        // duration of the load before the outage, for baseline latencies
	duringOutage     = 5 * time.Second / 2    // duration of the load while the node is down
	detectionTime    = time.Second            // time to detect a dead node; later requests must not wait for it
	maxNormalLatency = 600 * time.Millisecond // enough for a busy machine, but too short to wait for a dead node
	maxSlowOutages   = 2                      // outages per test case that may exceed the two limits above
	outageTimeout    = 40 * time.Second       // general timeout for recovery; the slowest steps take about 15 s
)

// TestTimedClusterServesWithOneOfThreeNodesDown takes a node down under load. Every request sent to the other nodes
// from then on must succeed. Requests in the first second may be delayed by a second; later requests must not be
// delayed.
func TestTimedClusterServesWithOneOfThreeNodesDown(t *testing.T) {
	shared := startTestCluster(t, 3)
	for _, tc := range []struct {
		name      string
		missing   []int
		takeDown  func(testCluster, int)
		bringBack func(testCluster, int)
	}{
		{"killed", []int{0, 1, 2}, func(c testCluster, i int) { c.Nodes[i].Kill() }, testCluster.launch},
		{"stopped", []int{1}, func(c testCluster, i int) { c.signal(i, syscall.SIGSTOP) }, func(c testCluster, i int) { c.signal(i, syscall.SIGCONT) }},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c, slow := testCluster{shared.Cluster, t}, 0
			for n := 0; n < len(tc.missing); n++ { // killing each node in turn also covers the etcd leader
				missing := tc.missing[n]
				load := c.traffic(t, func(i int) bool { return i != missing })
				<-time.After(beforeOutage) // deliberate sleep: let the load run
				downAt := time.Now()
				tc.takeDown(c, missing)
				<-time.After(duringOutage)
				requests := load.stop()
				baseline, first, later := maxLatencies(requests, downAt)
				t.Logf("without %s: %d requests; the longest took %v before, %v in the first second after, %v later", harness.NodeName(missing), len(requests), baseline, first, later)
				for _, r := range requests {
					if r.err != nil && !r.began.Before(downAt) {
						t.Errorf("%v after %s was gone: %v", r.began.Sub(downAt), harness.NodeName(missing), r.err)
					}
				}
				if first > detectionTime+maxNormalLatency || later > max(maxNormalLatency, 3*baseline) {
					slow++
					if slow > maxSlowOutages {
						t.Errorf("the slowest request took %v in the first second of the outage and %v later, want at most %v and %v", first, later, detectionTime+maxNormalLatency, max(maxNormalLatency, 3*baseline))
					} else {
						n-- // repeat this outage: on a busy machine, nodes take longer to declare a peer dead
					}
				}
				tc.bringBack(c, missing)
				c.checkNoStaleReads(missing) // reads must be current even before the node reports that it is ready
				rig.Within(t, outageTimeout, c.Nodes[missing].AwaitReady)
			}
		})
	}
}

// checkNoStaleReads checks that a node returning from an outage never serves a stale value, not even in its first
// response. Its reads must reflect the writes that the other nodes have acknowledged.
func (c testCluster) checkNoStaleReads(i int) {
	c.t.Helper()
	peerClient, recoveredClient := c.client((i+1)%3, 1), c.client(i, 1)
	var last string
	poll.Until(c.t, outageTimeout, func() error {
		for n := range 20 {
			last = fmt.Sprintf("%d of %s", n, time.Now())
			if got, err := peerClient.Put(c.t.Context(), "true", last); err != nil || got.Status >= 300 {
				return fmt.Errorf("put: %v %w", got, err)
			}
			got, err := recoveredClient.Get(c.t.Context(), "true")
			if err != nil {
				return err
			}
			if got.Status == http.StatusServiceUnavailable || got.Status == http.StatusGatewayTimeout {
				return fmt.Errorf("get: %s", got)
			}
			if got.Status != http.StatusOK || string(got.Body) != last {
				c.t.Fatalf("%s is back and reads %s %q, want %q", harness.NodeName(i), got, got.Body, last)
			}
		}
		return nil
	})
}

// A requestResult holds the timing and the outcome of one request.
type requestResult struct {
	began time.Time
	took  time.Duration
	err   error // nil if it succeeded
}

// A traffic is a set of clients that send requests until its stop method is called.
type traffic struct {
	ctx     context.Context
	cancel  context.CancelFunc
	wg      sync.WaitGroup
	clients int

	mu       sync.Mutex // guards requests
	requests []requestResult
}

// traffic starts clients that write, read and delete at each node i for which include(i) is true.
func (c testCluster) traffic(t *testing.T, include func(i int) bool) *traffic {
	tr := newTraffic(t)
	for i := range c.Nodes {
		if include(i) {
			tr.add(c.client(i, outageClients), outageClients)
		}
	}
	return tr
}

func newTraffic(t *testing.T) *traffic {
	tr := &traffic{}
	tr.ctx, tr.cancel = context.WithCancel(t.Context())
	return tr
}

// add starts n clients.
func (tr *traffic) add(client harness.Client, n int) {
	for range n {
		tr.clients++
		first := tr.clients * 5
		tr.wg.Go(func() { tr.work(client, first) })
	}
}

// count returns how many requests have ended so far.
func (tr *traffic) count() int {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return len(tr.requests)
}

// work sends requests in a loop. Stopping the traffic does not cancel the request in flight, because that request would
// then count as failed.
func (tr *traffic) work(client harness.Client, first int) {
	for n := first; tr.ctx.Err() == nil; n++ {
		r := requestResult{began: time.Now()}
		r.err = mixedOperation(context.WithoutCancel(tr.ctx), client, n)
		r.took = time.Since(r.began)
		tr.mu.Lock()
		tr.requests = append(tr.requests, r)
		tr.mu.Unlock()
	}
}

// mixedOperation sends the n-th request of a fixed sequence of GETs, PUTs and DELETEs. It returns an error if the
// request fails.
func mixedOperation(ctx context.Context, client harness.Client, n int) error {
	key := fmt.Sprint("load/", n*7%outageKeys)
	method, want, body := http.MethodGet, []int{http.StatusOK, http.StatusNotFound}, io.Reader(nil)
	switch n % 4 {
	case 0:
		method, want, body = http.MethodPut, []int{http.StatusOK, http.StatusCreated}, strings.NewReader("value")
	case 1:
		if n%3 == 0 {
			method, want = http.MethodDelete, []int{http.StatusNoContent}
		}
	}
	got, err := client.Do(ctx, method, key, body)
	if err != nil {
		return err
	}
	if !slices.Contains(want, got.Status) {
		return fmt.Errorf("%s %s: %s", method, key, got)
	}
	return nil
}

// stop stops the clients and returns all requests.
func (tr *traffic) stop() []requestResult {
	tr.cancel()
	tr.wg.Wait()
	return tr.requests
}

// maxLatencies returns the highest latency in three groups of requests: those that ended before the outage, those that
// started in its first second, and those that started later. It ignores requests in flight when the node went down,
// because they may have depended on that node.
func maxLatencies(requests []requestResult, downAt time.Time) (baseline, first, later time.Duration) {
	for _, r := range requests {
		switch {
		case r.began.Add(r.took).Before(downAt):
			baseline = max(baseline, r.took)
		case r.began.Before(downAt):
		case r.began.Before(downAt.Add(detectionTime)):
			first = max(first, r.took)
		default:
			later = max(later, r.took)
		}
	}
	return baseline, first, later
}

func TestTimedClusterRefusesWithTwoOfThreeNodesDown(t *testing.T) {
	c := startTestCluster(t, 3)
	client := c.client(0, 1)
	requireStatus(t, http.StatusCreated)(client.Put(t.Context(), "key", "value"))
	for _, tc := range []struct {
		name      string
		takeDown  func(int)
		bringBack func(int)
	}{
		{"killed", func(i int) { c.Nodes[i].Kill() }, func(i int) { c.node(i).start() }},
		{"stopped", func(i int) { c.signal(i, syscall.SIGSTOP) }, func(i int) { c.signal(i, syscall.SIGCONT) }},
	} {
		t.Run(tc.name, func(t *testing.T) {
			tc.takeDown(1)
			tc.takeDown(2)
			for name, send := range map[string]func() (harness.Response, error){
				"put":    func() (harness.Response, error) { return client.Put(t.Context(), "key", "other") },
				"delete": func() (harness.Response, error) { return client.Delete(t.Context(), "key") },
				"get":    func() (harness.Response, error) { return client.Get(t.Context(), "key") },
			} {
				poll.Until(t, outageTimeout, func() error { // until the outage is noticed, the outcome of a write may be unknown
					began := time.Now()
					got, err := send()
					if err != nil {
						return err
					}
					if got.Status < http.StatusInternalServerError {
						t.Fatalf("%s with one of three nodes up: %s, want a 5xx status", name, got)
					}
					if got.Status != http.StatusServiceUnavailable || got.Header.Get("Retry-After") == "" || time.Since(began) > detectionTime {
						return fmt.Errorf("%s with one of three nodes up: %s, Retry-After %q, after %v; want 503 at once", name, got, got.Header.Get("Retry-After"), time.Since(began))
					}
					return nil
				})
			}
			got, err := client.GetEventual(t.Context(), "key")
			if err != nil || got.Status != http.StatusOK {
				t.Errorf("an eventual read with one of three nodes up: %v %v, want 200", got, err)
			}
			tc.bringBack(1)
			poll.Until(t, outageTimeout, func() error {
				got, err := client.Put(t.Context(), "key", "value")
				if err != nil || got.Status >= 300 {
					return errors.Join(err, errors.New(got.String()))
				}
				return nil
			})
			if got := requireStatus(t, http.StatusOK)(c.client(1, 1).Get(t.Context(), "key")); string(got.Body) != "value" {
				t.Errorf("the recovered node returned %q, want \"value\"", got.Body)
			}
			tc.bringBack(2)
			c.checkNoStaleReads(2)
		})
	}
}
