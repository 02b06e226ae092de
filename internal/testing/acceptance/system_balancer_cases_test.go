//go:build system

package acceptance

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// These are the cases of TestSystemBalancersBehaveAlike.

// A node drops a write whose connection is closed; see TestWriteOfAClientThatHasHungUpIsNotBegun. So the balancer must
// close it as soon as the client has left, not only at its own time limit.
func abandonedWriteIsDropped(t *testing.T, start startBalancer) {
	var received, closed atomic.Int64
	n := newFakeNode(t, func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		received.Add(1)
		<-r.Context().Done()
		closed.Add(1)
	})
	b := start(n.address, n.address, n.address)
	for i, write := range [][2]string{{"PUT", "older"}, {"PUT", strings.Repeat("older", 1<<18)}, {"DELETE", ""}, {"LOCK", "{}"}} {
		conn, err := net.Dial("tcp", b.Address())
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(conn, "%s /key HTTP/1.1\r\nHost: store\r\nContent-Length: %d\r\n\r\n%s", write[0], len(write[1]), write[1])
		poll.UntilTrue(t, probeTimeout, "the node has the write", func() bool { return received.Load() > int64(i) })
		conn.Close()
		poll.UntilTrue(t, probeTimeout, "the node sees that the client has left", func() bool { return closed.Load() > int64(i) })
	}
}

// lists has a request of each kind of list: its method, path, Depth and body.
var lists = [][4]string{
	{"GET", "/_keys", "", ""},
	{"GET", "/_versions", "", ""},
	{"GET", "/_versions/key", "", ""},
	{"PROPFIND", "/file", "0", "<propfind>{env.HOME}</propfind>"},
	{"PROPFIND", "/file", "0", ""},
	{"PROPFIND", "/a/../folder/", "1", "<propfind/>"},
}

func echoRequest(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	fmt.Fprintf(w, "%s %s %s", r.Method, r.RequestURI, body)
}

// askEcho sends a request, and expects the whole answer of echoRequest.
func askEcho(ctx context.Context, b harness.Server, request [4]string) error {
	ctx, cancel := context.WithTimeout(ctx, 45*time.Second)
	defer cancel()
	r, _ := http.NewRequestWithContext(ctx, request[0], "http://"+b.Address()+request[1], strings.NewReader(request[3]))
	r.Header.Set("Depth", request[2])
	r.Close = true
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if types := resp.Header["Content-Type"]; len(types) > 1 {
		return fmt.Errorf("%q: got the types %q", request, types)
	}
	if body, err := io.ReadAll(resp.Body); err != nil || string(body) != request[0]+" "+request[1]+" "+request[3] {
		return fmt.Errorf("%q: got %s, %q, %v", request, resp.Status, body, err)
	}
	return nil
}

func listsPassAHungNode(t *testing.T, start startBalancer) {
	good := newFakeNode(t, echoRequest)
	hung := newFakeNode(t, func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	})
	b := start(hung.address, good.address, newFakeNode(t, echoRequest).address)
	hung.hung.Store(true)
	concurrently(t, 3*len(lists), func(i int) error { return askEcho(t.Context(), b, lists[i/3]) })
}

func TestSystemNginxListsPastBrokenNodes(t *testing.T) {
	t.Parallel()
	good, starting := newFakeNode(t, echoRequest), newFakeNode(t, respondOK)
	starting.draining.Store(true)
	b := startOtherBalancer(t, "nginx.conf", []string{starting.address, newFakeNode(t, dropConnection).address, good.address})
	for range 3 {
		if err := askEcho(t.Context(), b, lists[len(lists)-1]); err != nil {
			t.Error(err)
		}
	}
	for _, address := range []string{rig.FreeAddress(t), newFakeNode(t, dropConnection).address} {
		b = startOtherBalancer(t, "nginx.conf", []string{address, address, address})
		requireStatus(t, http.StatusServiceUnavailable)(harness.NewClient(b, 1).Get(t.Context(), "_keys"))
	}
}

func slowAnswersAreNotCut(t *testing.T, start startBalancer) {
	const silence = 12 * time.Second // longer than a balancer gives a node that seems to hang
	slow := func(headerFirst bool) *fakeNode {
		return newFakeNode(t, func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			if headerFirst {
				_ = http.NewResponseController(w).Flush()
			}
			select {
			case <-time.After(silence):
				fmt.Fprintf(w, "%s %s %s", r.Method, r.RequestURI, body)
			case <-r.Context().Done():
			}
		})
	}
	late, draining := slow(false), slow(true)
	toLate, toDraining := start(late.address, late.address, late.address), start(draining.address, draining.address, draining.address)
	waitForLate := startConcurrently(len(lists), func(i int) error { return askEcho(t.Context(), toLate, lists[i]) })
	streamed := [][4]string{lists[0], lists[1], lists[2], lists[5], {"GET", "/_watch"}, {"GET", "/key?wait=60s"}, {"PUT", "/key", "", "value"}}
	waitForDraining := startConcurrently(len(streamed), func(i int) error { return askEcho(t.Context(), toDraining, streamed[i]) })
	poll.UntilTrue(t, probeTimeout, "the node has all requests", func() bool { return draining.requests() >= len(streamed) })
	draining.draining.Store(true)
	if err := errors.Join(waitForLate(), waitForDraining()); err != nil {
		t.Error(err)
	}
}

func waitersLeaveRoom(t *testing.T, start startBalancer) {
	if woken := writeBesideWaiters(t, start, 2000); woken != 2000 {
		t.Errorf("%d waiters got the value, want all", woken)
	}
}

func TestSystemNginxWithDebiansLimitsRefusesOnlyWaiters(t *testing.T) {
	t.Parallel()
	start := func(nodes ...string) harness.Server { return startOtherBalancer(t, "nginx.conf", nodes) }
	if woken := writeBesideWaiters(t, start, 2000); woken != 250 {
		t.Errorf("%d waiters got the value, want 250", woken)
	}
}

// writeBesideWaiters returns how many waiters the write has woken. The others must get 429.
func writeBesideWaiters(t *testing.T, start startBalancer, waiters int) int64 {
	var woken, ended atomic.Int64
	written, arriving := make(chan struct{}), make(chan struct{}, 50) // a larger burst could overflow a listener's backlog
	n := newFakeNode(t, func(_ http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut {
			close(written)
			return
		}
		<-arriving
		select {
		case <-written:
		case <-r.Context().Done():
		}
	})
	b := start(n.address, n.address, n.address)
	wait := startConcurrently(waiters, func(int) error {
		arriving <- struct{}{}
		defer ended.Add(1)
		r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+b.Address()+"/key?wait=60s", nil)
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			return err
		}
		switch resp.Body.Close(); resp.StatusCode {
		case http.StatusOK:
			woken.Add(1)
		case http.StatusTooManyRequests:
			<-arriving
		default:
			return fmt.Errorf("a waiter got %s", resp.Status)
		}
		return nil
	})
	poll.UntilTrue(t, time.Minute, "each waiter waits or is refused", func() bool { return n.requests()+int(ended.Load()) >= waiters })
	requireStatus(t, http.StatusOK)(harness.NewClient(b, 1).Put(t.Context(), "key", "value"))
	if err := wait(); err != nil {
		t.Errorf("%.500s", err)
	}
	return woken.Load()
}

func rawPrefixPasses(t *testing.T, start startBalancer) {
	node := newTestNode(t, t.TempDir())
	node.start()
	b := start(node.Address(), node.Address(), node.Address())
	const rest = " HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n"
	for _, tc := range [][2]string{
		{"PUT /größe/表" + rest + "Content-Length: 0\r\n", "HTTP/1.1 201 "},
		{"GET /_keys?prefix=größe/" + rest, "gr%C3%B6%C3%9Fe/%E8%A1%A8\n"},
		{"HEAD /_watch?prefix=größe/" + rest, "HTTP/1.1 200 "},
		{"PUT /key" + rest + "Content-Length: 0\r\nTransfer-Encoding : chunked\r\n", "HTTP/1.1 400 "},
		{"GET /metrics#" + rest, "HTTP/1.1 404 "},
	} {
		if raw := rawRequest(t, b.Address(), tc[0]+"\r\n"); !strings.Contains(raw, tc[1]) {
			t.Errorf("%q: got %.400q, want %q", tc[0], raw, tc[1])
		}
	}
}

// The body is that of TestLateWarningIsInTheLastEntry.
func lateWarningPasses(t *testing.T, start startBalancer) {
	n := newFakeNode(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"keys":[{"path":"a"`)
		_ = http.NewResponseController(w).Flush()
		fmt.Fprint(w, `,"warning":"lost"}]}`)
		w.Header().Set(http.TrailerPrefix+apitypes.ListWarningHeader, "lost")
	})
	c := harness.NewClient(start(n.address, n.address, n.address), 1)
	ctx, cancel := context.WithTimeout(t.Context(), 9*time.Second) // no balancer may hold a list back until its limit
	defer cancel()
	if notes, err := c.API.List(ctx, client.ListQuery{}, func(apitypes.ListEntry) error { return nil }); err != nil || !notes.MayLackKeys {
		t.Errorf("got %+v, %v, want the warning", notes, err)
	}
}

func headersPass(t *testing.T, start startBalancer) {
	n := newFakeNode(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(r.Header.Get("Name"), r.Header.Get(r.Header.Get("Name")))
	})
	c := harness.NewClient(start(n.address, n.address, n.address), 1)
	for _, name := range []string{
		apitypes.MarkersHeader, apitypes.ImportHeader, apitypes.TimeHeader, apitypes.KeptSinceHeader, apitypes.FinalHeader, apitypes.UnchangedHeader,
	} {
		for _, request := range [][2]string{{"PUT", "key"}, {"GET", "_versions"}, {"POST", "_versions/key"}, {"DELETE", "_versions/key"}} {
			if got, err := c.Do(t.Context(), request[0], request[1], nil, "Name", name, name, "true"); err != nil || got.Header.Get(name) != "true" {
				t.Errorf("%s in %s: got %v with %v, %v", name, request, got, got.Header, err)
			}
		}
	}
}

// requests has a request of each kind: its method, path, Depth and body.
var requests = append([][4]string{{"GET", "/key"}, {"PUT", "/key", "", "value"}, {"POST", "/key", "", strings.Repeat("long", 1<<18)}, {"DELETE", "/key"}}, lists...)

// askAll sends each request often enough to reach every node.
func askAll(ctx context.Context, b harness.Server, requests ...[4]string) (err error) {
	for _, request := range requests {
		for range 4 {
			err = errors.Join(err, askEcho(ctx, b, request))
		}
	}
	return err
}

func cutOffNodeIsLeftOut(t *testing.T, start startBalancer) {
	nodes := []*fakeNode{newFakeNode(t, echoRequest), newFakeNode(t, echoRequest), newFakeNode(t, echoRequest)}
	b := start(nodes[0].address, nodes[1].address, nodes[2].address)
	nodes[0].cutOff.Store(true)
	poll.Until(t, probeTimeout, func() error { return askAll(t.Context(), b, requests...) })

	nodes[1].cutOff.Store(true)
	nodes[2].cutOff.Store(true)
	for began := time.Now(); time.Since(began) < 3*time.Second && !t.Failed(); {
		if err := askAll(t.Context(), b, [4]string{"GET", "/key?consistency=eventual"}); err != nil {
			t.Errorf("with all nodes cut off: %v", err)
		}
		got, err := harness.NewClient(b, 1).Put(t.Context(), "key", "value")
		if err != nil || got.Status != http.StatusServiceUnavailable || !strings.Contains(string(got.Body), "no quorum") {
			t.Errorf("with all nodes cut off, a write gets %v, %v; want the node's answer", got, err)
		}
		_ = sleep.For(t.Context(), 100*time.Millisecond)
	}
}

func overloadedNodesStayInUse(t *testing.T, start startBalancer) {
	good, bad := newFakeNode(t, echoRequest), newFakeNode(t, dropConnection)
	toGood, toBad := start(good.address, good.address, good.address), start(bad.address, bad.address, bad.address)
	good.busy.Store(true)
	bad.busy.Store(true)
	writes := 0
	for began := time.Now(); time.Since(began) < 7*time.Second && !t.Failed(); writes++ {
		concurrently(t, len(requests), func(i int) error { return askEcho(t.Context(), toGood, requests[i]) })
		got, err := harness.NewClient(toBad, 1).Put(t.Context(), "key", "value")
		if err != nil || got.Status != http.StatusBadGateway || bad.requests() != writes+1 {
			t.Errorf("a write whose connection broke got %v, %v; %d writes have arrived %d times", got, err, writes+1, bad.requests())
		}
		_ = sleep.For(t.Context(), 200*time.Millisecond)
	}
}
