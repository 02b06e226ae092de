package acceptance

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// getList sends the query as it is. Request headers are given as alternating names and values.
func getList(t *testing.T, server harness.Server, query string, header ...string) (harness.Response, error) {
	return sendTo(t, server, http.MethodGet, "/_keys?"+query, "", header...)
}

func getListOverHTTP10(server harness.Server, query string) (harness.Response, error) {
	conn, err := net.Dial("tcp", server.Address())
	if err != nil {
		return harness.Response{}, err
	}
	defer conn.Close()
	fmt.Fprintf(conn, "GET /_keys?%s HTTP/1.0\r\n\r\n", query)
	return readWhole(http.ReadResponse(bufio.NewReader(conn), nil))
}

func readWhole(resp *http.Response, err error) (harness.Response, error) {
	if err != nil {
		return harness.Response{}, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return harness.Response{Status: resp.StatusCode, Header: resp.Header, Body: body}, err
}

// checkList returns an error unless the list has the lines in want, which are separated by spaces.
func checkList(t *testing.T, server harness.Server, query, want string, header ...string) error {
	got, err := getList(t, server, query, header...)
	if err != nil || got.Status != http.StatusOK || !slices.Equal(strings.Fields(string(got.Body)), strings.Fields(want)) {
		return fmt.Errorf("list %q at %s: %d %q, %v; want %q", query, server.Address(), got.Status, got.Body, err, want)
	}
	return nil
}

func requireList(t *testing.T, server harness.Server, query, want string, header ...string) {
	t.Helper()
	if err := checkList(t, server, query, want, header...); err != nil {
		t.Fatal(err)
	}
}

// checkListRefused returns an error unless a list gets a 503 that has the given text.
func checkListRefused(t *testing.T, server harness.Server, text string) error {
	got, err := getList(t, server, "")
	if err != nil || got.Status != http.StatusServiceUnavailable || !strings.Contains(string(got.Body), text) {
		return fmt.Errorf("list at %s: %v, %v; want 503 with %q", server.Address(), got, err, text)
	}
	return nil
}

func TestListIsAsTrueAsARead(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t, 3)
	balancer, client := c.startBalancer(), c.client(0, 1)
	for _, key := range []string{"a/1", "a/2", "b/1", "c d+\n"} {
		requireStatus(t, http.StatusCreated)(client.Put(t.Context(), key, "old"))
	}
	requireList(t, balancer, "", "a/1 a/2 b/1 c%20d%2B%0A")
	requireList(t, balancer, "after=a/1&limit=2", "a/2 b/1")
	requireStatus(t, http.StatusBadRequest)(getListOverHTTP10(balancer, ""))
	if got := requireStatus(t, http.StatusOK)(getListOverHTTP10(balancer, "limit=1")); got.Header.Get("Content-Length") != "4" {
		t.Errorf("an HTTP/1.0 client could not see a cut: %v", got.Header)
	}

	c.Nodes[2].Kill()
	requireStatus(t, http.StatusNoContent)(client.Delete(t.Context(), "a/1"))
	requireStatus(t, http.StatusNoContent)(client.Delete(t.Context(), "b/1"))
	written := requireStatus(t, http.StatusCreated)(client.Put(t.Context(), "e", "fresh", "Content-Type", "text/csv"))
	requireList(t, balancer, "", "a/2 c%20d%2B%0A e")

	c.Nodes[0].Kill() // it had the hints for the third node, which therefore comes back without the last writes
	if err := checkListRefused(t, c.Nodes[1], "node_3: not reached"); err != nil {
		t.Error(err)
	}
	c.node(2).start()
	requireList(t, c.Nodes[2], "delimiter=/", "a/ c%20d%2B%0A e")
	got := requireStatus(t, http.StatusOK)(getList(t, c.Nodes[2], "prefix=e", "Accept", "application/json"))
	var list struct{ Keys []apitypes.ListEntry }
	if err := json.Unmarshal(got.Body, &list); err != nil || len(list.Keys) != 1 {
		t.Fatalf("%s: %v", got.Body, err)
	}
	if e := list.Keys[0]; e.ETag != written.ETag() || e.Type != "text/csv" || *e.Size != 5 {
		t.Errorf("got %s, want the ETag %s", got.Body, written.ETag())
	}
}

func TestListThatLosesItsQuorumIsCutOff(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t, 2)
	const keys = 3000 // of 3 KB a line: more than the sockets hold, so the node has to wait for the client
	c.writeConcurrently(keys, func(client harness.Client, i int) (harness.Response, error) {
		return client.Put(t.Context(), fmt.Sprint(i, strings.Repeat(" ", 1000)), "")
	})
	if got, err := getList(t, c.startBalancer(), ""); err != nil || strings.Count(string(got.Body), "\n") != keys {
		t.Fatalf("the long list through the balancer: %v, %v", got, err)
	}
	resp, err := http.Get(c.Nodes[0].URL("_keys"))
	c.Nodes[1].Kill()
	if got, err := readWhole(resp, err); got.Status != http.StatusOK || err == nil {
		t.Errorf("got %v, %v; want a 200 whose body is cut off", got, err)
	}
	poll.Until(t, startTimeout, func() error {
		if n := c.node(0).scrape().value(t, "estorajed_list_requests_total", "format", "text", "result", "unavailable"); n != 1 {
			return fmt.Errorf("%v lists are counted as unavailable, want 1", n)
		}
		return nil
	})
}

func TestBalancerPassesOnTheCutOfAList(t *testing.T) {
	t.Parallel()
	received := make(chan struct{})
	node := newFakeNode(t, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(w, "first")
		_ = http.NewResponseController(w).Flush()
		select {
		case <-received:
		case <-r.Context().Done():
		}
		panic(http.ErrAbortHandler)
	})
	client := http.Client{Timeout: harness.RequestTimeout}
	resp, err := client.Get("http://" + rig.StartBalancer(t, []string{node.address}).Address() + "/_keys")
	close(received)
	if got, err := readWhole(resp, err); string(got.Body) != "first\n" || err == nil || node.requests() != 1 {
		t.Errorf("got %q, %v after %d requests; want the first line, an error and no retry", got.Body, err, node.requests())
	}
}

func TestTokenListsOnlyWhatItMayRead(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "tokens.yaml")
	token := []string{"Authorization", "Bearer " + makeToken(t, file, "gallery", "-read=photos/", "-read=users/ann/", "-read=private/none", "-write=")}
	n := newTestNode(t, t.TempDir(), "-token-file="+file)
	n.start()
	for _, key := range []string{"photos/1", "photos/2", "photos2", "private/1", "users/ann/1", "users/bob/1"} {
		requireStatus(t, http.StatusCreated)(harness.NewClient(n, 1).Put(t.Context(), key, "v", token...))
	}
	for query, want := range map[string]string{
		"": "photos/1 photos/2 users/ann/1", "delimiter=/": "photos/ users/", "prefix=users/&delimiter=/": "users/ann/",
		"after=photos/1&limit=2": "photos/2 users/ann/1",
	} {
		requireList(t, n, query, want, token...)
	}
	requireStatus(t, http.StatusForbidden)(getList(t, n, "prefix=users/bob/", token...))
	requireStatus(t, http.StatusUnauthorized)(getList(t, n, ""))
}

func TestListShowsADamagedKeyAndCrossesNodesInOneTrace(t *testing.T) {
	t.Parallel()
	sink := newSpanSink(t)
	c := newTestCluster(t, 2, "-otlp-endpoint="+sink.url, "-trace-sample=1")
	for _, d := range c.Nodes {
		d.Env = append(d.Env, "OTEL_BSP_SCHEDULE_DELAY=50")
	}
	c.start(nil)
	for _, key := range []string{"rotten", "sound"} {
		requireStatus(t, http.StatusCreated)(c.client(0, 1).Put(t.Context(), key, "value"))
	}
	c.stop()
	for _, d := range c.Nodes {
		flipBit(t, d.DataPath, "k-rotten", func(length int) int { return length - 3 })
		if err := os.RemoveAll(filepath.Join(d.DataPath, "index")); err != nil { // the old index would still know the key
			t.Fatal(err)
		}
	}
	c.start(nil)
	poll.Until(t, startTimeout, func() error { return checkList(t, c.Nodes[0], "incomplete=true", "rotten sound") })
	if err := checkListRefused(t, c.Nodes[0], "incomplete=true"); err != nil { // no node can vouch for that key's leaf
		t.Error(err)
	}
	got := requireStatus(t, http.StatusOK)(getList(t, c.Nodes[0], "incomplete=true", "Accept", "application/json"))
	if !strings.Contains(string(got.Body), `"path":"rotten","damaged":true`) {
		t.Errorf("the damage is not shown: %s", got.Body)
	}
	poll.Until(t, startTimeout, func() error {
		paths := sink.trace(got.TraceID()).String()
		for _, want := range []string{"GET /_keys > peer scan > peer scan", "GET /_keys > store scan", "GET /_keys > list read"} {
			if !strings.Contains(paths, want) {
				return fmt.Errorf("the trace lacks %q:\n%s", want, paths)
			}
		}
		return nil
	})
}
