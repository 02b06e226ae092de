package acceptance

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

func TestLastNodeRestartsBeforeItHasSavedARemoval(t *testing.T) {
	t.Parallel()
	adminFlag := rig.AdminFlag(t, 2)
	c := startTestCluster(t, 2, adminFlag, "-partitions=16", "-replicas=1")
	leaving, last := c.node(0), c.node(1)
	teamAt(t, last, "").send(http.StatusCreated, "PUT", "/key", "value")
	last.sudo("drain", "node_1", adminFlag)
	poll.UntilTrue(t, drainTimeout, "the last node has saved a ring without the other", func() bool {
		var s apitypes.Status
		return c.getJSON(t.Context(), 1, "_cluster_status", &s) == nil && s.Rebalance.Left == 0 &&
			slices.ContainsFunc(s.Members, func(m apitypes.Member) bool { return m.Partitions == 0 })
	})

	obstacle := filepath.Join(last.DataPath, "cluster.new") // a folder here makes each save of the view fail
	poll.Until(t, startTimeout, func() error { return errors.Join(os.RemoveAll(obstacle), os.Mkdir(obstacle, 0o700)) })
	last.sudo("remove", "node_1", adminFlag)
	poll.UntilTrue(t, drainTimeout, "the removed node stops serving", func() bool { return strings.Contains(leaving.Log(), "draining: delay") })
	last.Kill()
	if err := os.Remove(obstacle); err != nil {
		t.Fatal(err)
	}
	last.start()
	teamAt(t, last, "").wantValue("/key", "value")
	if code := leaving.awaitExit(); code != 3 {
		t.Errorf("the removed node exits with %d, want 3", code)
	}
}
