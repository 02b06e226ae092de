package acceptance

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// An adminCluster is a testCluster whose nodes take commands.
type adminCluster struct {
	testCluster
	adminFlag string
}

func newAdminCluster(t *testing.T, n int, flags ...string) adminCluster {
	t.Helper()
	adminFlag := rig.AdminFlag(t, n)
	c := newTestCluster(t, n, flags...)
	for _, d := range c.Nodes {
		d.Flags = append(d.Flags, adminFlag)
	}
	return adminCluster{c, adminFlag}
}

// try runs a command at the first node. It returns an error unless the command has the given exit code and text.
func (c adminCluster) try(command string, code int, text string) error {
	ctx, cancel := context.WithTimeout(c.t.Context(), drainTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, binary, append(strings.Fields(command), c.adminFlag, "-host="+c.Nodes[0].Host, c.portFlag())...)
	out, err := cmd.CombinedOutput()
	if _, exited := errors.AsType[*exec.ExitError](err); err != nil && !exited {
		return err
	}
	if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), text) {
		return fmt.Errorf("%s: exit code %d, want %d and %q in:\n%s", command, cmd.ProcessState.ExitCode(), code, text, out)
	}
	return nil
}

func (c adminCluster) expect(command string, code int, text string) {
	c.t.Helper()
	if err := c.try(command, code, text); err != nil {
		c.t.Fatal(err)
	}
}

// A yes must mean that the node that was away has caught up: its own copies alone then show every write.
func TestPlanStopWaitsUntilTheOthersHaveAllKeys(t *testing.T) {
	t.Parallel()
	const keys = 500
	c := newAdminCluster(t, 3, "-partitions=32")
	c.start(nil)
	c.expect("plan stop node_3 -wait", 0, "node_3 may be stopped now")
	c.expect("plan stop nobody -wait", 1, "there is no node")
	c.Nodes[2].Kill()
	c.expect("plan stop node_2", 1, "unreachable: node_3")
	client := c.client(0, 1)
	for i := range keys {
		requireStatus(t, http.StatusCreated)(client.Put(t.Context(), fmt.Sprint("key", i), "value"))
	}
	c.launch(2)
	c.expect("plan stop node_2 -wait", 0, "node_2 may be stopped now")
	if got := c.storedKeys(t, 2); got != keys {
		t.Errorf("the answer was yes when node_3 had %d of %d keys", got, keys)
	}
}

// A node that was frozen has not restarted, and has not seen the others go away. It has missed writes all the same.
func TestNodeThatWasFrozenCountsAsIncomplete(t *testing.T) {
	t.Parallel()
	const keys = 200
	c := newAdminCluster(t, 3, "-partitions=32", "-repair-rate=200KiB")
	c.start(nil)
	c.expect("plan stop node_2 -wait", 0, "may be stopped")
	c.signal(2, syscall.SIGSTOP)
	poll.Until(t, outageTimeout, func() error { return c.checkMemberState(0, 2, "down") })
	client := c.client(0, 1)
	for i := range keys {
		requireStatus(t, http.StatusCreated)(client.Put(t.Context(), fmt.Sprint("key", i), "value"))
	}
	c.signal(2, syscall.SIGCONT)
	poll.Until(t, outageTimeout, func() error { return c.try("health", 0, "still copying: node_3") })
	c.expect("plan stop node_2 -wait", 0, "node_2 may be stopped now")
	if got := c.storedKeys(t, 2); got != keys {
		t.Errorf("the answer was yes when node_3 had %d of %d keys", got, keys)
	}
}

func TestSystemForgetTakesSeveralNodesAndNamesTheRest(t *testing.T) {
	t.Parallel()
	c := newAdminCluster(t, 5, "-partitions=32", "-max-voters=1")
	c.start(nil)
	poll.Until(t, formTimeout, func() error { return c.checkVoters(t, 0) })
	for _, d := range c.Nodes[2:] {
		d.Kill()
	}
	poll.Until(t, drainTimeout, func() error { return c.try("forget node_3 node_4", 1, "if the disk of node_5 is gone, too") })
	c.expect("forget node_2 node_3 -yes", 1, "node_2 was reachable")
	c.expect("forget node_3 node_4 -yes", 0, "still down: node_5")
	c.expect("status", 0, "Trouble: ")
	poll.Until(t, drainTimeout, func() error { return c.try("forget node_5 -yes", 0, "node_5 is no longer a member") })
	poll.Until(t, drainTimeout, func() error {
		return c.try("status", 0, "All keys can be served; 32 of 32 partitions are missing a copy (forgotten: node_3, node_4, node_5).\n")
	})
	c.expect("remove node_3", 0, "no longer count as missing")
	poll.Until(t, drainTimeout, func() error { return c.try("status", 0, "2 of 2 nodes serve. All keys can be served.\n") })
}
