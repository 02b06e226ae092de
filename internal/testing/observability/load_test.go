//go:build system

package observability

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"sync"
	"testing"
	"time"
)

const (
	clients      = 4
	alertClients = 30                    // enough clients to trigger an alert even if each error takes seconds
	requestEvery = 50 * time.Millisecond // per client
	keysInUse    = 200
	largeValue   = 256 << 10 // too large to be stored in the journal
)

// A request describes one kind of request in the generated load.
type request struct {
	share  int // percentage of all requests
	method string
	path   string // %d is a key's number
	size   int
	header []string // name, value, name, value...
}

// mix covers all kinds of client requests, including invalid ones.
var mix = []request{
	{share: 20, method: http.MethodGet, path: "/load/%d"},
	{share: 8, method: http.MethodGet, path: "/load/%d?consistency=eventual"},
	{share: 2, method: http.MethodGet, path: "/missing/%d"},
	{share: 2, method: http.MethodHead, path: "/load/%d"},
	{share: 20, method: http.MethodPut, path: "/load/%d", size: 1 << 10},
	{share: 14, method: http.MethodPost, path: "/load/%d", size: 100},
	{share: 4, method: http.MethodPut, path: "/large/%d", size: largeValue},
	{share: 4, method: http.MethodGet, path: "/large/%d"},
	{share: 9, method: http.MethodPost, path: "/contended", size: 10},
	{share: 9, method: http.MethodGet, path: "/contended"},
	{share: 4, method: http.MethodDelete, path: "/load/%d"},
	{share: 2, method: http.MethodPut, path: "/load/%d", size: 10, header: []string{"If-None-Match", "*"}},
	{share: 1, method: http.MethodPatch, path: "/load/%d"},
	{share: 1, method: http.MethodPut, path: "/load/%d", size: 10, header: []string{"Content-Digest", "nonsense"}},
}

// load starts the given number of clients. They send requests to the balancer until stop is called, or the test ends.
// Responses are ignored, because the injected faults make some requests fail.
func load(t *testing.T, address string, clients int) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	for i := range clients {
		running.Go(func() {
			rng := rand.New(rand.NewPCG(1, uint64(i)))
			tick := time.NewTicker(requestEvery)
			defer tick.Stop()
			for {
				select {
				case <-ctx.Done():
					return
				case <-tick.C:
					_, _ = ask(ctx, address, pick(rng), rng.IntN(keysInUse))
				}
			}
		})
	}
	stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(stop)
	return stop
}

func pick(rng *rand.Rand) request {
	n := rng.IntN(100)
	for _, r := range mix {
		if n -= r.share; n < 0 {
			return r
		}
	}
	return mix[0]
}

// ask sends a request for the key with the given number. It discards the response body and returns the response.
func ask(ctx context.Context, address string, r request, number int) (*http.Response, error) {
	path := r.path
	if bytes.Contains([]byte(path), []byte("%d")) {
		path = fmt.Sprintf(path, number)
	}
	req, err := http.NewRequestWithContext(ctx, r.method, "http://"+address+path, bytes.NewReader(make([]byte, r.size)))
	if err != nil {
		return nil, err
	}
	for i := 0; i < len(r.header); i += 2 {
		req.Header.Set(r.header[i], r.header[i+1])
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	return resp, err
}
