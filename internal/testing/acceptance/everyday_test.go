package acceptance

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestEverydayCommandsWorkWithANodeDown(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t, 3, "-max-value-size=4MiB")
	o := operator{t, []string{"ESTORAJED_URL=http://" + strings.Join(c.Addresses(), ",http://")}}
	c.Nodes[0].Kill()
	for _, k := range append([]string{"-dash", ".."}, awkwardKeys...) {
		typed := url.PathEscape(k)
		o.run([]byte("of "+k), 0, "", "put", "-escaped", "--", typed)
		stored := requireStatus(t, http.StatusOK)(c.client(1, 1).Get(t.Context(), k))
		if got := o.run(nil, 0, "", "get", "-escaped", "--", typed); string(got) != "of "+k || !bytes.Equal(stored.Body, got) {
			t.Errorf("%q has %q, and get prints %q", k, stored.Body, got)
		}
		o.run(nil, 0, "", "rm", "-escaped", "--", typed)
	}
	requireText(t, o.run(nil, 0, "", "ls", "-r"))

	long, file := bytes.Repeat([]byte("0123456\x00"), 4<<20/8), filepath.Join(t.TempDir(), "file")
	o.run(long, 0, "", "put", "long", "-type", "x/y", "-ttl", "1h", "-if-absent")
	o.run(append(long, 0), 1, "-max-value-size", "put", "long")
	o.run(nil, 5, "the key exists", "put", "long", "-if-absent")
	o.run(nil, 0, "", "cp", "long", "copy")
	o.run(nil, 0, "", "get", "copy", file)
	o.run(nil, 4, "no such key", "get", "absent", file)
	if got, _ := os.ReadFile(file); !bytes.Equal(got, long) {
		t.Errorf("the file has %d bytes", len(got))
	}
	var original, copied struct {
		ETag, SHA256 string
		Type         string `json:"content_type"`
		TTL          int    `json:"ttl_seconds"`
	}
	json.Unmarshal(o.run(nil, 0, "", "stat", "long", "-json"), &original)
	json.Unmarshal(o.run(nil, 0, "", "stat", "copy", "-json"), &copied)
	if original.TTL < 3000 || copied.TTL != 0 || copied.Type != "x/y" || copied.SHA256 != fmt.Sprintf("%x", sha256.Sum256(long)) {
		t.Errorf("the original is %+v, and its copy %+v", original, copied)
	}

	o.run(nil, 0, "", "put", "empty")
	o.run(nil, 5, "-overwrite", "cp", "empty", "copy")
	o.run(nil, 4, "absent: there is no such key", "cp", "absent", "copy", "-overwrite")
	o.run(nil, 0, "", "put", "copy", file, "-if-match", copied.ETag)
	o.run(nil, 5, "nothing was changed", "rm", "copy", "-if-match", copied.ETag)
	o.run(nil, 0, "", "cp", "empty", "copy", "-overwrite")
	requireText(t, o.run(nil, 0, "", "get", "copy"))
	o.run(nil, 4, "cop: there is no such key", "rm", "cop", "long")
	o.run(nil, 0, "", "rm", "-f", "long", "empty")
	o.run(nil, 4, "no such key", "stat", "long")
	requireText(t, o.run(nil, 0, "", "ls", "-r"), "copy")
}
