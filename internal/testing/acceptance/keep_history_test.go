package acceptance

import (
	"net/http"
	"testing"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// wantIncomplete checks that a restore says that it cannot know the time, and fails.
func (m team) wantIncomplete(prefix, at string) {
	m.t.Helper()
	m.run(nil, 1, "may have left no trace", "restore", "-prefix="+prefix, "-at", at, "-yes")
}

// putAndDelete returns a time at which the key had a value.
func (m team) putAndDelete(target string) (at string) {
	m.t.Helper()
	m.send(http.StatusCreated, "PUT", target, "good")
	at = m.moment()
	m.send(http.StatusNoContent, "DELETE", target, "")
	return at
}

func TestHistoryOfKeepOutlivesItsNodes(t *testing.T) {
	t.Parallel()
	testHistoryOutlivesItsNodes(t, binary)
}

// testHistoryOutlivesItsNodes moves a cluster from a node of that binary to a new node.
func testHistoryOutlivesItsNodes(t *testing.T, firstBinary string) {
	adminFlag := rig.AdminFlag(t, 2)
	c := newTestCluster(t, 2, adminFlag, "-keep=old/=1h")
	first, second := c.node(0), c.node(1)
	first.Binary, first.Flags = firstBinary, append(first.Flags, "-partitions=16", "-initialCluster="+c.initialClusterEntry(0))
	second.Flags = append(second.Flags, "-keep=late/=1h", "-add", "-initialCluster="+c.initialClusterEntry(0)+","+c.initialClusterEntry(1))
	first.start()
	m := teamAt(t, first, "")
	kept, lost := m.putAndDelete("/old/a"), m.putAndDelete("/late/a")
	first.stop()
	first.Flags = append(first.Flags, "-keep=late/=1h")
	first.start()
	second.start()
	c.awaitRebalanced(t, 1, func(m apitypes.Member) bool { return m.Partitions == 16 })
	m.run(nil, 0, "restored 1 key", "restore", "-prefix=late/", "-at", m.putAndDelete("/late/b"), "-yes")
	c.remove(t, 0, adminFlag)
	second.stop()
	second.start()
	m = teamAt(t, second, "")
	m.wantIncomplete("late/", lost)
	m.run(nil, 0, "restored 1 key", "restore", "-prefix=old/", "-at", kept, "-yes")
}

func TestNodeThatWasDownLearnsTheHistoryOfKeep(t *testing.T) {
	t.Parallel()
	c, shop := startWithPolicy(t, 3)
	first, m := c.node(0), teamAt(t, c.Nodes[0], shop)
	c.node(2).stop()
	lost := m.putAndDelete("/p/a/lost")
	first.sudo("rule", "-keep=p/=1h")
	m.run(nil, 0, "restored 1 key", "restore", "-prefix=p/b/", "-at", m.putAndDelete("/p/b/k"), "-yes")
	kept, destroyed := m.putAndDelete("/p/a/kept"), m.putAndDelete("/p/c/k")
	first.sudo("destroy", "-prefix=p/c/", "-yes")
	first.sudo("destroy", "-all", "-markers", "-yes")
	c.node(2).start()
	first.Kill()
	m = teamAt(t, c.Nodes[2], shop)
	m.wantIncomplete("p/a/", lost)
	m.wantIncomplete("p/c/", destroyed)
	m.run(nil, 0, "restored 1 key", "restore", "-prefix=p/a/", "-at", kept, "-yes")
}

func TestRestoreKnowsOfANodeThatDiedWithoutTheRule(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t, 3, "-partitions=16", "-keep=p/=1h")
	last := c.node(2)
	last.stop()
	last.Flags = append(last.Flags, "-keep=p/a/=none")
	last.start()
	lost := teamAt(t, last, "").putAndDelete("/p/a/k")
	last.Kill()
	teamAt(t, c.Nodes[0], "").wantIncomplete("p/", lost)
}

func TestRestoreKeepsAPermanentKeyPermanent(t *testing.T) {
	t.Parallel()
	m := testRestoreOfPermanentKey(t, binary)
	pinned := "/_versions/p/pinned?etag=" + bare(m.versions("/_versions/p/pinned")[0].ETag)
	m.send(http.StatusOK, "POST", pinned+"&ttl=1h", "")
	m.wantDeadline("/p/pinned", true)
	m.send(http.StatusOK, "POST", pinned, "")
	m.wantDeadline("/p/pinned", false)
}

func testRestoreOfPermanentKey(t *testing.T, nodeBinary string) team {
	n := newTestNode(t, t.TempDir(), "-keep=p/=1h", "-expire=p/=7d")
	n.Binary = nodeBinary
	n.start()
	m := teamAt(t, n, "")
	pinned := m.send(http.StatusCreated, "PUT", "/p/pinned?ttl=never", "good").ETag()
	m.send(http.StatusCreated, "PUT", "/p/build", "good")
	at := m.moment()
	for _, mistake := range []func(){
		func() { m.run(nil, 0, "deleted", "delete", "-prefix=p/", "-yes") },
		func() { m.run(nil, 0, "", "expire", "-prefix=p/", "-yes") },
		func() { m.send(http.StatusOK, "POST", "/_versions/p/pinned?ttl=7d&etag="+bare(pinned), "") },
	} {
		mistake()
		m.run(nil, 0, "to undo it", "restore", "-prefix=p/", "-at", at, "-yes")
		m.wantDeadline("/p/pinned", false)
		m.wantDeadline("/p/build", true)
	}
	return m
}

func (m team) wantDeadline(target string, want bool) {
	m.t.Helper()
	if ttl := m.send(http.StatusOK, "GET", target, "").Header.Get(apitypes.TTLHeader); (ttl != "") != want {
		m.t.Errorf("%s has the TTL %q", target, ttl)
	}
}
