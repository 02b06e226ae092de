package acceptance

import (
	"bytes"
	"fmt"
	"net/http"
	"testing"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

const (
	clusterHugeValues = 4         // number of maximum-size values in flight at once
	clusterMaxRSS     = 200 << 20 // RSS limit per node, in bytes; the values total 256 MiB and are stored three times
	streamedValueSize = 1 << 20   // large enough that nodes send the value to each other on a separate stream
)

// TestSystemClusterMemoryDoesNotGrowWithValueSize writes and reads values of 64 MiB at nodes that hold them and at
// nodes that do not.
func TestSystemClusterMemoryDoesNotGrowWithValueSize(t *testing.T) {
	c := startTestCluster(t, 4)
	clients := c.clients(clusterHugeValues)
	for round := range 2 { // first created, then replaced
		concurrently(t, clusterHugeValues, func(i int) error { return putHuge(t.Context(), clients[(i+round)%4], i) })
	}
	for round := range 4 {
		concurrently(t, clusterHugeValues, func(i int) error { return getHuge(t.Context(), clients[(i+round)%4], i) })
	}
	for i, d := range c.Nodes {
		current, peak, err := d.Memory()
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("resident set of %s: %d MiB at the peak, %d MiB at the end", harness.NodeName(i), peak>>20, current>>20)
		if peak > clusterMaxRSS {
			t.Errorf("the resident set of %s reached %d MiB, want at most %d", harness.NodeName(i), peak>>20, clusterMaxRSS>>20)
		}
	}
}

func TestNodeWithoutACopyServesLargeValues(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t, 5)
	c.awaitMembers()
	for n := range 20 {
		key := fmt.Sprint("large/", n)
		client := c.client(c.nodeWithoutCopy(key), 1)
		value := harness.MakeValue(key, uint64(n), streamedValueSize)
		requireStatus(t, http.StatusCreated)(client.Do(t.Context(), http.MethodPut, key, bytes.NewReader(value)))
		if got := requireStatus(t, http.StatusOK)(client.Get(t.Context(), key)); !bytes.Equal(got.Body, value) {
			t.Errorf("%s: got %d bytes that differ from what was written", key, len(got.Body))
		}
		part := requireStatus(t, http.StatusPartialContent)(client.Do(t.Context(), http.MethodGet, key, nil, "Range", "bytes=500000-500099"))
		if !bytes.Equal(part.Body, value[500000:500100]) {
			t.Errorf("range request for %s: got %d bytes that differ from what was written", key, len(part.Body))
		}
	}
}
