package cli

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
)

func TestLoadUsesAllMethodsBelowItsPrefix(t *testing.T) {
	const requests = 300
	ctx, cancel := context.WithCancel(t.Context())
	var mu sync.Mutex // guards seen
	seen := map[string]int{}
	store := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, "/load/") {
			t.Errorf("%s %s is not below load/", r.Method, r.URL.Path)
		}
		mu.Lock()
		defer mu.Unlock()
		seen[r.Method]++
		if seen["all"]++; seen["all"] == requests {
			cancel()
		}
	}))
	defer store.Close()
	port := store.Listener.Addr().(*net.TCPAddr).Port
	if code := Run(ctx, Build{}, []string{"load"}, []string{fmt.Sprintf("ESTORAJED_PORT=%d", port)}, nil, io.Discard, io.Discard); code != exitSuccess {
		t.Errorf("exit code %d, want 0", code)
	}
	mu.Lock()
	defer mu.Unlock()
	for _, method := range []string{http.MethodGet, http.MethodPut, http.MethodDelete} {
		if seen[method] == 0 {
			t.Errorf("no %s among %d requests", method, requests)
		}
	}
}

func TestLoadCountsFailedRequests(t *testing.T) {
	for status, want := range map[int]bool{200: true, 404: true, 412: true, 429: false, 503: false} {
		store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }))
		g := &loadGenerator{client: targetOf(t, "load -url "+store.URL).node}
		if got := g.send(t.Context()); got != want {
			t.Errorf("with status %d, send() = %v, want %v", status, got, want)
		}
		store.Close()
	}
}
