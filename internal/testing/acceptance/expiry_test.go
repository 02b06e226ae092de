package acceptance

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

const expiryTimeout = 30 * time.Second

// sendTo sends a request whose target may have a query.
func sendTo(t *testing.T, server harness.Server, method, target, body string, header ...string) (harness.Response, error) {
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+server.Address()+target, strings.NewReader(body))
	if err != nil {
		return harness.Response{}, err
	}
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	req.Close = true
	return readWhole(http.DefaultClient.Do(req))
}

func TestKeysExpireInACluster(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t, 3, "-partitions=16")
	first, second := c.Nodes[0], c.Nodes[1]

	// A renewal keeps a long value and its type, and all nodes list the new deadline.
	long := strings.Repeat("v", 2*register.InlineMax)
	put := requireStatus(t, http.StatusCreated)(sendTo(t, first, "PUT", "/kept?ttl=1h", long, "Content-Type", "a/b"))
	renewed := requireStatus(t, http.StatusOK)(sendTo(t, second, "PATCH", "/kept?ttl=1d", "", "If-Match", put.ETag()))
	requireStatus(t, http.StatusPreconditionFailed)(sendTo(t, first, "PATCH", "/kept?ttl=1s", "", "If-Match", put.ETag()))
	for i, node := range c.Nodes {
		got := requireStatus(t, http.StatusOK)(sendTo(t, node, "GET", "/kept", ""))
		if string(got.Body) != long || got.ETag() != renewed.ETag() || got.Header.Get("Content-Type") != "a/b" || !strings.HasPrefix(got.Header.Get(apitypes.TTLHeader), "86") {
			t.Errorf("%s answers %v, %v", node.Address(), got, got.Header)
		}
		entries, _, err := c.client(i, 1).List(t.Context(), url.Values{}, 10)
		if err != nil || len(entries) != 1 {
			t.Fatalf("the list is %+v, %v", entries, err)
		}
		if at, err := time.Parse(time.RFC3339, entries[0].Expires); err != nil || time.Until(at).Round(time.Hour) != 24*time.Hour {
			t.Errorf("the list shows the deadline %q", entries[0].Expires)
		}
	}

	// The lock of a holder that does not renew passes on, but not early.
	began := time.Now()
	requireStatus(t, http.StatusCreated)(sendTo(t, first, "PUT", "/lock?ttl=1s", "a", "If-None-Match", "*"))
	poll.Until(t, expiryTimeout, func() error {
		if got, err := sendTo(t, second, "PUT", "/lock", "b", "If-None-Match", "*"); err != nil || got.Status != http.StatusCreated {
			return fmt.Errorf("the lock is still held: %v, %v", got, err)
		}
		return nil
	})
	if took := time.Since(began); took < time.Second {
		t.Errorf("a lease of 1s ended within %v", took)
	}

	// Lists delete nothing, so only the sweep ends these keys. It needs no more than a majority.
	for i := range 32 {
		requireStatus(t, http.StatusCreated)(sendTo(t, first, "PUT", fmt.Sprintf("/unread/%d?ttl=2s", i), "value"))
	}
	c.Nodes[2].Kill()
	poll.Until(t, expiryTimeout, func() error { return checkList(t, second, "", "kept lock") })
	requireStatus(t, http.StatusNotFound)(sendTo(t, second, "PATCH", "/unread/0?ttl=1h", ""))
	if m := c.node(1).scrape(); m.value(t, "estorajed_expiry_keys_total", "by", "sweep") == 0 {
		t.Error("the metrics show no sweep")
	}
}

func TestExpireRulesAreReloadedAndDeadlinesSurviveACrash(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, "estorajed.yaml")
	configure := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	configure("expire: [a/=1h]")
	n := newTestNode(t, dir, "-config", file)
	n.start()
	checkPut := func(path, ttl string) error {
		if got, err := sendTo(t, n, "PUT", path, "value"); err != nil || got.Header.Get(apitypes.TTLHeader) != ttl {
			return fmt.Errorf("PUT %s: %v, %v, %v; want the ttl %q", path, got, got.Header, err, ttl)
		}
		return nil
	}
	poll.Until(t, expiryTimeout, func() error { return checkPut("/a/old", "3600") })
	configure("expire: [a/=2s, a/stays=never]")
	if err := n.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, expiryTimeout, func() error { return checkPut("/a/new", "2") })
	poll.Until(t, expiryTimeout, func() error { return checkPut("/a/stays", "") })
	n.Kill()
	n.start()
	poll.Until(t, expiryTimeout, func() error { return checkList(t, n, "", "a/old a/stays") })
}
