package api

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
)

func TestReadMemoryDoesNotGrowWithTheValue(t *testing.T) {
	const length, budget = 64 << 20, 4 << 20
	addr := startServer(t, testConfig(newNoopKeys(length), nil))
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(30 * time.Second))
	reader := bufio.NewReader(c)
	buf := make([]byte, 1<<20)

	before := totalAlloc()
	fmt.Fprintf(c, "PUT /k HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n", length)
	for range length / len(buf) {
		if _, err := c.Write(buf); err != nil {
			t.Fatal(err)
		}
	}
	if r := readResponse(t, reader, "PUT"); r.StatusCode != 200 {
		t.Errorf("PUT = %d %s", r.StatusCode, r.body)
	}
	fmt.Fprint(c, "GET /k HTTP/1.1\r\nHost: x\r\n\r\n")
	r, err := http.ReadResponse(reader, nil)
	if err != nil {
		t.Fatal(err)
	}
	if n, err := io.CopyBuffer(struct{ io.Writer }{io.Discard}, r.Body, buf); n != length || err != nil {
		t.Errorf("GET gave %d bytes, %v; want %d", n, err, length)
	}
	if used := totalAlloc() - before; used > budget {
		t.Errorf("a PUT and a GET of %d bytes allocated %d, want at most %d", length, used, budget)
	}
}

// totalAlloc returns how many bytes the process has allocated in total, freed or not.
func totalAlloc() uint64 {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.TotalAlloc
}

func TestDamagedValueIsNeverServedAsComplete(t *testing.T) {
	damage := &register.DamageError{Where: "/data/p0001/k", What: "block 3 does not match its checksum"}
	for _, tc := range []struct {
		name          string
		offset, total int
		status        int
	}{
		{"in the first chunk", 100, 1000, 503},
		{"at the first byte", 0, 1000, 503},
		{"in the third chunk", 2*chunkBytes + 5, 4 * chunkBytes, 200},
		{"at the last byte", 4*chunkBytes - 1, 4 * chunkBytes, 200},
	} {
		t.Run(tc.name, func(t *testing.T) {
			keys, events := &memKeys{}, new(eventRecorder)
			keys.wrap = func(r io.ReadSeeker) io.ReadSeeker { return &failingReader{r, tc.offset, damage} }
			addr := startServer(t, testConfig(keys, events))
			doRequest(t, addr, "PUT", "/k", nil, strings.Repeat("x", tc.total))
			r := doRequest(t, addr, "GET", "/k", nil, "")
			if r.StatusCode != tc.status {
				t.Errorf("GET = %d, want %d", r.StatusCode, tc.status)
			}
			if tc.status == 200 && (len(r.body) >= tc.total || r.ContentLength != int64(tc.total)) {
				t.Errorf("received %d of %d bytes of a value damaged at byte %d; want a truncated body with the full Content-Length", len(r.body), r.ContentLength, tc.offset)
			}
			if tc.status == 503 {
				expectErrorBody(t, r, "damaged")
				if strings.Contains(r.body, "/data/") {
					t.Errorf("the response leaks a file path: %s", r.body)
				}
			}
			if s := events.waitFinished(t, 2); s.Status != 503 || len(events.failed) != 1 {
				t.Errorf("request summary %+v and failures %v, want one 503", s, events.failed)
			}
		})
	}
}

// failingReader is a reader that fails with err after a given number of bytes.
type failingReader struct {
	io.ReadSeeker
	remaining int // bytes remaining until the failure
	err       error
}

func (r *failingReader) Read(p []byte) (int, error) {
	if r.remaining == 0 {
		return 0, r.err
	}
	n, err := r.ReadSeeker.Read(p[:min(len(p), r.remaining)])
	r.remaining -= n
	return n, err
}
