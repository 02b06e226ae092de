package acceptance

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// These tests send what Terraform, rclone, browsers and Prometheus send, without those programs.

func TestOneOfTwentyLocksWinsWhileANodeIsKilled(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t, 3)
	nodes := c.clients(20)
	// send repeats a request at the next node until the answer is definite, as Terraform does behind a balancer.
	send := func(racer int, method string) (got harness.Response) {
		ctx, cancel := context.WithTimeout(t.Context(), outageTimeout)
		defer cancel()
		next := racer
		err := poll.Await(ctx, func() (err error) {
			next++
			got, err = nodes[next%len(nodes)].Do(ctx, method, "state.lock", strings.NewReader(holderOf(racer)))
			if cause := harness.CauseOf(got, err); cause != "" {
				return fmt.Errorf("%s: %s", method, cause)
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
		return got
	}
	for round := range 6 {
		var answers [20]harness.Response
		var wg sync.WaitGroup
		for i := range answers {
			wg.Go(func() { answers[i] = send(i, "LOCK") })
			if round == 2 && i == len(answers)/2 {
				wg.Go(c.Nodes[0].Kill)
			}
		}
		wg.Wait()
		winner := slices.IndexFunc(answers[:], func(r harness.Response) bool { return r.Status == http.StatusOK })
		for i, got := range answers {
			if winner < 0 || i != winner && (got.Status != http.StatusLocked || string(got.Body) != holderOf(winner)) {
				t.Fatalf("round %d: racer %d got %v, and the first winner is %d", round, i, got, winner)
			}
		}
		if got := send((winner+1)%20, "UNLOCK"); got.Status != http.StatusLocked {
			t.Fatalf("round %d: a loser's UNLOCK got %v", round, got)
		}
		if got := send(winner, "UNLOCK"); got.Status != http.StatusOK {
			t.Fatalf("round %d: the winner's UNLOCK got %v", round, got)
		}
	}

	// The dead node is no longer offered to clients, but Prometheus must go on to scrape it.
	poll.Until(t, outageTimeout, func() error {
		addresses, err := c.discoveredAddresses(t.Context(), 1)
		if err == nil && len(addresses) != 2 {
			err = fmt.Errorf("the nodes are %v", addresses)
		}
		return err
	})
	var groups []struct {
		Targets []string
		Labels  map[string]string
	}
	resp, err := http.Get(c.Nodes[1].URL("_nodes_discovery") + "?format=prometheus")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(resp.Body).Decode(&groups); err != nil {
		t.Fatal(err)
	}
	targets := map[string][]string{}
	for _, g := range groups {
		targets[g.Labels["instance"]] = g.Targets
	}
	for i, address := range c.Addresses() {
		if !slices.Equal(targets[harness.NodeName(i)], []string{address}) {
			t.Errorf("Prometheus's targets are %v; want %s among them", targets, address)
		}
	}
}

func holderOf(racer int) string { return fmt.Sprintf(`{"ID":"racer-%d"}`, racer) }

func TestToolsAndBrowsersPassTheBalancer(t *testing.T) {
	t.Parallel()
	const origin = "https://app.test"
	file := filepath.Join(t.TempDir(), "tokens.yaml")
	token := makeToken(t, file, "team", "-read=team/files/", "-write=team/files/")
	login := base64.StdEncoding.EncodeToString([]byte("anybody:" + token))
	node := newTestNode(t, t.TempDir(), "-token-file="+file, "-allow-origin="+origin, "-log-level=debug")
	node.start()
	lb := harness.NewClient(rig.StartBalancer(t, []string{node.Address()}), 1)
	expect := func(status int, method, path, body string, header ...string) (http.Header, []byte) {
		t.Helper()
		r := client.Request{Method: method, Path: path, Header: http.Header{"Authorization": {"Basic " + login}}, Body: strings.NewReader(body)}
		for pair := range slices.Chunk(header, 2) {
			r.Header.Set(pair[0], pair[1])
		}
		resp, err := lb.API.Do(t.Context(), r)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		answer, err := io.ReadAll(resp.Body)
		if err != nil || resp.StatusCode != status {
			t.Fatalf("%s %s with %q = %d %s, %v; want %d", method, path, header, resp.StatusCode, answer, err, status)
		}
		return resp.Header, answer
	}

	const page = "/team/files/page.html"
	expect(http.StatusNotFound, "PROPFIND", "/team/files", "", "Depth", "1")
	expect(http.StatusMethodNotAllowed, "MKCOL", "/team/files/", "")
	expect(http.StatusCreated, "PUT", page, "mine", "Origin", "http://"+lb.Host)
	expect(http.StatusCreated, "POST", "/team/files/sub/a", "a", "Origin", origin, "Sec-Fetch-Site", "cross-site")
	expect(http.StatusForbidden, "POST", page, "foreign", "Origin", "http://other.test")
	expect(http.StatusBadRequest, "PUT", page, "", "X-Amz-Copy-Source", "/team/files/sub/a")
	expect(http.StatusConflict, "UNLOCK", page, "")
	expect(http.StatusConflict, "DELETE", "/team/files/", "", "User-Agent", "rclone/v1.60.1")
	h, value := expect(http.StatusOK, "GET", page, "", "Origin", origin)
	if string(value) != "mine" || h.Get("Content-Security-Policy") != "sandbox" || h.Get("Access-Control-Allow-Origin") != origin {
		t.Errorf("the page is %q with %v", value, h)
	}
	for _, path := range []string{page, "/_keys", "/_watch"} {
		h, _ := expect(http.StatusNoContent, "OPTIONS", path, "", "Authorization", "", "Origin", origin, "Access-Control-Request-Method", "GET")
		if h.Get("Access-Control-Allow-Origin") != origin {
			t.Errorf("the preflight for %s has %v", path, h)
		}
	}
	for path, want := range map[string][]string{"/": {"/", "/team/"}, "/team/files": {"/team/files/", page, "/team/files/sub/"}, page: {page}} {
		var got struct {
			Hrefs []string `xml:"response>href"`
		}
		_, answer := expect(http.StatusMultiStatus, "PROPFIND", path, `<propfind xmlns="DAV:"><allprop/></propfind>`, "Depth", "1")
		if err := xml.Unmarshal(answer, &got); err != nil || !slices.Equal(got.Hrefs, want) {
			t.Errorf("PROPFIND %s = %q, %v; want %q", path, got.Hrefs, err, want)
		}
	}
	node.stop()
	if log := node.Log(); !strings.Contains(log, "PROPFIND") || strings.Contains(log, token) || strings.Contains(log, login) {
		t.Error("the log must name the requests, but not their login")
	}
}

func TestBalancerRepeatsAPropfindWithItsBody(t *testing.T) {
	t.Parallel()
	const body = `<propfind xmlns="DAV:"><allprop/></propfind>`
	echo, bad := newFakeNode(t, func(w http.ResponseWriter, r *http.Request) { _, _ = io.Copy(w, r.Body) }), newFakeNode(t, dropConnection)
	lb := harness.NewClient(rig.StartBalancer(t, []string{echo.address, bad.address}), 1)
	poll.Until(t, probeTimeout, func() error {
		if got, err := lb.Do(t.Context(), "PROPFIND", "folder/", strings.NewReader(body)); err != nil || string(got.Body) != body {
			t.Fatalf("got %v, %v", got, err)
		}
		if bad.requests() == 0 {
			return fmt.Errorf("no request went to %s", bad.address)
		}
		return nil
	})
}
