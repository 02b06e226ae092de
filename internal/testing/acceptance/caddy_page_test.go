package acceptance

import (
	"fmt"
	"net/http"
	"net/http/cookiejar"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

var pagePaths = []string{"/_ui", "/_ui/", "/_ui/app.js", "/_token", "/_tokens", "/_top", "/_overview", "/_requests", "/_policy", "/_nodes/a/../b%0A?copies=true", "/_nodes/delete/node_1"}

// expectAnswer sends a request without a body, and checks the answer's status and a part of its text.
func expectAnswer(t *testing.T, address, method, path, header string, status int, text string) {
	t.Helper()
	raw := rawRequest(t, address, method+" "+path+" HTTP/1.1\r\nHost: x\r\n"+header+"Content-Length: 0\r\nConnection: close\r\n\r\n")
	if !strings.HasPrefix(raw, fmt.Sprint("HTTP/1.1 ", status)) || !strings.Contains(raw, text) {
		t.Errorf("%s %s: want %d with %q, got:\n%s", method, path, status, text, raw)
	}
}

func TestBalancerSaysThatItHidesThePage(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t, respondOK)
	b := rig.StartBalancer(t, []string{n.address})
	for _, path := range pagePaths {
		expectAnswer(t, b.Address(), "GET", path, "", 404, `"code":"no_endpoint"`)
	}
	for _, path := range []string{"/", "/_ui/"} {
		expectAnswer(t, b.Address(), "GET", path, "Accept: text/html,*/*\r\n", 404, "BALANCER_UI=on")
	}
	if n.requests() != 0 {
		t.Errorf("the node received %v, want no requests", n.seen)
	}
	expectAnswer(t, b.Address(), "GET", "/", "", 200, "fine")
	expectAnswer(t, b.Address(), "GET", "/key", "Accept: text/html\r\n", 200, "fine")
}

func TestBalancerOpensThePageAndNothingElse(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t, respondOK)
	b := rig.StartBalancer(t, []string{n.address}, "BALANCER_UI=on")
	for _, path := range pagePaths {
		for method, status := range map[string]int{"DELETE": 404, "PUT": 400, "POST": 400} {
			expectAnswer(t, b.Address(), method, path, "", status, map[int]string{400: `"code":"bad_key"`, 404: `"code":"no_endpoint"`}[status])
		}
	}
	for _, path := range []string{"/metrics", "/_ready", "/_report", "/_cluster_status", "/_nodes_discovery", "/_cluster/pause", "/_uix", "/_token/", "/_overview%0A"} {
		expectAnswer(t, b.Address(), "GET", path, "", 404, `"code":"no_endpoint"`)
	}
	if n.requests() != 0 {
		t.Errorf("the node received %v, want no requests", n.seen)
	}
	for _, path := range append([]string{"/"}, pagePaths...) {
		expectAnswer(t, b.Address(), "GET", path, "Accept: text/html\r\n", 200, "fine")
		expectAnswer(t, b.Address(), "HEAD", path, "", 200, "")
	}
}

func TestBalancerKeepsThePageAtOneNode(t *testing.T) {
	t.Parallel()
	named := func(name string) *fakeNode {
		return newFakeNode(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, name) })
	}
	first, second := named("first"), named("second")
	first.draining.Store(true)
	b := rig.StartBalancer(t, []string{first.address, second.address}, "BALANCER_UI=on")
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	browser := &http.Client{Jar: jar}
	answeredBy := func(client *http.Client, want string) error {
		_, got, err := doRequest(client, "GET", "http://"+b.Address()+"/_overview", "")
		if err == nil && got != want {
			err = fmt.Errorf("the answer is %q, want %q", got, want)
		}
		return err
	}
	// On a busy machine a late probe may move the browser, so the whole sequence is tried again.
	poll.Until(t, startTimeout, func() error {
		first.draining.Store(true)
		poll.Until(t, startTimeout, func() error { return answeredBy(browser, "second") })
		first.draining.Store(false)
		poll.Until(t, startTimeout, func() error { return answeredBy(http.DefaultClient, "first") })
		for range 10 {
			if err := answeredBy(browser, "second"); err != nil {
				return err
			}
		}
		return nil
	})
	second.draining.Store(true)
	poll.Until(t, startTimeout, func() error { return answeredBy(browser, "first") })
}
