package acceptance

import (
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestDatesAreTrueAfterARestart(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t, 3, "-partitions=16", "-keep=p/=1h")
	for i := range c.Nodes { // each restart puts the ballots seconds ahead
		c.node(i).stop()
		c.node(i).start()
	}
	m := teamAt(t, c.Nodes[2], "")
	requireSince := func(began time.Time, what, layout, text string) {
		t.Helper()
		if date, err := time.Parse(layout, text); err != nil || date.Before(began.Add(-100*time.Millisecond)) || time.Until(date) > 100*time.Millisecond {
			t.Errorf("%s is %s, for a write between %v and %v", what, text, began, time.Now())
		}
	}
	began := time.Now()
	m.send(http.StatusCreated, "PUT", "/p/a", "good")
	requireSince(began, "written", time.RFC3339, m.versions("/_versions/p/a")[0].Written)
	entries, _, err := c.client(0, 1).List(t.Context(), url.Values{}, 10)
	if err != nil {
		t.Fatal(err)
	}
	requireSince(began.Truncate(time.Second), "the time in a list", time.RFC3339, entries[0].Time)
	modified := m.send(http.StatusOK, "GET", "/p/a", "").Header.Get("Last-Modified")
	m.send(http.StatusNotModified, "GET", "/p/a", "", "If-Modified-Since", modified)
	good := m.moment()
	began = time.Now()
	m.send(http.StatusNoContent, "DELETE", "/p/a", "")
	requireSince(began, "replaced", time.RFC3339, m.versions("/_versions/p/a")[0].Replaced)
	m.run(nil, 0, "restored 1 key", "restore", "-prefix=p/", "-at", good, "-yes")
	m.wantValue("/p/a", "good")
}

func TestRestoreTakesNoMissingHistoryForProof(t *testing.T) {
	t.Parallel()
	n := newTestNode(t, t.TempDir(), "-keep=p/=1h")
	n.start()
	m := teamAt(t, n, "")
	secret := m.send(http.StatusCreated, "PUT", "/p/gone", "secret").ETag()
	m.send(http.StatusCreated, "PUT", "/late/a", "good")
	at := m.moment()
	m.send(http.StatusNoContent, "DELETE", "/late/a", "")
	m.run(nil, 0, "destroyed", "destroy", "p/gone", bare(secret), "-yes")
	m.send(http.StatusNotFound, "DELETE", "/_versions/p/gone?current=true&etag=1-1", "")

	m.run(nil, 1, "p/gone: left alone: that version was destroyed", "restore", "-prefix=p/", "-at", at, "-yes")
	m.run(nil, 1, "reaches back only to", "restore", "-prefix=p/empty/", "-at=2h", "-yes")
	m.run(nil, 1, "a rule of -keep is missing", "restore", "-prefix=late/", "-at", at, "-yes")
	n.stop()
	n.Flags = append(n.Flags, "-keep=late/=1h")
	n.start()
	m.run(nil, 1, "reaches back only to", "restore", "-prefix=late/", "-at", at, "-yes")
	m.run(nil, 0, "no key", "restore", "-prefix=late/", "-at", m.moment(), "-yes")
	n.stop()
	if err := os.Remove(filepath.Join(n.DataPath, "kept")); err != nil { // as after an upgrade
		t.Fatal(err)
	}
	n.start()
	m.run(nil, 1, "reaches back only to", "restore", "-prefix=late/", "-at", at, "-yes")
	m.run(nil, 0, "destroyed 0", "destroy", "-prefix=late/", "-yes")
}

func TestRestoreKnowsOfANodeThatLackedTheRule(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 2, "-partitions=16")
	c.Nodes[0].Flags = append(c.Nodes[0].Flags, "-keep=p/=1h")
	c.start(nil)
	m := teamAt(t, c.Nodes[0], "")
	m.send(http.StatusCreated, "PUT", "/p/a", "good")
	at := m.moment()
	teamAt(t, c.Nodes[1], "").send(http.StatusNoContent, "DELETE", "/p/a", "")
	m.run(nil, 1, "may have left no trace", "restore", "-prefix=p/", "-at", at, "-yes")
}

func TestRecoveryCanBeRepeated(t *testing.T) {
	t.Parallel()
	n := newTestNode(t, t.TempDir(), "-keep=p/=1h")
	n.start()
	m := teamAt(t, n, "")
	long := strings.Repeat("v", 300<<10)
	for target, value := range map[string]string{"/p/a": "good", "/p/long": long, "/p/invite?ttl=300d": "good"} {
		m.send(http.StatusCreated, "PUT", target, value, "Content-Type", "text/x-good")
	}
	backup := m.run(nil, 0, "exported", "export")
	requireVersions := func(want int) {
		t.Helper()
		if got := m.versions("/_versions?prefix=p/"); len(got) != want {
			t.Errorf("the versions are %+v, want %d", got, want)
		}
	}
	m.send(http.StatusOK, "PUT", "/p/a", "good") // only the type differs
	m.run(backup, 0, "2 keys needed no change", "import", "-overwrite")
	m.run(backup, 0, "3 keys needed no change", "import", "-overwrite")
	requireVersions(2)

	m.send(http.StatusOK, "PUT", "/p/a", "bad")
	m.run(nil, 0, "restored p/a", "restore", "p/a")
	m.run(nil, 0, "was restored before", "restore", "p/a")
	m.run(nil, 0, "needed no change", "restore", "p/a", bare(m.versions("/_versions/p/a")[0].ETag))
	m.wantValue("/p/a", "good")
	requireVersions(4)
	history := m.versions("/_versions/p/a")
	m.run(nil, 0, bare(history[4].ETag)+" (current) has the same value", "destroy", "p/a", bare(history[4].Restores), "-yes")
	m.send(http.StatusOK, "PUT", "/p/a", "good", "Content-Type", "text/x-good")
	m.run(nil, 1, "has the same value", "restore", "p/a")
	m.send(http.StatusOK, "PATCH", "/p/invite?ttl=299d", "")
	m.run(backup, 0, "2 keys needed no change", "import", "-overwrite")
	requireParts(t, m.run(nil, 0, "", "versions", "p/"), "p/a")

	m.run(nil, 0, "deleted", "delete", "-prefix=p/", "-yes")
	m.run(backup, 0, "imported 3 keys", "import")
	at := m.moment()
	m.run(nil, 0, "deleted", "delete", "-prefix=p/", "-yes")
	m.send(http.StatusCreated, "PUT", "/p/newer", "bad")
	m.run(nil, 0, "p/invite: restored without its deadline", "restore", "-prefix=p/", "-at", at, "-delete-newer", "-yes")
	m.run(nil, 0, "no key", "restore", "-prefix=p/", "-at", at, "-delete-newer", "-yes")
	if err := checkListOf(m, "p/a\np/invite\np/long\n"); err != nil {
		t.Error(err)
	}
	m.wantValue("/_versions/p/newer?etag="+bare(m.versions("/_versions/p/newer")[0].ETag), "bad")
}

func TestRestoreLeavesAHeldLeaseAlone(t *testing.T) {
	t.Parallel()
	n := newTestNode(t, t.TempDir(), "-keep==1h")
	n.start()
	m := teamAt(t, n, "")
	first := m.send(http.StatusCreated, "PUT", "/leader?ttl=1h", "first", "If-None-Match", "*").ETag()
	backup := m.run(nil, 0, "exported", "export")
	m.send(http.StatusNoContent, "DELETE", "/leader", "")
	m.run(nil, 1, "like a lease", "restore", "leader")
	second := m.send(http.StatusCreated, "PUT", "/leader?ttl=1h", "second", "If-None-Match", "*").ETag()
	m.send(http.StatusOK, "PUT", "/leader?ttl=1h", "second", "If-Match", second)
	m.run(nil, 1, "a lease now", "restore", "leader", bare(first))
	m.send(http.StatusLocked, "POST", "/_versions/leader?etag="+bare(first), "")
	m.send(http.StatusLocked, "POST", "/_versions/leader?etag=nothing", "")
	m.run(backup, 1, "a lease that is held", "import", "-overwrite")
	m.wantValue("/leader", "second")
}
