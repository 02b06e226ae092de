//go:build system

package acceptance

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/register"
)

// TestPlatformsShareClusterAndData runs the usual build and those named in $OTHER_BUILDS as one cluster. Then each node
// restarts with its neighbour's build, and so reads files that another build wrote. 'make test-platforms' runs it.
func TestPlatformsShareClusterAndData(t *testing.T) {
	builds := append(strings.Fields(os.Getenv("OTHER_BUILDS")), binary)
	if len(builds) != 3 {
		t.Fatal("OTHER_BUILDS must name two binaries: run 'make test-platforms'")
	}
	c := newTestCluster(t, len(builds))
	values := map[string][]byte{}
	for round := range builds {
		for i, d := range c.Nodes {
			d.Binary = builds[(i+round)%len(builds)]
		}
		c.start(nil)
		for i := range c.Nodes {
			for _, length := range []int{1, 4096, register.InlineMax + 1, 3 << 20} {
				key := fmt.Sprintf("Round%d/node%d/%d", round, i, length)
				values[key] = bytes.Repeat([]byte(key), length)[:length]
				if got, err := c.client(i, 1).Do(t.Context(), http.MethodPut, key, bytes.NewReader(values[key])); err != nil || got.Status != http.StatusCreated {
					t.Fatalf("PUT %s at %s: %v, %v", key, c.Nodes[i].Binary, got, err)
				}
			}
		}
		for i, client := range c.clients(1) {
			for key, want := range values {
				if got, err := client.Get(t.Context(), key); err != nil || got.Status != http.StatusOK || !slices.Equal(got.Body, want) {
					t.Errorf("GET %s at %s: status %d with %d bytes, %v", key, c.Nodes[i].Binary, got.Status, len(got.Body), err)
				}
			}
		}
		c.Kill()
	}
	// A majority could hide one build's failure to read. So the nodes must not have found any damage.
	for _, d := range c.Nodes {
		if entries, err := os.ReadDir(d.DataPath + "/quarantine"); err != nil || len(entries) > 0 {
			t.Errorf("%s has damaged files: %v, %v", d.DataPath, entries, err)
		}
	}
}
