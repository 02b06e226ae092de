package client

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func putEvent(path string, version int) string {
	return fmt.Sprintf("event: put\ndata: {\"path\":%q,\"etag\":\"%d\"}\n\n", path, version)
}

func TestWatchHidesCutsResetsAndRepeats(t *testing.T) {
	const reset, synced = "event: reset\ndata: {}\n\n", "event: synced\ndata: {}\n\n"
	streams := []string{
		reset + putEvent("a", 1) + putEvent("b%20", 1) + putEvent("c", 1) + synced + ":\n\nevent: future\ndata: 1\n\n" +
			putEvent("a", 2) + putEvent("a", 2) + "event: delete\ndata: {\"path\":\"never\"}\n\n" + strings.TrimSuffix(putEvent("cut", 1), "\n"),
		reset + putEvent("a", 2) + "event: error\ndata: {\"error\":\"no quorum\",\"status\":503}\n\n",
		reset + putEvent("a", 2) + putEvent("c", 3) + synced + "event: delete\ndata: {\"path\":\"a\"}\n\n" +
			"event: error\ndata: {\"error\":\"revoked\",\"status\":401}\n\n",
	}
	var served atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		io.WriteString(w, streams[served.Add(1)-1])
	}))
	defer server.Close()
	pool := NewPool(PoolConfig{Clients: []Client{New(Config{URL: url.URL{Scheme: "http", Host: server.Listener.Addr().String()}})}, Patience: time.Minute})
	defer pool.Close()
	var got []string
	err := pool.Watch(t.Context(), "", func(e Event) error {
		got = append(got, e.Name+":"+e.Key+e.ETag)
		return nil
	})
	const want = "put:a1,put:b 1,put:c1,synced:,put:a2,put:c3,delete:b ,delete:a"
	if strings.Join(got, ",") != want || StatusOf(err) != http.StatusUnauthorized {
		t.Errorf("got %q, %v; want %s and 401", got, err, want)
	}
}

func FuzzReadEvents(f *testing.F) {
	f.Add(putEvent("a%2F", 1) + "event: error\ndata: {}\n\n")
	f.Fuzz(func(t *testing.T, text string) {
		err := Client{}.readEvents(strings.NewReader(text), func(e Event) error {
			if hasKey := e.Name == "put" || e.Name == "delete"; hasKey != (e.Key != "") {
				t.Errorf("got %+v", e)
			}
			return nil
		})
		if err == nil {
			t.Error("a stream ended without an error")
		}
	})
}
