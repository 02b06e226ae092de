package acceptance

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

// coordinatorOf returns the node that coordinated a request, and how many hops away it was.
func coordinatorOf(a harness.Answer) (coordinator, hops string) {
	return a.Header.Get("Estorajed-Coordinator"), a.Header.Get("Estorajed-Hops")
}

// TestRequestsAreForwardedAtMostOnce writes and reads at each of five nodes, of which three hold a key. A node with a
// copy coordinates the first write of a key itself. Forwarded writes go to the key's first replica.
func TestRequestsAreForwardedAtMostOnce(t *testing.T) {
	c := startTestCluster(t, 5)
	c.awaitMembers()
	forwarded := 0
	for n := range 20 {
		key := fmt.Sprint("key/", n)
		holders := c.holders(n%5, key)
		if len(holders) != 3 {
			t.Fatalf("%s is held by %v", key, holders)
		}
		check := func(got harness.Answer, entry string, wanted []string) {
			t.Helper()
			name, hops := coordinatorOf(got)
			want := "1"
			if name == entry {
				want = "0"
			}
			if hops != want || !slices.Contains(wanted, name) {
				t.Errorf("%s, held by %v, entered at %s: coordinated by %q, %q hops away; want one of %v, %q hops away", key, holders, entry, name, hops, wanted, want)
			}
			if hops == "1" {
				forwarded++
			}
		}
		writers := func(entry string, first bool) []string {
			switch {
			case !slices.Contains(holders, entry):
				return holders[:1]
			case first:
				return []string{entry}
			}
			return []string{entry, holders[0]} // depends on how long ago the last write was
		}
		for i := range 5 {
			entry, at := harness.NodeName(i), c.client(i, 1)
			got, err := at.Put(t.Context(), key, entry)
			if err != nil || got.Status >= 300 {
				t.Fatalf("put: %v %v", got, err)
			}
			check(got, entry, writers(entry, i == 0))
			reader := holders
			if slices.Contains(holders, entry) {
				reader = []string{entry}
			}
			got = mustAnswer(t, http.StatusOK)(at.Get(t.Context(), key))
			check(got, entry, reader)
			if string(got.Body) != entry {
				t.Errorf("%s reads %q at %s, want %q", key, got.Body, entry, entry)
			}
		}
		got := mustAnswer(t, http.StatusNoContent)(c.client(n%5, 1).Delete(t.Context(), key))
		check(got, harness.NodeName(n%5), writers(harness.NodeName(n%5), false))
	}
	if forwarded == 0 {
		t.Error("nothing was forwarded: the test proves nothing")
	}
	c.bursts()
}

// bursts sends repeated bursts of writes. In each burst, many clients write the same new key through all nodes at once.
// No node fails, so every client must learn whether its write was applied. On a slow disk, writes at the back of the
// queue may get 429.
func (c testCluster) bursts() {
	c.t.Helper()
	var clients []harness.Client
	for i := range 20 {
		clients = append(clients, c.client(i%len(c.Nodes), 1))
	}
	for burst := range 25 {
		var all sync.WaitGroup
		for _, at := range clients {
			all.Go(func() {
				if got, err := at.Put(c.t.Context(), fmt.Sprint("burst/", burst), "value"); err != nil || got.Status >= 300 && got.Status != http.StatusTooManyRequests {
					c.t.Errorf("burst %d: %v %v", burst, got, err)
				}
			})
		}
		all.Wait()
	}
}

// TestOneTraceCoversAForwardedWrite writes through the balancer to a node without a copy. One trace must lead from the
// client through the balancer, entry node and coordinator down to the journal sync of each replica that was needed.
func TestOneTraceCoversAForwardedWrite(t *testing.T) {
	sink := newSink(t)
	c := startTestCluster(t, 5, "-otlp-endpoint="+sink.url, "-trace-sample=0")
	c.awaitMembers()
	key := "traced"
	holders := c.holders(0, key)
	entry := slices.IndexFunc(c.Nodes, func(d *harness.Daemon) bool {
		return !slices.ContainsFunc(holders, func(h string) bool { return slices.Contains(d.Flags, "-name="+h) })
	})
	b := balance(t, []string{c.Nodes[entry].Address()}, "BALANCER_TRACING=on", "OTEL_EXPORTER_OTLP_ENDPOINT="+sink.url, "OTEL_BSP_SCHEDULE_DELAY=100")
	const id, client = "0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331"
	got := mustAnswer(t, http.StatusCreated)(harness.NewClient(b, 1).Put(t.Context(), key, "value", "Traceparent", "00-"+id+"-"+client+"-01"))
	if got.TraceID() != id {
		t.Errorf("the response carries the trace id %q, want %q", got.TraceID(), id)
	}
	if name, hops := coordinatorOf(got); hops != "1" || name != holders[0] {
		t.Errorf("coordinated by %q, %q hops away; want the first of %v, one hop away", name, hops, holders)
	}
	var spans spanTree
	eventually(t, exportPatience, func() error {
		spans = sink.trace(id)
		return spans.wholeWrite(client)
	})
	t.Logf("the spans of one write:\n%s", spans)
}

// wholeWrite returns an error if the trace of a forwarded write is incomplete. The root is the client, which exports no
// span. All spans must descend from it, and they must include the journal syncs at the coordinator and at another
// replica.
func (t spanTree) wholeWrite(client string) error {
	const carried, synced = "balance > PUT /{key} > coordinate put > peer carry > peer carry > ", "store put > journal sync"
	roots := 0
	lacking := []string{carried + synced, carried + "peer ask accept > peer ask accept > " + synced}
	for _, span := range t {
		path, err := t.pathFrom(span, client)
		if err != nil {
			return err
		}
		if len(path) == 1 {
			roots++
		}
		lacking = slices.DeleteFunc(lacking, func(want string) bool { return want == strings.Join(path, " > ") })
	}
	if roots != 1 || len(lacking) > 0 {
		return fmt.Errorf("%d spans with %d roots, want one root; missing paths %q:\n%s", len(t), roots, lacking, t)
	}
	return nil
}
