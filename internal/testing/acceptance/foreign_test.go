package acceptance

import (
	"net/http"
	"testing"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

func TestSystemSeedThatFoundsASecondClusterYields(t *testing.T) {
	t.Parallel()
	c, export := newSecretCluster(t, 3, 1)
	seed, admin := c.node(0), tokenOf(export)
	c.start(nil)
	c.awaitSettled(0, 1, 2)
	c.node(1).awaitOutput("Warning: -initialCluster lists only node_1", "status")
	c.node(1).awaitOutput(healthy, "status")
	onLaptop(t, export, `echo v | "$0" put old`)

	// After a power cut, the seed is back first, and without its disk.
	c.Kill()
	seed.swapDisk()
	seed.start()
	onLaptop(t, export, `echo v | "$0" put new`)
	c.launch(1)
	c.launch(2)
	c.awaitSettled(1, 2)
	c.node(2).wantRead(admin, "old", http.StatusOK)
	c.node(2).awaitOutput("A node of another cluster answers at the address of node_1", "status")
	for range 2 {
		seed.awaitOutput("To return to that cluster", "health")
		seed.awaitOutput("of an earlier cluster", "status")
		for _, path := range []string{"old", "new", "old?consistency=eventual", "_keys", "_ready"} {
			seed.wantRead(admin, path, http.StatusServiceUnavailable)
		}
		seed.stop()
		c.launch(0)
	}

	// The ways out.
	seed.Kill()
	usual := seed.Ports
	other, err := harness.FreePorts(seed.Host)
	if err != nil {
		t.Fatal(err)
	}
	seed.Ports.API, seed.Ports.Peer = other.API, other.Peer
	seed.start()
	seed.wantRead(admin, "new", http.StatusOK)
	seed.stop()
	seed.Ports, seed.DataPath = usual, t.TempDir()
	seed.Flags[1] += "," + c.initialClusterEntry(1)
	c.launch(0)
	c.awaitSettled(0)
	seed.wantRead(admin, "old?consistency=eventual", http.StatusOK)
}

func (c testCluster) awaitSettled(nodes ...int) {
	c.t.Helper()
	for _, i := range nodes {
		poll.Until(c.t, formTimeout, func() error {
			_, _, err := c.Nodes[i].Sudo(c.t.Context(), "health", "-settled")
			return err
		})
	}
}
