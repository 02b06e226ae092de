package acceptance

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// coordinatorOf returns the node that coordinated a request, and how many hops away it was.
func coordinatorOf(resp harness.Response) (coordinator, hops string) {
	return resp.Header.Get("Estorajed-Coordinator"), resp.Header.Get("Estorajed-Hops")
}

// TestTimedRequestsAreForwardedAtMostOnce writes and reads at each of five nodes, of which three hold a key. A node
// with a copy coordinates the first write of a key itself. Forwarded writes go to the key's first replica.
func TestTimedRequestsAreForwardedAtMostOnce(t *testing.T) {
	c := startTestCluster(t, 5)
	c.awaitMembers()
	forwarded := 0
	for n := range 20 {
		key := fmt.Sprint("key/", n)
		holders := c.holders(n%5, key)
		if len(holders) != 3 {
			t.Fatalf("%s is held by %v", key, holders)
		}
		check := func(got harness.Response, entry string, allowed []string) {
			t.Helper()
			name, hops := coordinatorOf(got)
			want := "1"
			if name == entry {
				want = "0"
			}
			if hops != want || !slices.Contains(allowed, name) {
				t.Errorf("%s, held by %v, entered at %s: coordinated by %q, %q hops away; want one of %v, %q hops away", key, holders, entry, name, hops, allowed, want)
			}
			if hops == "1" {
				forwarded++
			}
		}
		writeCoordinators := func(entry string, first bool) []string {
			switch {
			case !slices.Contains(holders, entry):
				return holders[:1]
			case first:
				return []string{entry}
			}
			return []string{entry, holders[0]} // the write is forwarded if another node wrote the key recently
		}
		for i := range 5 {
			entry, client := harness.NodeName(i), c.client(i, 1)
			got, err := client.Put(t.Context(), key, entry)
			if err != nil || got.Status >= 300 {
				t.Fatalf("put: %v %v", got, err)
			}
			check(got, entry, writeCoordinators(entry, i == 0))
			readCoordinators := holders
			if slices.Contains(holders, entry) {
				readCoordinators = []string{entry}
			}
			got = requireStatus(t, http.StatusOK)(client.Get(t.Context(), key))
			check(got, entry, readCoordinators)
			if string(got.Body) != entry {
				t.Errorf("%s reads %q at %s, want %q", key, got.Body, entry, entry)
			}
		}
		got := requireStatus(t, http.StatusNoContent)(c.client(n%5, 1).Delete(t.Context(), key))
		check(got, harness.NodeName(n%5), writeCoordinators(harness.NodeName(n%5), false))
	}
	if forwarded == 0 {
		t.Error("nothing was forwarded: the test proves nothing")
	}
	c.writeBursts()
}

// writeBursts sends repeated bursts of writes. In each burst, many clients write the same new key through all nodes at
// once. No node fails, so every client must learn whether its write was applied. On a slow disk, writes at the back of
// the queue may get 429.
func (c testCluster) writeBursts() {
	c.t.Helper()
	var clients []harness.Client
	for i := range 20 {
		clients = append(clients, c.client(i%len(c.Nodes), 1))
	}
	for burst := range 25 {
		var wg sync.WaitGroup
		for _, client := range clients {
			wg.Go(func() {
				if got, err := client.Put(c.t.Context(), fmt.Sprint("burst/", burst), "value"); err != nil || got.Status >= 300 && got.Status != http.StatusTooManyRequests {
					c.t.Errorf("burst %d: %v %v", burst, got, err)
				}
			})
		}
		wg.Wait()
	}
}

// TestTimedOneTraceCoversAForwardedWrite writes through the balancer to a node without a copy. One trace must lead from
// the client through the balancer, entry node and coordinator down to the journal sync of each replica in the write's
// quorum.
func TestTimedOneTraceCoversAForwardedWrite(t *testing.T) {
	sink := newSpanSink(t)
	c := startTestCluster(t, 5, "-otlp-endpoint="+sink.url, "-trace-sample=0")
	c.awaitMembers()
	key := "traced"
	holders := c.holders(0, key)
	entry := slices.IndexFunc(c.Nodes, func(d *harness.Daemon) bool {
		return !slices.ContainsFunc(holders, func(h string) bool { return slices.Contains(d.Flags, "-name="+h) })
	})
	b := rig.StartBalancer(t, []string{c.Nodes[entry].Address()}, "BALANCER_TRACING=on", "OTEL_EXPORTER_OTLP_ENDPOINT="+sink.url, "OTEL_BSP_SCHEDULE_DELAY=100")
	const id, clientSpanID = "0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331"
	got := requireStatus(t, http.StatusCreated)(harness.NewClient(b, 1).Put(t.Context(), key, "value", "Traceparent", "00-"+id+"-"+clientSpanID+"-01", "Tracestate", "vendor=x"))
	if got.TraceID() != id {
		t.Errorf("the response carries the trace id %q, want %q", got.TraceID(), id)
	}
	if name, hops := coordinatorOf(got); hops != "1" || name != holders[0] {
		t.Errorf("coordinated by %q, %q hops away; want the first of %v, one hop away", name, hops, holders)
	}
	var spans spanTree
	poll.Until(t, exportTimeout, func() error {
		spans = sink.trace(id)
		return spans.checkForwardedWrite(clientSpanID)
	})
	for _, span := range spans {
		if span.GetTraceState() != "vendor=x" {
			t.Errorf("the span %q has the tracestate %q, want the client's", span.GetName(), span.GetTraceState())
		}
	}
	t.Logf("the spans of one write:\n%s", spans)
}

// checkForwardedWrite returns an error if the trace of a forwarded write is incomplete. The root is the client, which
// exports no span. All spans must descend from clientSpanID. They must include the journal syncs at the coordinator and
// at another replica.
func (t spanTree) checkForwardedWrite(clientSpanID string) error {
	const forwardPath, syncPath = "balance > PUT /{key} > coordinate put > peer carry > peer carry > ", "store put > journal sync"
	roots := 0
	missing := []string{forwardPath + syncPath, forwardPath + "peer ask accept > peer ask accept > " + syncPath}
	for _, span := range t {
		path, err := t.pathFrom(span, clientSpanID)
		if err != nil {
			return err
		}
		if len(path) == 1 {
			roots++
		}
		missing = slices.DeleteFunc(missing, func(want string) bool { return want == strings.Join(path, " > ") })
	}
	if roots != 1 || len(missing) > 0 {
		return fmt.Errorf("%d spans with %d roots, want one root; missing paths %q:\n%s", len(t), roots, missing, t)
	}
	return nil
}
