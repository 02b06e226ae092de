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
)

const (
	outageClients  = 4 // clients per remaining node
	outageKeys     = 64
	beforeOutage   = time.Second / 2        // duration of the load before the outage, for baseline latencies
	duringOutage   = 5 * time.Second / 2    // duration of the load while the node is down
	noticed        = time.Second            // time to detect a dead node; later requests must not wait for it
	noWait         = 600 * time.Millisecond // above any latency on a busy machine, below any wait for a dead node
	slowMost       = 2                      // how many outages per test case may exceed these limits
	outagePatience = 20 * time.Second       // general timeout for recovery
)

// TestClusterServesWithOneOfThreeNodesDown takes a node down under load. Every request sent to the other nodes from
// then on must succeed. Requests in the first second may be delayed by a second; later requests must not be delayed.
func TestClusterServesWithOneOfThreeNodesDown(t *testing.T) {
	all := startTestCluster(t, 3)
	for _, tc := range []struct {
		name    string
		missing []int
		away    func(testCluster, int)
		back    func(testCluster, int)
	}{
		{"killed", []int{0, 1, 2}, func(c testCluster, i int) { c.Nodes[i].Kill() }, testCluster.launch},
		{"stopped", []int{1}, func(c testCluster, i int) { c.signal(i, syscall.SIGSTOP) }, func(c testCluster, i int) { c.signal(i, syscall.SIGCONT) }},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c, slow := testCluster{all.Cluster, t}, 0
			for n := 0; n < len(tc.missing); n++ { // killing each node in turn also covers the etcd leader
				missing := tc.missing[n]
				l := c.traffic(t, func(i int) bool { return i != missing })
				<-time.After(beforeOutage) // deliberate sleep: let the load run
				gone := time.Now()
				tc.away(c, missing)
				<-time.After(duringOutage)
				requests := l.end()
				usual, first, later := longest(requests, gone)
				t.Logf("without %s: %d requests; the longest took %v before, %v in the first second after, %v later", harness.NodeName(missing), len(requests), usual, first, later)
				for _, r := range requests {
					if r.err != nil && !r.began.Before(gone) {
						t.Errorf("%v after %s was gone: %v", r.began.Sub(gone), harness.NodeName(missing), r.err)
					}
				}
				if first > noticed+noWait || later > max(noWait, 3*usual) {
					slow++
					if slow > slowMost {
						t.Errorf("the slowest request took %v in the first second of the outage and %v later, want at most %v and %v", first, later, noticed+noWait, max(noWait, 3*usual))
					} else {
						n-- // retry: busy nodes wait longer before they declare a silent peer dead
					}
				}
				tc.back(c, missing)
				c.readsNewest(missing) // reads must be current even before the node reports that it is ready
				eventually(t, outagePatience, func() error { return c.Nodes[missing].Ready(t.Context()) })
			}
		})
	}
}

// readsNewest checks that a node returning from an outage never serves a stale value, not even in its first response.
// Its reads must reflect the writes that the other nodes have acknowledged.
func (c testCluster) readsNewest(back int) {
	c.t.Helper()
	others, returned := c.client((back+1)%3, 1), c.client(back, 1)
	var last string
	eventually(c.t, outagePatience, func() error {
		for n := range 20 {
			last = fmt.Sprintf("%d of %s", n, time.Now())
			if got, err := others.Put(c.t.Context(), "true", last); err != nil || got.Status >= 300 {
				return fmt.Errorf("put: %v %w", got, err)
			}
			got, err := returned.Get(c.t.Context(), "true")
			if err != nil {
				return err
			}
			if got.Status == http.StatusServiceUnavailable || got.Status == http.StatusGatewayTimeout {
				return fmt.Errorf("get: %s", got)
			}
			if got.Status != http.StatusOK || string(got.Body) != last {
				c.t.Fatalf("%s is back and reads %s %q, want %q", harness.NodeName(back), got, got.Body, last)
			}
		}
		return nil
	})
}

// A request is one request of a load, with its outcome.
type request struct {
	began time.Time
	took  time.Duration
	err   error // nil if it succeeded
}

// A traffic is a set of clients that send requests until its end method is called.
type traffic struct {
	ctx     context.Context
	cancel  context.CancelFunc
	done    sync.WaitGroup
	clients int

	mu       sync.Mutex // guards requests
	requests []request
}

// traffic starts clients that write, read and delete at the chosen nodes.
func (c testCluster) traffic(t *testing.T, chosen func(i int) bool) *traffic {
	l := newTraffic(t)
	for i := range c.Nodes {
		if chosen(i) {
			l.add(c.client(i, outageClients), outageClients)
		}
	}
	return l
}

func newTraffic(t *testing.T) *traffic {
	l := &traffic{}
	l.ctx, l.cancel = context.WithCancel(t.Context())
	return l
}

// add starts n clients.
func (l *traffic) add(at harness.Client, n int) {
	for range n {
		l.clients++
		first := l.clients * 5
		l.done.Go(func() { l.work(at, first) })
	}
}

// count returns how many requests have ended so far.
func (l *traffic) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.requests)
}

// work sends requests in a loop. Ending the load does not cancel the request in flight, because that request would then
// count as failed.
func (l *traffic) work(at harness.Client, first int) {
	for n := first; l.ctx.Err() == nil; n++ {
		r := request{began: time.Now()}
		r.err = mixedOperation(context.WithoutCancel(l.ctx), at, n)
		r.took = time.Since(r.began)
		l.mu.Lock()
		l.requests = append(l.requests, r)
		l.mu.Unlock()
	}
}

// mixedOperation does the n-th operation of a mix. All operations in the mix must succeed.
func mixedOperation(ctx context.Context, at harness.Client, n int) error {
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
	got, err := at.Do(ctx, method, key, body)
	if err != nil {
		return err
	}
	if !slices.Contains(want, got.Status) {
		return fmt.Errorf("%s %s: %s", method, key, got)
	}
	return nil
}

// end stops the clients and returns all requests.
func (l *traffic) end() []request {
	l.cancel()
	l.done.Wait()
	return l.requests
}

// longest returns the highest latency in three groups of requests: those that ended before the outage, those that
// started in its first second, and those that started later. It ignores requests in flight when the node went down,
// because they may have depended on that node.
func longest(requests []request, gone time.Time) (usual, first, later time.Duration) {
	for _, r := range requests {
		switch {
		case r.began.Add(r.took).Before(gone):
			usual = max(usual, r.took)
		case r.began.Before(gone):
		case r.began.Before(gone.Add(noticed)):
			first = max(first, r.took)
		default:
			later = max(later, r.took)
		}
	}
	return usual, first, later
}

func TestClusterRefusesWithTwoOfThreeNodesDown(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t, 3)
	last := c.client(0, 1)
	mustAnswer(t, http.StatusCreated)(last.Put(t.Context(), "key", "value"))
	for _, tc := range []struct {
		name string
		away func(int)
		back func(int)
	}{
		{"killed", func(i int) { c.Nodes[i].Kill() }, func(i int) { c.node(i).start() }},
		{"stopped", func(i int) { c.signal(i, syscall.SIGSTOP) }, func(i int) { c.signal(i, syscall.SIGCONT) }},
	} {
		t.Run(tc.name, func(t *testing.T) {
			tc.away(1)
			tc.away(2)
			for name, do := range map[string]func() (harness.Answer, error){
				"put":    func() (harness.Answer, error) { return last.Put(t.Context(), "key", "other") },
				"delete": func() (harness.Answer, error) { return last.Delete(t.Context(), "key") },
				"get":    func() (harness.Answer, error) { return last.Get(t.Context(), "key") },
			} {
				eventually(t, outagePatience, func() error { // until the outage is noticed, the outcome of a write may be unknown
					began := time.Now()
					got, err := do()
					if err != nil {
						return err
					}
					if got.Status < http.StatusInternalServerError {
						t.Fatalf("%s with one of three nodes up: %s, want a 5xx status", name, got)
					}
					if got.Status != http.StatusServiceUnavailable || got.Header.Get("Retry-After") == "" || time.Since(began) > noticed {
						return fmt.Errorf("%s with one of three nodes up: %s, Retry-After %q, after %v; want 503 at once", name, got, got.Header.Get("Retry-After"), time.Since(began))
					}
					return nil
				})
			}
			got, err := last.GetEventual(t.Context(), "key")
			if err != nil || got.Status != http.StatusOK {
				t.Errorf("an eventual read with one of three nodes up: %v %v, want 200", got, err)
			}
			tc.back(1)
			eventually(t, outagePatience, func() error {
				got, err := last.Put(t.Context(), "key", "value")
				if err != nil || got.Status >= 300 {
					return errors.Join(err, errors.New(got.String()))
				}
				return nil
			})
			if got := mustAnswer(t, http.StatusOK)(c.client(1, 1).Get(t.Context(), "key")); string(got.Body) != "value" {
				t.Errorf("the recovered node returned %q, want \"value\"", got.Body)
			}
			tc.back(2)
			c.readsNewest(2)
		})
	}
}
