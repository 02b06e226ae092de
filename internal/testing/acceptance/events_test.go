package acceptance

import (
	"archive/tar"
	"compress/gzip"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// awaitEvents waits until 'estorajed events' matches the patterns of checkMatches.
func (n testNode) awaitEvents(patterns ...string) {
	n.t.Helper()
	poll.Until(n.t, formTimeout, func() error {
		out, _, err := n.Sudo(n.t.Context(), "events")
		if err != nil {
			return err
		}
		return checkMatches(out, patterns...)
	})
}

// awaitSaved waits until the node's file of events has the text.
func (n testNode) awaitSaved(text string) {
	n.t.Helper()
	poll.UntilTrue(n.t, formTimeout, "the event is saved", func() bool {
		saved, _ := os.ReadFile(filepath.Join(n.DataPath, "history", "events"))
		return strings.Contains(string(saved), text)
	})
}

func TestClusterTellsWhatHasHappened(t *testing.T) {
	t.Parallel()
	c, _ := startWithPolicy(t, 3)
	first, last := c.node(0), c.node(2)
	team, ops := first.sudo("token", "team", "-read=a/"), first.sudo("token", "ops", "-metrics")
	first.sudo("rule", "-expire", "private\x1b[2J/=1h", "-yes")
	backup := filepath.Join(t.TempDir(), "nightly.tar")
	first.sendAs(first.sudo("token", "writer", "-write=a/"), "10.0.0.7", "/a/k", "v")
	first.sudo("export", backup)
	first.sudo("record", "backup", backup)
	last.sendAs(team, "10.0.0.7", "/unreadable", "")
	_, requests := first.sendAs(ops, "10.0.0.1", "/_requests?all", "")
	wantMatches(t, requests, `"node":"node_3","method":"GET".*"token":"team","status":403`, `!10\.0\.0`, "!missing")

	last.awaitSaved("nightly")
	last.Kill()
	first.awaitEvents(`^\d\d:\d\d:\d\d  node_3  is down, for \d+ s so far$`, "^No answer from node_3 ")
	c.launch(2)
	story := []string{
		`  policy changed by a command on node_1: token team added$`, `: rule -expire for "private\\x1b\[2J/" added$`,
		`a backup was verified: .*/nightly.tar \(keys: 1\)$`, `node_3  crashed, and was down for \d+ s$`, "!token team added(?s:.*)token team added", "!node_3  (is|was) down",
	}
	c.node(1).awaitEvents(append(story, "!No answer")...)
	poll.Until(t, formTimeout, func() error {
		return checkMatches(first.sudo("status"), `^The last day had trouble: .*1 crash.* See 'estorajed events`, `^NODE .* UP +VERSION`, `^node_3 .* \d+ s +\S+$`)
	})
	wantMatches(t, first.sudo("events", "-since", time.Now().Add(time.Hour).Format(time.RFC3339), "-json"), "!crashed", `"events": \[`)
	first.sudoSays(false, `-since yesternight is no time`, "events", "-since", "yesternight")
	for _, path := range []string{"/_events?since=1h", "/_overview?graphs=day"} {
		_, asTeam := first.sendAs(team, "10.0.0.7", path, "")
		wantMatches(t, asTeam, `"policy changed"`, `"a backup was verified"`, "crashed", "!private", "!nightly", "!writer", "!command on")
	}
	for _, path := range []string{"/_events?since=soon", "/_overview?graphs=year"} {
		if status, text := first.sendAs(team, "10.0.0.7", path, ""); status != http.StatusBadRequest {
			t.Errorf("%s gets %d %s", path, status, text)
		}
	}
	wantMatches(t, fileOfReport(first, "events.json"), "crashed, and was down", "token team added", "!private", "!nightly")

	// One node alone still knows it all, after a crash of its own.
	last.awaitSaved(`"crashed"`)
	c.Kill()
	c.launch(2)
	last.awaitEvents(story[0], story[2], "node_3  crashed(?s:.*)node_3  crashed", "^No answer from node_1 and node_2 ")
}

func fileOfReport(n testNode, name string) string {
	path := filepath.Join(n.t.TempDir(), "report.tar.gz")
	n.sudo("report", path)
	archive, _ := os.ReadFile(path)
	unpacked, err := gzip.NewReader(strings.NewReader(string(archive)))
	for r := tar.NewReader(unpacked); err == nil; {
		var h *tar.Header
		if h, err = r.Next(); err == nil && filepath.Base(h.Name) == name {
			text, _ := io.ReadAll(r)
			return string(text)
		}
	}
	n.t.Fatalf("the report lacks %s: %v", name, err)
	return ""
}

func TestJoinsAndRemovalsAreEventsButNoTrouble(t *testing.T) {
	t.Parallel()
	c := newMachines(t, 2)
	first := c.node(0)
	c.node(1).setUp(printedJoin.FindString(first.setUp("estorajed init -partitions=256")))
	first.awaitEvents("node_2  joined the cluster$", `partitions were moving to node_2, because .*, for \d+ s$`)
	first.sudo("remove", "node_2")
	first.awaitEvents("node_2  was removed from the cluster$")
	first.stop()
	first.start()
	first.awaitEvents("node_2  joined the cluster$", `node_1  restarted, and was down for \d+ s$`, "!crashed|with an error")
}

func TestGraphsOutlastARestart(t *testing.T) {
	t.Parallel()
	n := newTestNode(t, t.TempDir(), "-partitions=16")
	n.start()
	awaitCounted := func(want uint32) {
		t.Helper()
		poll.UntilTrue(t, formTimeout, "the graph has the requests", func() bool {
			var o apitypes.Overview
			_, text := n.sendAs("", "", "/_overview?graphs=hour", "")
			if json.Unmarshal([]byte(text), &o) != nil || o.Timeline == nil {
				return false
			}
			var sum uint32
			series := o.Timeline.Traffic[o.Node]
			for _, requests := range series.Requests {
				sum += requests
			}
			return sum == want && slices.Max(series.P99) > 0 && series.Seconds[0] == 0
		})
	}
	for round := range uint32(2) {
		for range 10 {
			n.sendAs("", "", "/k", "v")
		}
		awaitCounted(10 * (round + 1))
		n.stop()
		n.start()
	}
	awaitCounted(20)
}
