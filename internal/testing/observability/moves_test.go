//go:build system

package observability

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"strconv"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/freeport"
	"github.com/estorajed/estorajed/internal/testing/harness"
)

// moveWithin is how long it may take until all partitions are where they should be.
const moveWithin = 3 * time.Minute

// TestAlertFiresWhileMovesAreHeld pauses all moves and then changes a node's weight. It needs four nodes: with only
// three, every node would hold every key regardless of its weight.
func TestAlertFiresWhileMovesAreHeld(t *testing.T) {
	r := &rig{t: t, dir: t.TempDir()}
	const nodes = 4
	admin, err := freeport.Free(1, harness.Hosts(nodes)...)
	if err != nil {
		t.Fatal(err)
	}
	own, err := freeport.Free(1, harness.Host)
	if err != nil {
		t.Fatal(err)
	}
	adminPort := "-admin-port=" + strconv.Itoa(admin[0])
	r.startCluster(nodes, adminPort)
	r.startPrometheus(net.JoinHostPort(harness.Host, strconv.Itoa(own[0])), nil)
	r.began = time.Now()
	command := func(words ...string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), startWithin)
		defer cancel()
		said, err := exec.CommandContext(ctx, program(t, "estorajed"), append(words, "-host="+r.cluster.Nodes[0].Host, adminPort)...).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %v\n%s", words, err, said)
		}
	}

	command("pause")
	command("weight", harness.NodeName(0), "2")
	r.fire(t, "EstorajedMovesHeld")

	command("resume")
	eventually(t, moveWithin, func(ctx context.Context) error {
		names, err := r.firing(ctx)
		if err == nil && len(names) > 0 {
			err = fmt.Errorf("moves were resumed, but %v are still firing", names)
		}
		if err != nil {
			return err
		}
		moved, err := r.now(ctx, `max(estorajed_ring_moves_total{result="completed"}) > 0 and max(estorajed_ring_misplaced_partitions) == 0`)
		if err == nil && len(moved) == 0 {
			err = errors.New("partitions are not where they should be")
		}
		return err
	})
}
