package acceptance

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/estorajed/estorajed/internal/feature/quota"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/seeds"
)

func TestQuotaRefusesWritesButNoLockOrDelete(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "tokens.yaml")
	team, other := "Bearer "+makeToken(t, file, "team", "-read=f/", "-write=f/"), "Bearer "+makeToken(t, file, "other", "-read=g/", "-write=g/")
	c := newTestCluster(t, 3, "-partitions=16", "-token-file="+file, "-open-metrics", "-quota=f/=1MiB")
	c.Nodes[2].Flags = append(c.Nodes[2].Flags, "-expire=g/=1d")
	c.start(nil)
	send := func(status int, method, target, body string, header ...string) string {
		t.Helper()
		return string(requireStatus(t, status)(sendTo(t, c.Nodes[0], method, target, body, append([]string{"Authorization", team}, header...)...)).Body)
	}
	large := strings.Repeat("v", 1<<20-4096)
	send(http.StatusCreated, "PUT", "/f/large", large)
	poll.Until(t, outageTimeout, func() error {
		if used := c.node(0).scrape().value(t, "estorajed_prefix_used_bytes", "prefix", "f/"); used != 1<<20 {
			return fmt.Errorf("f/ uses %v bytes", used)
		}
		return nil
	})
	if text := send(http.StatusRequestEntityTooLarge, "PUT", "/f/small", "v"); !strings.Contains(text, `\"f/\" has a quota of 1MiB`) {
		t.Errorf("the refusal is %s", text)
	}
	requireStatus(t, http.StatusRequestEntityTooLarge)(c.client(0, 1).Do(t.Context(), "PUT", "f/chunked", io.MultiReader(strings.NewReader(large)), "Authorization", team))
	send(http.StatusRequestEntityTooLarge, "POST", "/f/state?ID=nobody", "{}")
	send(http.StatusForbidden, "PUT", "/f/small", "v", "Authorization", other)
	send(http.StatusCreated, "PUT", "/g/large", large+large, "Authorization", other)
	send(http.StatusCreated, "PUT", "/f/lease?ttl=30s", "me", "If-None-Match", "*")
	send(http.StatusOK, "LOCK", "/f/state.lock", `{"ID":"run"}`)
	send(http.StatusCreated, "POST", "/f/state?ID=run", `{"serial":1}`)
	send(http.StatusOK, "POST", "/f/state?ID=run", `{"serial":2}`+large)
	send(http.StatusOK, "POST", "/f/state?ID=run", `{"serial":3}`)
	send(http.StatusNotFound, "GET", "/f/small", "")
	send(http.StatusNotFound, "HEAD", "/f/small", "")
	send(http.StatusOK, "GET", "/f/state", "")

	for _, path := range []string{"/_overview", "/_cluster_status"} {
		if text := send(http.StatusOK, "GET", path, "", "Authorization", other); strings.Contains(text, "f/") {
			t.Errorf("%s tells another team of f/: %s", path, text)
		}
	}
	poll.Until(t, outageTimeout, func() error {
		if text := send(http.StatusOK, "GET", "/_overview", ""); !strings.Contains(text, "of its quota of 1 MiB") || !strings.Contains(text, "differ between node_1 and node_3") {
			return fmt.Errorf("the overview is %s", text)
		}
		return nil
	})
	o := operatorAt(t, c.Nodes[0])
	o.env = append(o.env, "ESTORAJED_TOKEN="+other)
	o.run(nil, 1, "differ between node_1 and node_3", "expire", "-prefix=g/", "-yes")
	send(http.StatusNoContent, "DELETE", "/f/large", "")
	metrics := c.node(0).scrape()
	for result, want := range map[string]float64{"hit": 1, "miss": 1, "write": 5, "delete": 1, "refused": 4} {
		if got := metrics.value(t, "estorajed_prefix_requests_total", "prefix", "f/", "result", result); got != want {
			t.Errorf("%v requests count as %s, want %v", got, result, want)
		}
	}
	poll.Until(t, outageTimeout, func() error { // the room may come back only with the next count
		got, err := sendTo(t, c.Nodes[0], "PUT", "/f/small", "v", "Authorization", team)
		if err == nil && got.Status != http.StatusCreated {
			err = fmt.Errorf("got %s after the delete", got)
		}
		return err
	})
}

const cacheQuota = 24 << 20

var cacheFlags = []string{"-partitions=32", "-expire=cache/=30d,renew", fmt.Sprint("-quota=cache/=", cacheQuota, ",evict")}

func TestCacheEvictsWithANodeDown(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t, 3, cacheFlags...)
	c.churnCache(t, 3, 2, func() {})
	evictor := 0
	for i := range c.Nodes {
		if c.holders(0, "cache/")[0] == harness.NodeName(i) {
			evictor = i
		}
	}
	c.Nodes[evictor], c.Nodes[2] = c.Nodes[2], c.Nodes[evictor]
	c.Nodes[2].Kill()
	c.churnCache(t, 2, 2, func() {})
}

func TestSystemCacheEvictsOnFiveNodesDuringAMove(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t, 5, append(cacheFlags, "-repair-rate=4MiB")...)
	c.churnCache(t, 4, 3, func() {
		requireStatus(t, http.StatusAccepted)(sendTo(t, c.Nodes[0], "DELETE", "/_nodes/delete/node_5", ""))
	})
}

// churnCache writes the quota of cacheFlags several times over, through the first nodes. Once the cache is full, it calls
// onFull. The cache must stay near its quota, refuse next to nothing, and keep what is read or has no rule's deadline.
func (c testCluster) churnCache(t *testing.T, nodes, times int, onFull func()) {
	const writers = 4
	clients, random := c.clients(writers)[:nodes], rand.New(rand.NewPCG(seeds.First(t), 0))
	kept := []string{"/cache/hot", "/cache/lease?ttl=1h", "/cache/pinned?ttl=never"}
	for _, target := range kept {
		if got, err := sendTo(t, c.Nodes[0], "PUT", target, "v"); err != nil || got.Status > http.StatusCreated {
			t.Fatalf("PUT %s: %v, %v", target, got, err)
		}
	}
	var writes, refused atomic.Int64
	full := sync.OnceFunc(onFull)
	for written := 0; written < times*cacheQuota; {
		var wg sync.WaitGroup
		for range writers {
			k, size, client := fmt.Sprint("cache/", random.Uint64()), []int{100, 30 << 10, 400 << 10}[random.IntN(3)], clients[random.IntN(nodes)]
			written += size
			wg.Go(func() {
				got, _ := client.Put(t.Context(), k, strings.Repeat("v", size))
				if writes.Add(1); got.Status != http.StatusCreated {
					refused.Add(1)
					t.Logf("%s: %v", k, got)
				}
			})
		}
		wg.Wait()
		requireStatus(t, http.StatusOK)(clients[random.IntN(nodes)].Get(t.Context(), "cache/hot"))
		if written < cacheQuota || writes.Load()%(4*writers) != 0 {
			continue
		}
		full()
		var entries []apitypes.ListEntry
		poll.Until(t, outageTimeout, func() (err error) {
			entries, _, err = clients[0].List(t.Context(), url.Values{}, 1000)
			return err
		})
		var used int64
		for _, e := range entries {
			used += quota.Cost(key.Key(e.Key), *e.Size)
		}
		if percent := 100 * used / cacheQuota; percent < 60 || percent > 110 {
			t.Fatalf("after %d writes the cache is at %d %% of its quota", writes.Load(), percent)
		}
	}
	if 100*refused.Load() >= writes.Load() {
		t.Errorf("%d of %d writes were refused", refused.Load(), writes.Load())
	}
	for _, target := range kept {
		requireStatus(t, http.StatusOK)(sendTo(t, c.Nodes[0], "GET", target, ""))
	}
}
