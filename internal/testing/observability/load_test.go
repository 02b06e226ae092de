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
	clients         = 4
	alertClients    = 30                    // enough clients to trigger an alert even if each failing request takes seconds
	requestInterval = 50 * time.Millisecond // per client
	keysInUse       = 200
	largeValueSize  = 256 << 10 // too large to be stored in the journal
)

// A request describes one kind of request in the generated load.
type request struct {
	percent int // percentage of all requests
	method  string
	path    string // %d is a key's number
	size    int
	header  []string // name, value, name, value...
}

// requestMix covers all kinds of client requests, including invalid ones.
var requestMix = []request{
	{percent: 17, method: http.MethodGet, path: "/load/%d"},
	{percent: 1, method: http.MethodGet, path: "/_keys?delimiter=/"},
	{percent: 1, method: http.MethodGet, path: "/_keys?prefix=load/&limit=100", header: []string{"Accept", "application/json"}},
	{percent: 1, method: http.MethodGet, path: "/_keys?prefix=load/1&limit=10", header: []string{"Accept", "application/x-tar"}},
	{percent: 1, method: http.MethodGet, path: "/contended?wait=100ms", header: []string{"If-None-Match", "*"}},
	{percent: 7, method: http.MethodGet, path: "/load/%d?consistency=eventual"},
	{percent: 2, method: http.MethodGet, path: "/missing/%d"},
	{percent: 2, method: http.MethodHead, path: "/load/%d"},
	{percent: 20, method: http.MethodPut, path: "/load/%d", size: 1 << 10},
	{percent: 14, method: http.MethodPost, path: "/load/%d", size: 100},
	{percent: 4, method: http.MethodPut, path: "/large/%d", size: largeValueSize},
	{percent: 4, method: http.MethodGet, path: "/large/%d"},
	{percent: 9, method: http.MethodPost, path: "/contended", size: 10},
	{percent: 9, method: http.MethodGet, path: "/contended"},
	{percent: 4, method: http.MethodDelete, path: "/load/%d"},
	{percent: 2, method: http.MethodPut, path: "/load/%d", size: 10, header: []string{"If-None-Match", "*"}},
	{percent: 1, method: http.MethodPatch, path: "/load/%d?ttl=1s"},
	{percent: 1, method: http.MethodPut, path: "/load/%d", size: 10, header: []string{"Content-Digest", "nonsense"}},
}

// startLoad starts the given number of clients. They send requests to the balancer until stop is called, or the test
// ends. Responses are ignored, because the injected faults make some requests fail.
func startLoad(t *testing.T, address string, clients int) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for i := range clients {
		wg.Go(func() {
			rng := rand.New(rand.NewPCG(1, uint64(i)))
			tick := time.NewTicker(requestInterval)
			defer tick.Stop()
			for {
				select {
				case <-ctx.Done():
					return
				case <-tick.C:
					_, _ = sendRequest(ctx, address, pick(rng), rng.IntN(keysInUse))
				}
			}
		})
	}
	stop = func() {
		cancel()
		wg.Wait()
	}
	t.Cleanup(stop)
	return stop
}

func pick(rng *rand.Rand) request {
	n := rng.IntN(100)
	for _, r := range requestMix {
		if n -= r.percent; n < 0 {
			return r
		}
	}
	return requestMix[0]
}

// sendRequest sends a request for the key with the given number. It discards the response body and returns the
// response.
func sendRequest(ctx context.Context, address string, r request, keyNumber int) (*http.Response, error) {
	path := r.path
	if bytes.Contains([]byte(path), []byte("%d")) {
		path = fmt.Sprintf(path, keyNumber)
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
