package acceptance

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

// compareWithTools uses standard shell tools to check that the data directory holds exactly the given files. Each must
// equal its original under root.
func compareWithTools(t *testing.T, dataPath, root string, kept []*sourceFile) {
	t.Helper()
	keys := make([]string, len(kept))
	for i, f := range kept {
		keys[i] = f.key
	}
	out, err := runCompareScript(t, dataPath, root, keys)
	if err != nil {
		t.Fatalf("compare.sh: %v\n%s", err, out)
	}
	if want := fmt.Sprintf("%d values, 0 differences\n", len(kept)); out != want {
		t.Errorf("compare.sh says %q, want %q", out, want)
	}
}

// runCompareScript runs testdata/compare.sh and returns its output.
func runCompareScript(t *testing.T, dataPath, root string, keys []string) (string, error) {
	t.Helper()
	list := filepath.Join(t.TempDir(), "list")
	if err := os.WriteFile(list, []byte(strings.Join(keys, "\n")+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("sh", "testdata/compare.sh", dataPath, root, list).CombinedOutput()
	return string(out), err
}

// Other tests rely on compare.sh, so check that it really detects differences.
func TestCompareScriptFindsDifferences(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	keys := []string{"empty", "a b", "100%", "x=y&z", "sub/dir/~file-_.", "it's", `back\slash`, "large"}
	s := newTestNode(t, t.TempDir())
	s.start()
	c := harness.NewClient(s.Daemon, 1)
	for i, key := range keys {
		content := bytes.Repeat([]byte{'v', '\n', 0}, i*i*1000)
		if err := os.MkdirAll(filepath.Dir(filepath.Join(root, key)), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(root, key), content, 0o600); err != nil {
			t.Fatal(err)
		}
		requireStatus(t, http.StatusCreated)(c.Do(t.Context(), http.MethodPost, key, bytes.NewReader(content)))
	}
	requireStatus(t, http.StatusCreated)(c.Put(t.Context(), "deleted", "v"))
	requireStatus(t, http.StatusNoContent)(c.Delete(t.Context(), "deleted"))
	s.stop()

	expect := func(name, want string, keys []string, wantOK bool) {
		t.Helper()
		out, err := runCompareScript(t, s.DataPath, root, keys)
		if (err == nil) != wantOK || !strings.Contains(out, want) {
			t.Errorf("%s: %v, %q; want %q", name, err, out, want)
		}
	}
	expect("all equal", "8 values, 0 differences", keys, true)
	expect("a value that should not be there", "found: k-empty", keys[1:], false)
	if err := os.WriteFile(filepath.Join(root, "missing"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	expect("a value that is not there", "wanted: k-missing", append(keys, "missing"), false)
	damageValue(t, s.DataPath, "k-large")
	expect("one bit flipped", "found: k-large", keys, false)
}
