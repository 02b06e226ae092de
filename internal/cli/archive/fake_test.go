package archive

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/google/go-cmp/cmp"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/tarfile"
)

type value struct {
	Data, Type, Encoding string
	Damaged              bool
	Expires              time.Time
}

func (v value) etag() string { return fmt.Sprintf(`"%x"`, xxhash.Sum64String(v.Data)) }

// A fakeCluster serves keys from memory.
type fakeCluster struct {
	url url.URL

	mu          sync.Mutex // held during a request, and so also during fault
	id          string
	keys        map[string]value
	mayLackKeys bool
	release     string         // "refuses ttl" or "ignores ttl", as older releases do
	defaultTTL  time.Duration  // for writes that name none
	skew        time.Duration  // of the Date header
	within      []tarfile.Text // what the token may read; nil for all keys
	// fault is called when a request has taken effect. It returns after how many bytes the response is cut, or -1.
	fault func(r *http.Request, length int) int
}

const fakeValueMax = 3 << 20

func newFakeCluster(t *testing.T, keys map[string]value) *fakeCluster {
	c := &fakeCluster{id: "first", keys: map[string]value{}}
	maps.Copy(c.keys, keys)
	server := httptest.NewServer(c)
	t.Cleanup(server.Close)
	c.url = url.URL{Scheme: "http", Host: server.Listener.Addr().String()}
	return c
}

func (c *fakeCluster) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.ContentLength > fakeValueMax {
		http.Error(w, `{"error":"the value is too long"}`, http.StatusRequestEntityTooLarge)
		return
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	w.Header().Set("Date", time.Now().Add(c.skew).UTC().Format(http.TimeFormat))
	var out bytes.Buffer
	status := http.StatusOK
	if r.URL.Path == "/_keys" {
		w.Header().Set("Content-Type", r.Header.Get("Accept"))
		if c.within != nil {
			w.Header().Set(apitypes.ListNarrowedHeader, "by the token")
		}
		c.list(&out, r)
	} else {
		status = c.serveKey(&out, r, string(body))
		if !c.keys[r.URL.Path[1:]].Expires.IsZero() {
			w.Header().Set(apitypes.TTLHeader, "1")
		}
	}
	cut := -1
	if c.fault != nil {
		cut = c.fault(r, out.Len())
	}
	if cut > 0 {
		w.Write(out.Bytes()[:cut])
		w.(http.Flusher).Flush()
	}
	if cut >= 0 && cut%2 == 0 { // at an odd length the response ends cleanly, as it may behind a proxy
		panic(http.ErrAbortHandler)
	} else if cut < 0 {
		w.WriteHeader(status)
		w.Write(out.Bytes())
	}
}

func (c *fakeCluster) serveKey(out io.Writer, r *http.Request, body string) int {
	k := r.URL.Path[1:]
	old, exists := c.keys[k]
	switch match := r.Header.Get("If-Match"); {
	case c.release == "refuses ttl" && r.URL.RawQuery != "":
		fmt.Fprintf(out, `{"error":"?%s is not part of the key; nothing was done"}`, r.URL.RawQuery)
		return http.StatusBadRequest
	case r.Header.Get("If-None-Match") == "*" && exists, match != "" && (!exists || match != old.etag()):
		return http.StatusPreconditionFailed
	case r.Method == http.MethodPut:
		c.keys[k] = value{Data: body, Type: r.Header.Get("Content-Type"), Encoding: r.Header.Get("Content-Encoding"), Expires: c.deadline(r)}
	case r.Method == http.MethodDelete:
		delete(c.keys, k)
	case !exists:
		return http.StatusNotFound
	default:
		io.WriteString(out, old.Data)
	}
	return http.StatusOK
}

func (c *fakeCluster) deadline(r *http.Request) time.Time {
	ttl := c.defaultTTL
	if text := r.URL.Query().Get("ttl"); text != "" && c.release != "ignores ttl" {
		ttl, _ = time.ParseDuration(text) // 0 for never
	}
	if ttl == 0 {
		return time.Time{}
	}
	return time.Now().Add(ttl)
}

func (c *fakeCluster) list(out io.Writer, r *http.Request) {
	prefix, after := r.URL.Query().Get("prefix"), r.URL.Query().Get("after")
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(c.keys)), func(k string) bool {
		return k <= after || !strings.HasPrefix(k, prefix) || !isWithin(c.within, k)
	})
	if r.Header.Get("Accept") != tarfile.MediaType {
		entries := []apitypes.ListEntry{}
		for _, k := range keys {
			entries = append(entries, apitypes.ListEntry{Path: url.PathEscape(k), ETag: c.keys[k].etag(), Size: new(int64(len(c.keys[k].Data)))})
		}
		_ = json.NewEncoder(out).Encode(map[string]any{"keys": entries})
		return
	}
	w, _ := tarfile.NewWriter(out, tarfile.Begin{Cluster: c.id, Prefix: tarfile.Text(prefix), After: tarfile.Text(after), Within: c.within, Time: time.Unix(1e9, 0)})
	for _, k := range keys {
		v := c.keys[k]
		_ = w.Add(tarfile.Entry{ // a buffer does not fail
			Key: k, Size: int64(len(v.Data)), Sum: xxhash.Sum64String(v.Data), Type: v.Type, Encoding: v.Encoding, Damaged: v.Damaged, Expires: v.Expires, Time: time.Unix(1e9, 0),
		}, strings.NewReader(v.Data))
	}
	_ = w.Close(c.mayLackKeys)
}

// change runs f while no request is served.
func (c *fakeCluster) change(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func (c *fakeCluster) expect(t *testing.T, want map[string]value) {
	t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	if !maps.Equal(c.keys, want) {
		t.Errorf("the cluster's keys (-want +got):\n%.3000s", cmp.Diff(want, c.keys))
	}
}

// A testJob collects its problems by name.
type testJob struct {
	Job
	problems map[string]string
}

func (c *fakeCluster) job(t *testing.T) *testJob {
	j := &testJob{problems: map[string]string{}}
	j.Pool = client.NewPool(client.PoolConfig{Clients: []client.Client{client.New(client.Config{URL: c.url, Conns: Requests})}, Patience: time.Second})
	j.Problem = func(name, why string) { j.problems[name] = why }
	t.Cleanup(j.Pool.Close)
	return j
}

// expect checks that the job ended without an error, and with exactly these problems: a name, and a part of its reason.
func (j *testJob) expect(t *testing.T, err error, problems ...string) {
	t.Helper()
	ok := err == nil && len(j.problems) == len(problems)/2
	for pair := range slices.Chunk(problems, 2) {
		ok = ok && strings.Contains(j.problems[pair[0]], pair[1])
	}
	if !ok {
		t.Fatalf("the job ended with %v and the problems %q, want %q", err, j.problems, problems)
	}
}

func (c *fakeCluster) export(t *testing.T) []byte {
	t.Helper()
	var b bytes.Buffer
	j := c.job(t)
	j.expect(t, j.Export(t.Context(), &b))
	return b.Bytes()
}

func openTar(t *testing.T, archive []byte) *Tar {
	t.Helper()
	b, err := OpenTar(t.Context(), bytes.NewReader(archive))
	must(t, err)
	return b
}

func openFolder(t *testing.T, path string, edited bool) *Folder {
	t.Helper()
	b, err := OpenFolder(t.Context(), path, edited, "")
	must(t, err)
	t.Cleanup(b.Close)
	return b
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got the error %v, want %q", err, text)
	}
}

func awkwardKeys() map[string]value {
	keys := map[string]value{"empty": {}, "long": {Data: strings.Repeat("0123456789", memoryBytesMax/9)}, "typed": {Data: "x", Type: "a/b; c=\"\xe9%\"", Encoding: "gzip"}}
	for _, k := range []string{
		"a", "a.txt", "a/b", "a//b", "a/", "/etc/x", "../up", ".", "b/./c", "nul\x00", "line\n\x1b[2J", "\xff\xfe", "é ü+%41?#;", "-rf", "lost+found",
		strings.Repeat("n", 256), strings.Repeat("d/", 300) + "f",
	} {
		keys[k] = value{Data: "value of " + k}
	}
	return keys
}
