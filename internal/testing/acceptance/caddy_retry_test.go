package acceptance

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

func TestBalancerRetriesOnlySafeRequests(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name     string
		method   string
		header   []string
		failure  string // how the bad node fails: "closed" refuses connections, "breaks" drops them
		retried  bool   // whether the balancer retries failed requests at the good node
		status   int    // expected status of a request that is not retried
		wantBody string
	}{
		{"a read whose node refuses the connection", http.MethodGet, nil, "closed", true, 0, ""},
		{"a write whose node refuses the connection", http.MethodPut, nil, "closed", true, 0, ""},
		{"a delete whose node refuses the connection", http.MethodDelete, nil, "closed", true, 0, ""},
		{"a read whose connection breaks", http.MethodGet, nil, "breaks", true, 0, ""},
		{"a HEAD whose connection breaks", http.MethodHead, nil, "breaks", true, 0, ""},
		{"a PUT whose connection breaks", http.MethodPut, nil, "breaks", false, http.StatusBadGateway, "unknown"},
		{"a POST whose connection breaks", http.MethodPost, nil, "breaks", false, http.StatusBadGateway, "unknown"},
		{"a DELETE whose connection breaks", http.MethodDelete, nil, "breaks", false, http.StatusBadGateway, "unknown"},
		{"an UNLOCK whose connection breaks", "UNLOCK", nil, "breaks", false, http.StatusBadGateway, "unknown"},
		{"a DELETE with an Idempotency-Key", http.MethodDelete, []string{"Idempotency-Key", "1"}, "breaks", false, http.StatusBadGateway, "unknown"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			good := newFakeNode(t, respondOK)
			bad := newFakeNode(t, dropConnection)
			second := bad.address
			if tc.failure == "closed" {
				second = rig.FreeAddress(t)
			}
			c := harness.NewClient(rig.StartBalancer(t, []string{good.address, second}), 1)
			const tries = 20
			failed := 0
			for range tries {
				var body io.Reader
				if tc.method == http.MethodPut || tc.method == http.MethodPost {
					body = strings.NewReader("value")
				}
				got, err := c.Do(t.Context(), tc.method, "key", body, tc.header...)
				if err != nil {
					t.Fatal(err)
				}
				if got.Status == http.StatusOK {
					continue
				}
				failed++
				if tc.retried || got.Status != tc.status || !strings.Contains(string(got.Body), tc.wantBody) {
					t.Errorf("%s: unexpected response %s", tc.method, got)
				}
			}
			if !tc.retried && failed == 0 {
				t.Error("no request failed: the test proves nothing")
			}
			if sum := good.requests() + bad.requests(); !tc.retried && sum != tries {
				t.Errorf("the nodes received %d requests, want the %d that were sent", sum, tries)
			}
		})
	}
}

func TestBalancerSkipsNodesThatAreNotReady(t *testing.T) {
	t.Parallel()
	healthy, leaving := newFakeNode(t, respondOK), newFakeNode(t, respondOK)
	c := harness.NewClient(rig.StartBalancer(t, []string{healthy.address, leaving.address}), 1)
	checkGetsRequests := func() error {
		before := leaving.requests()
		for range 4 {
			if got, err := c.Get(t.Context(), "key"); err != nil || got.Status != http.StatusOK {
				t.Fatalf("get: %v %v", got, err)
			}
		}
		if leaving.requests() == before {
			return errors.New("the ready node gets no requests")
		}
		return nil
	}
	poll.Until(t, probeTimeout, checkGetsRequests)
	leaving.draining.Store(true)
	poll.Until(t, probeTimeout, func() error {
		if checkGetsRequests() == nil {
			return errors.New("the draining node still gets requests")
		}
		return nil
	})
	// Like a real draining node (for 3 s), this one still answers requests. The balancer must keep avoiding it anyway.
	for began := time.Now(); time.Since(began) < time.Second; {
		if checkGetsRequests() == nil {
			t.Fatal("a node that is not ready gets requests")
		}
	}
	leaving.draining.Store(false)
	poll.Until(t, probeTimeout, checkGetsRequests)
}

func TestBalancerWithoutNodesAnswers503(t *testing.T) {
	t.Parallel()
	const tryDuration = 10 * time.Second // the longest lb_try_duration in the Caddyfile
	c := harness.NewClient(rig.StartBalancer(t, []string{rig.FreeAddress(t), rig.FreeAddress(t)}), 2)
	concurrently(t, 2, func(i int) error {
		method := []string{http.MethodGet, http.MethodDelete}[i]
		began := time.Now()
		got, err := c.Do(t.Context(), method, "key", nil)
		if err != nil || got.Status != http.StatusServiceUnavailable || got.Header.Get("Retry-After") == "" || !got.NothingChanged() || time.Since(began) > 2*tryDuration {
			return fmt.Errorf("%s: %v %v after %v; want a prompt 503 with Retry-After and a body saying that nothing was done", method, got, err, time.Since(began))
		}
		var problem struct{ Error string }
		if err := json.Unmarshal(got.Body, &problem); err != nil || problem.Error == "" {
			return fmt.Errorf("%s: the body is %q, want JSON with an error: %v", method, got.Body, err)
		}
		return nil
	})
	requireStatus(t, http.StatusOK)(c.Get(t.Context(), "_health"))
}

func TestBalancerForwardsLateAnswers(t *testing.T) {
	t.Parallel()
	const delay = 5500 * time.Millisecond // a node gives up after 5 s, and its response may arrive a little later
	n := newFakeNode(t, func(w http.ResponseWriter, r *http.Request) {
		<-time.After(delay)
		w.Header().Set("Retry-After", "7")
		w.WriteHeader(http.StatusGatewayTimeout)
		fmt.Fprint(w, "the node's own words")
	})
	c := harness.NewClient(rig.StartBalancer(t, []string{n.address}), 2)
	concurrently(t, 2, func(i int) error {
		method := []string{http.MethodGet, http.MethodPut}[i]
		got, err := c.Do(t.Context(), method, "key", nil)
		if err != nil || got.Status != http.StatusGatewayTimeout || string(got.Body) != "the node's own words" || got.Header.Get("Retry-After") != "7" {
			return fmt.Errorf("%s: %v %w", method, got, err)
		}
		return nil
	})
	if n.requests() != 2 {
		t.Errorf("the node received %d requests, want the 2 that were sent", n.requests())
	}
}

// A stopping Caddy takes no connections, and a new one cannot start before it has ended.
func TestBalancerStopsSoonDespiteAStream(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t, func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	})
	b := rig.StartBalancer(t, []string{n.address})
	stream, err := http.Get("http://" + b.Address() + "/_watch")
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Body.Close()
	began := time.Now()
	if err := b.Stop(t.Context()); err != nil || time.Since(began) > 10*time.Second {
		t.Errorf("Caddy stopped after %v with %v, want a few seconds", time.Since(began), err)
	}
}
