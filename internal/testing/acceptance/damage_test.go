package acceptance

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

func TestDamageIsReportedAndNeverServed(t *testing.T) {
	t.Parallel()
	s := newTestNode(t, t.TempDir(), "-log-format", "json")
	s.start()
	c := harness.NewClient(s.Daemon, 1)
	const value = "the value as it was written"
	requireStatus(t, http.StatusCreated)(c.Put(t.Context(), "rotten", value))
	requireStatus(t, http.StatusCreated)(c.Put(t.Context(), "sound", value))
	s.stop()
	damageValue(t, s.DataPath, "k-rotten")
	s.start()

	got := requireStatus(t, http.StatusServiceUnavailable)(c.Get(t.Context(), "rotten"))
	var problem struct {
		Error   string `json:"error"`
		TraceID string `json:"trace_id"`
	}
	if err := json.Unmarshal(got.Body, &problem); err != nil || problem.Error == "" || problem.TraceID != got.TraceID() {
		t.Errorf("the error is %s (%v), want JSON with the trace id %s", got.Body, err, got.TraceID())
	}
	s.awaitLog(got.TraceID())
	if !logHasField(s, "trace_id", got.TraceID()) {
		t.Errorf("no line of the log carries the trace id %s of the failed request:\n%s", got.TraceID(), s.LogTail())
	}
	if n := s.scrape().value(t, "estorajed_store_damages_total"); n < 1 {
		t.Errorf("estorajed_store_damages_total is %v, want at least 1", n)
	}
	requireStatus(t, http.StatusOK)(c.Get(t.Context(), "sound"))
	requireStatus(t, http.StatusServiceUnavailable)(c.Get(t.Context(), "rotten"))
	for key, want := range map[string]int{"rotten": http.StatusOK, "sound": http.StatusOK} {
		got, err := c.Put(t.Context(), key, "written anew")
		if err != nil || got.Status != want && got.Status != http.StatusCreated {
			t.Errorf("overwrite %s: %v %v, want 200 or 201", key, got, err)
		}
		if got := requireStatus(t, http.StatusOK)(c.Get(t.Context(), key)); string(got.Body) != "written anew" {
			t.Errorf("%s returned %q after the overwrite, want the new value", key, got.Body)
		}
	}
}

// damageValue flips one bit of the value in the named key file. Reading the value detects the damage.
func damageValue(t *testing.T, dataPath, name string) {
	t.Helper()
	flipBit(t, dataPath, name, func(int) int { return 3 })
}

// flipBit flips one bit in the named key file. Given the file's length, offsetOf returns which byte to change.
func flipBit(t *testing.T, dataPath, name string, offsetOf func(length int) int) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dataPath, "keys", "p*", name))
	if err != nil || len(files) != 1 {
		t.Fatalf("files named %s: %v %v", name, files, err)
	}
	content, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatal(err)
	}
	content[offsetOf(len(content))] ^= 0x40
	if err := os.WriteFile(files[0], content, 0o600); err != nil {
		t.Fatal(err)
	}
}

// logHasField reports whether any line of the node's JSON log has the given field and value.
func logHasField(s testNode, field, value string) bool {
	for line := range strings.Lines(s.Log()) {
		var fields map[string]any
		if json.Unmarshal([]byte(line), &fields) == nil && fields[field] == value {
			return true
		}
	}
	return false
}

// TestKeyWithTwoOfThreeCopiesDamaged checks that error responses report the damage and the remedy, which is to
// overwrite or delete the key. The third copy can still be read with eventual consistency. The test then overwrites one
// damaged key and deletes another.
func TestKeyWithTwoOfThreeCopiesDamaged(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t, 3)
	client := c.client(0, 1)
	keys := []string{"written", "deleted"}
	for _, key := range keys {
		requireStatus(t, http.StatusCreated)(client.Put(t.Context(), key, "what was there"))
	}
	poll.Until(t, repairTimeout, c.checkDigestsEqual)
	for i := range 2 {
		c.node(i).stop()
		for _, key := range keys {
			flipBit(t, c.Nodes[i].DataPath, "k-"+key, func(length int) int { return length - 3 }) // in the file's trailer, which every request reads
		}
	}
	for i := range 2 {
		c.node(i).start()
	}

	const advice = "a PUT, POST or DELETE without a condition makes the key usable again"
	for _, key := range keys {
		for name, send := range map[string]func() (harness.Response, error){
			"GET":                func() (harness.Response, error) { return client.Get(t.Context(), key) },
			"conditional PUT":    func() (harness.Response, error) { return client.Put(t.Context(), key, "mine", "If-None-Match", "*") },
			"conditional DELETE": func() (harness.Response, error) { return client.Delete(t.Context(), key, "If-Match", "*") },
		} {
			got := requireStatus(t, http.StatusServiceUnavailable)(send())
			if text := string(got.Body); !strings.Contains(text, "has a damaged copy") || !strings.Contains(text, advice) {
				t.Errorf("%s of %s returned %s, want it to name the damaged copies and to say %q", name, key, text, advice)
			}
		}
		for i := range 3 {
			got := requireStatus(t, http.StatusOK)(c.client(i, 1).GetEventual(t.Context(), key))
			if string(got.Body) != "what was there" {
				t.Errorf("an eventual read of %s at %s returned %q, want the original value", key, harness.NodeName(i), got.Body)
			}
		}
	}
	requireStatus(t, http.StatusOK)(client.Do(t.Context(), http.MethodPost, "written", strings.NewReader("written anew")))
	requireStatus(t, http.StatusNoContent)(c.client(2, 1).Delete(t.Context(), "deleted"))
	for i := range 3 {
		if got := requireStatus(t, http.StatusOK)(c.client(i, 1).Get(t.Context(), "written")); string(got.Body) != "written anew" {
			t.Errorf("%s returned %q after the overwrite, want the new value", harness.NodeName(i), got.Body)
		}
		requireStatus(t, http.StatusNotFound)(c.client(i, 1).Get(t.Context(), "deleted"))
	}
	if n := c.sumMetric("estorajed_register_overwrites_total"); n != 2 {
		t.Errorf("the metric counts %.0f writes that replaced unreadable keys, want 2", n)
	}
	poll.Until(t, repairTimeout, c.checkDigestsEqual)
}
