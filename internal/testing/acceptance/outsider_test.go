package acceptance

import (
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestOutsiderGetsNowhere checks that a client without a token cannot flood the log, and that a client with a token
// cannot reach files outside the data directory.
func TestOutsiderGetsNowhere(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	file := filepath.Join(t.TempDir(), "tokens.yaml")
	token := makeToken(t, file, "shop", "-read=", "-write=")
	dir := filepath.Join(root, "a", "b")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	s := newTestNode(t, dir, "-token-file="+file)
	s.start()

	logSizeBefore := len(s.Log())
	const requests = 2000
	for i := range requests {
		request := "GET /secret HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"
		if i%2 == 0 {
			request = "no request at all\r\n\r\n"
		}
		c, err := net.Dial("tcp", s.Address())
		if err != nil {
			t.Fatal(err)
		}
		_ = c.SetDeadline(time.Now().Add(outageTimeout))
		_, _ = io.WriteString(c, request)
		resp, err := io.ReadAll(c)
		if err != nil || !strings.Contains(string(resp), " 40") {
			t.Fatalf("%q was answered with %q, %v; want a 40x status", request, resp, err)
		}
		c.Close()
	}
	if growth := len(s.Log()) - logSizeBefore; growth > 10*requests {
		t.Errorf("%d refused requests made the log grow by %d bytes, want at most %d", requests, growth, 10*requests)
	}

	for _, path := range []string{"../../x", "../../../../../../../../etc/passwd", "..%2F..%2Fy", "%2Fetc%2Fpasswd", "..%00/x"} {
		c, err := net.Dial("tcp", s.Address()) // send raw requests, because Go's client would clean the path
		if err != nil {
			t.Fatal(err)
		}
		_ = c.SetDeadline(time.Now().Add(outageTimeout))
		for _, step := range []struct {
			method string
			want   int
		}{{http.MethodGet, http.StatusNotFound}, {http.MethodPut, http.StatusCreated}} {
			fmt.Fprintf(c, "%s /%s HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer %s\r\nContent-Length: 0\r\n\r\n", step.method, path, token)
			resp := make([]byte, 4096)
			n, err := c.Read(resp)
			if err != nil || !strings.HasPrefix(string(resp[:n]), fmt.Sprintf("HTTP/1.1 %d ", step.want)) {
				t.Errorf("%s %s = %q, %v; want %d", step.method, path, resp[:n], err, step.want)
			}
		}
		c.Close()
	}
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() && !strings.HasPrefix(path, s.DataPath) && path != s.LogPath {
			t.Errorf("file %s was created outside the data directory", path)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}
