//go:build system

package acceptance

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// TestUpgradeLeavesTheIndexRight moves one node between a released version and the current build. It has no peers, so
// each list shows its own index and nothing else.
func TestUpgradeLeavesTheIndexRight(t *testing.T) {
	t.Parallel()
	forEachRelease(t, func(t *testing.T, released string) {
		c := newTestCluster(t, 1)
		want := make(map[string]string) // ETags by key
		round := 0
		write := func() {
			round++
			client := c.client(0, 1)
			for i, k := range slices.Sorted(maps.Keys(want)) {
				if i%3 != 0 {
					continue
				}
				if r, err := client.Delete(t.Context(), k); err != nil || r.Status >= http.StatusMultipleChoices {
					t.Fatalf("delete %s: %v %v", k, r, err)
				}
				delete(want, k)
			}
			for i := range 40 { // half of these keys exist already; the long ones have hashed file names
				k := fmt.Sprintf("%03d/%s", 20*round+i, strings.Repeat("x", 1+i%2*300))
				r, err := client.Put(t.Context(), k, "value")
				if err != nil || r.Status >= http.StatusMultipleChoices {
					t.Fatalf("put %s: %v %v", k, r, err)
				}
				want[k] = strings.Trim(r.Header.Get("ETag"), `"`)
			}
		}
		c.Nodes[0].Binary = released
		c.start(nil)
		for _, stop := range []func(){c.node(0).stop, c.node(0).stop, func() { c.Nodes[0].Kill() }} { // a kill leaves no checkpoint
			write()
			stop()
			c.Nodes[0].Binary = binary
			c.node(0).start()
			c.checkListOnceIndexed(want)
			write()
			c.checkListOnceIndexed(want)
			c.node(0).stop()
			c.Nodes[0].Binary = released
			c.node(0).start()
		}
	})
}

// checkListOnceIndexed waits until the first node reports a complete index. Its list must then have the given ETags.
func (c testCluster) checkListOnceIndexed(want map[string]string) {
	c.t.Helper()
	poll.Until(c.t, mixedTimeout, func() error {
		var s apitypes.Status
		if err := c.getJSON(c.t.Context(), 0, "_cluster_status", &s); err != nil {
			return err
		}
		if index := s.Members[0].Storage.Index; !index.Ready {
			return fmt.Errorf("the index is %+v", index)
		}
		return nil
	})
	entries, _, err := c.client(0, 1).List(c.t.Context(), url.Values{}, 25)
	got := make(map[string]string)
	for _, e := range entries {
		got[e.Key] = strings.Trim(e.ETag, `"`)
	}
	if err != nil || !maps.Equal(got, want) {
		c.t.Fatalf("the list has %d keys that differ from the %d wanted: %v", len(got), len(want), err)
	}
}
